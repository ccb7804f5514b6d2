/* What the disk, the memory and the scheduler cost without any server. It writes one unnamed file in the current directory.
 *
 *   cc -std=gnu23 -O2 -pthread -o machine machine.c
 *   ./machine
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { PAGE = 4096, FILE_BYTES = 32 << 20, MEMORY_BYTES = 256 << 20, ACCESSES = 5000000, PAUSE_MIN_US = 5000, SECONDS = 5 };

static _Alignas(PAGE) char buffer[128 << 10];
static int file;
static atomic_bool done;
static atomic_long turns;

static long checked(long result) {
    if (result < 0) err(1, "a system call failed");
    return result;
}

static double now_us(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec * 1e6 + now.tv_nsec / 1e3;
}

static pthread_t spawn(void *(*work)(void *)) {
    pthread_t thread;
    if (pthread_create(&thread, nullptr, work, nullptr)) errx(1, "cannot start a thread");
    return thread;
}

static void overwrite_file(int bytes) {
    for (long offset = 0; offset < FILE_BYTES && !done; offset += bytes) checked(pwrite(file, buffer, bytes, offset));
}

static void measure_write(int bytes) {
    double cpu = now_us(CLOCK_THREAD_CPUTIME_ID), elapsed = now_us(CLOCK_MONOTONIC), count = FILE_BYTES / bytes;
    overwrite_file(bytes);
    printf("durable write of %d KB: %.0f µs of CPU time, %.0f µs elapsed\n", bytes >> 10,
           (now_us(CLOCK_THREAD_CPUTIME_ID) - cpu) / count, (now_us(CLOCK_MONOTONIC) - elapsed) / count);
}

static void measure_memory(void) {
    size_t count = MEMORY_BYTES / sizeof(size_t), at = 0;
    volatile size_t *next = malloc(MEMORY_BYTES);
    if (!next) err(1, "malloc");
    double began = now_us(CLOCK_MONOTONIC);
    /* One cycle through all elements, in an order that the CPU cannot predict. */
    for (size_t i = 0; i < count; i++) next[i] = (i * 1664525 + 1013904223) % count;
    double filled = now_us(CLOCK_MONOTONIC);
    for (int i = 0; i < ACCESSES; i++) at = next[at];
    printf("filling %d MB of new memory: %.0f ms\n", MEMORY_BYTES >> 20, (filled - began) / 1e3);
    printf("cache miss: %.0f ns\n", (now_us(CLOCK_MONOTONIC) - filled) * 1e3 / ACCESSES);
    free((void *)next);
}

/* Two threads take turns, so each step moves the cache line to the other core. */
static void *pass_line(void *is_second) {
    for (long turn = is_second != nullptr; turn < ACCESSES; turn += 2) {
        while (turns != turn) {}
        turns++;
    }
    return nullptr;
}

static void measure_shared_line(void) {
    double began = now_us(CLOCK_MONOTONIC);
    pthread_t other = spawn(pass_line);
    pass_line(&other);
    pthread_join(other, nullptr);
    printf("atomic update of a word that another core has changed: %.0f ns\n", (now_us(CLOCK_MONOTONIC) - began) * 1e3 / ACCESSES);
}

/* Spins between its writes, so that the core and the disk are both busy. */
static void *load(void *unused) {
    while (!done) {
        checked(pwrite(file, buffer, PAGE, 0));
        for (double until = now_us(CLOCK_MONOTONIC) + 100; now_us(CLOCK_MONOTONIC) < until;) {}
    }
    return unused;
}

/* A virtual machine with a CPU quota is paused as a whole. Its disk's work on the host may count towards that quota. */
static void measure_pauses(void) {
    pthread_t threads[] = {spawn(load), spawn(load)};
    printf("pauses of a thread that only reads the clock, as end+length in ms:");
    for (double began = now_us(CLOCK_MONOTONIC), last = began, now; last < began + SECONDS * 1e6; last = now) {
        now = now_us(CLOCK_MONOTONIC);
        if (now - last > PAUSE_MIN_US) printf(" %.0f+%.0f", (now - began) / 1e3, (now - last) / 1e3);
    }
    puts("");
    done = true;
    for (int i = 0; i < 2; i++) pthread_join(threads[i], nullptr);
}

int main(void) {
    cpu_set_t cores;
    checked(sched_getaffinity(0, sizeof cores, &cores));
    if (CPU_COUNT(&cores) < 2) errx(2, "two idle cores are needed");
    file = checked(open(".", O_TMPFILE | O_WRONLY | O_DIRECT | O_DSYNC, 0600));
    memset(buffer, 1, sizeof buffer);
    overwrite_file(sizeof buffer);
    measure_write(PAGE);
    measure_write(32 << 10);
    measure_write(sizeof buffer);
    measure_memory();
    measure_shared_line();
    measure_pauses();
}
