/* slow_disk CONTROL COMMAND...: becomes COMMAND, and delays its fsyncs and O_DSYNC writes.
 *
 * The file CONTROL holds the delay in milliseconds. Removing it releases the waiting calls. CONTROL.hit is created when a call is
 * delayed. Unlike a preloaded library, seccomp also sees the system calls of Go programs. Needs root and Linux 5.19.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define NOTIFY(call) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1), BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF)

enum { THREADS = 8, STEP_MS = 50 };
static char *control, *hit;
static int listener;

static unsigned read_number(const char *path, const char *format) {
    unsigned number = 0;
    FILE *file = fopen(path, "r");
    if (!file) return 0;
    int found = fscanf(file, format, &number);
    fclose(file);
    return found == 1 ? number : 0;
}

static int waits_for_disk(const struct seccomp_notif *call) {
    if (call->data.nr == SYS_fsync || call->data.nr == SYS_fdatasync) return 1;
    char path[64];
    snprintf(path, sizeof path, "/proc/%u/fdinfo/%d", call->pid, (int)call->data.args[0]);
    return read_number(path, "pos: %*s flags: %o") & O_DSYNC;
}

static void *supervise(void *unused) {
    for (;;) {
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        for (unsigned waited_ms = 0; waited_ms < read_number(control, "%u") && waits_for_disk(&call); waited_ms += STEP_MS) {
            if (!waited_ms) close(creat(hit, 0600));
            usleep(STEP_MS * 1000);
        }
        struct seccomp_notif_resp response = {.id = call.id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    }
    return unused;
}

int main(int count, char **arguments) {
    if (count < 3) errx(2, "usage: slow_disk CONTROL COMMAND...");
    control = arguments[1];
    if (asprintf(&hit, "%s.hit", control) < 0) err(1, "asprintf");
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        NOTIFY(SYS_fsync), NOTIFY(SYS_fdatasync), NOTIFY(SYS_pwrite64), NOTIFY(SYS_pwritev),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, &filter);
    if (listener < 0) err(1, "seccomp");
    /* The parent becomes the server, so that the test's signals reach it. */
    pid_t child = fork();
    if (child < 0) err(1, "fork");
    if (child) {
        execvp(arguments[2], arguments + 2);
        err(1, "%s", arguments[2]);
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    pthread_t thread;
    for (int n = 1; n < THREADS; n++) pthread_create(&thread, NULL, supervise, NULL);
    supervise(NULL);
}
