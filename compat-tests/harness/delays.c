/* A preloaded library that delays threads at random, as a busy scheduler would: around futex calls, socket calls and
 * readings of the clock. One call in DELAY_ONE_IN (default 500) sleeps for up to DELAY_MAX_US (default 20000). */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>

static long one_in, max_us;

static long setting(const char *name, long fallback) {
    const char *text = getenv(name);
    return text ? atol(text) : fallback;
}

__attribute__((constructor)) static void configure(void) {
    max_us = setting("DELAY_MAX_US", 20000);
    one_in = setting("DELAY_ONE_IN", 500);
}

/* The address of the state differs between threads and between runs. */
static long draw(long bound) {
    static __thread unsigned state __attribute__((tls_model("initial-exec")));
    if (!state) state = (uintptr_t)&state >> 12;
    return rand_r(&state) % bound;
}

static void delay(void) {
    if (one_in <= 0 || max_us <= 0 || draw(one_in)) return;

    /* Most delays are short, so that the server still makes progress. */
    long us = draw(max_us) >> draw(10);
    int error = errno;
    nanosleep(&(struct timespec){us / 1000000, us % 1000000 * 1000}, nullptr);
    errno = error;
}

#define DELAYED(type, name, parameters, arguments, condition) \
    type name parameters { \
        static type(*_Atomic real) parameters; \
        if (!real) real = dlsym(RTLD_NEXT, #name); \
        if (condition) delay(); \
        type result = real arguments; \
        if (condition) delay(); \
        return result; \
    }

DELAYED(long, syscall, (long number, long a, long b, long c, long d, long e, long f), (number, a, b, c, d, e, f), number == SYS_futex)
DELAYED(ssize_t, send, (int socket, const void *bytes, size_t count, int flags), (socket, bytes, count, flags), 1)
DELAYED(ssize_t, recv, (int socket, void *bytes, size_t count, int flags), (socket, bytes, count, flags), 1)
DELAYED(ssize_t, writev, (int file, const struct iovec *parts, int count), (file, parts, count), 1)
DELAYED(int, clock_gettime, (clockid_t clock, struct timespec *time), (clock, time), 1)
