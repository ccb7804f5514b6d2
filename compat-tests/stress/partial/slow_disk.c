/* slow_disk [--directories] CONTROL COMMAND...: becomes COMMAND, and delays its fsyncs and O_DSYNC writes.
 *
 * The file CONTROL holds the delay in milliseconds. Removing it releases the waiting calls. CONTROL.hit is created when a call is
 * delayed. Unlike a preloaded library, seccomp also sees the system calls of Go programs. Needs root and Linux 5.19.
 *
 * With --directories, the file CONTROL.directory can hold the absolute path of a directory. Until that file is removed, the calls
 * in CALLS wait if they concern the directory or a file below it.
 */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { STEP_MS = 50, DURABLE_CALLS = 4 };

/* How the first arguments of a call name its file. */
enum naming { BY_DESCRIPTOR, BY_PATH, BY_DESCRIPTOR_AND_PATH };

/* The first DURABLE_CALLS can wait for a slow disk. */
static const struct { int number; enum naming naming; } CALLS[] = {
    {SYS_fsync, BY_DESCRIPTOR}, {SYS_fdatasync, BY_DESCRIPTOR}, {SYS_pwrite64, BY_DESCRIPTOR}, {SYS_pwritev, BY_DESCRIPTOR},
    {SYS_getdents64, BY_DESCRIPTOR}, {SYS_fstatfs, BY_DESCRIPTOR}, {SYS_ftruncate, BY_DESCRIPTOR}, {SYS_fallocate, BY_DESCRIPTOR},
    {SYS_sync_file_range, BY_DESCRIPTOR}, {SYS_statfs, BY_PATH},
    {SYS_openat, BY_DESCRIPTOR_AND_PATH}, {SYS_newfstatat, BY_DESCRIPTOR_AND_PATH}, {SYS_statx, BY_DESCRIPTOR_AND_PATH},
    {SYS_faccessat, BY_DESCRIPTOR_AND_PATH}, {SYS_mkdirat, BY_DESCRIPTOR_AND_PATH}, {SYS_unlinkat, BY_DESCRIPTOR_AND_PATH},
    {SYS_renameat, BY_DESCRIPTOR_AND_PATH}, {SYS_renameat2, BY_DESCRIPTOR_AND_PATH}, {SYS_linkat, BY_DESCRIPTOR_AND_PATH},
#ifdef SYS_open
    {SYS_open, BY_PATH}, {SYS_stat, BY_PATH}, {SYS_lstat, BY_PATH}, {SYS_access, BY_PATH}, {SYS_mkdir, BY_PATH},
    {SYS_rmdir, BY_PATH}, {SYS_unlink, BY_PATH}, {SYS_rename, BY_PATH},
#endif
};
enum { ALL_CALLS = sizeof CALLS / sizeof *CALLS };

static char *control, *hit, *directory_control;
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
    if (call->data.nr != SYS_pwrite64 && call->data.nr != SYS_pwritev) return 0;
    char path[64];
    snprintf(path, sizeof path, "/proc/%u/fdinfo/%d", call->pid, (int)call->data.args[0]);
    return read_number(path, "pos: %*s flags: %o") & O_DSYNC;
}

/* Fills a zeroed buffer with the call's absolute path, or else with that of its descriptor. */
static void find_file(const struct seccomp_notif *call, char path[PATH_MAX]) {
    int index = 0;
    while (CALLS[index].number != call->data.nr) index++;
    enum naming naming = CALLS[index].naming;

    if (naming != BY_DESCRIPTOR) {
        struct iovec ours = {path, PATH_MAX - 1}, theirs = {(void *)call->data.args[naming != BY_PATH], PATH_MAX - 1};
        process_vm_readv(call->pid, &ours, 1, &theirs, 1, 0);
        if (naming == BY_PATH || *path == '/') return;
    }

    char link[64];
    snprintf(link, sizeof link, "/proc/%u/fd/%d", call->pid, (int)call->data.args[0]);
    ssize_t length = readlink(link, path, PATH_MAX - 1);
    path[length < 0 ? 0 : length] = 0;
}

static int is_in_hung_directory(const struct seccomp_notif *call) {
    FILE *file = directory_control ? fopen(directory_control, "r") : nullptr;
    if (!file) return 0;
    char directory[PATH_MAX], path[PATH_MAX] = {0};
    size_t length = fread(directory, 1, PATH_MAX - 1, file);
    fclose(file);

    find_file(call, path);
    return length && !memcmp(path, directory, length) && (!path[length] || path[length] == '/');
}

static int must_wait(const struct seccomp_notif *call, unsigned waited_ms) {
    return (waited_ms < read_number(control, "%u") && waits_for_disk(call)) || is_in_hung_directory(call);
}

static void release(struct seccomp_notif *call) {
    struct seccomp_notif_resp response = {.id = call->id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
    free(call);
}

static void *hold(void *call) {
    close(creat(hit, 0600));
    unsigned waited_ms = 0;
    do {
        usleep(STEP_MS * 1000);
        waited_ms += STEP_MS;
    } while (must_wait(call, waited_ms));
    release(call);
    return nullptr;
}

/* Each waiting call has a thread, so that any number of them delay no other call. */
static void supervise(void) {
    for (;;) {
        struct seccomp_notif *call = calloc(1, sizeof *call);
        pthread_t thread;
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, call)) free(call);
        else if (!must_wait(call, 0)) release(call);
        else if (pthread_create(&thread, nullptr, hold, call)) errx(1, "pthread_create");
        else pthread_detach(thread);
    }
}

static int install_filter(int calls) {
    struct sock_filter rules[2 * ALL_CALLS + 2] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr))};
    struct sock_fprog filter = {1, rules};
    for (int index = 0; index < calls; index++) {
        rules[filter.len++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, CALLS[index].number, 0, 1);
        rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF);
    }
    rules[filter.len++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW);
    return syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV, &filter);
}

/* Sends the listener over the socket, or receives it. */
static void pass_listener(int socket, int sends) {
    union { struct cmsghdr header; char space[CMSG_SPACE(sizeof listener)]; } rights = {
        .header = {.cmsg_len = CMSG_LEN(sizeof listener), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS}};
    char byte = 0;
    struct iovec data = {&byte, 1};
    struct msghdr message = {.msg_iov = &data, .msg_iovlen = 1, .msg_control = &rights, .msg_controllen = sizeof rights};

    memcpy(CMSG_DATA(&rights.header), &listener, sizeof listener);
    if ((sends ? sendmsg(socket, &message, 0) : recvmsg(socket, &message, 0)) != 1) errx(1, "cannot pass the listener");
    memcpy(&listener, CMSG_DATA(&rights.header), sizeof listener);
}

int main(int count, char **arguments) {
    int has_directories = count > 1 && !strcmp(arguments[1], "--directories");
    if (count < 3 + has_directories) errx(2, "usage: slow_disk [--directories] CONTROL COMMAND...");
    control = arguments[1 + has_directories];
    char **command = arguments + 2 + has_directories;
    if (asprintf(&hit, "%s.hit", control) < 0) err(1, "asprintf");
    if (has_directories && asprintf(&directory_control, "%s.directory", control) < 0) err(1, "asprintf");

    /* The child must not inherit the filter, because it opens files itself. */
    int sockets[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets)) err(1, "socketpair");
    pid_t child = fork();
    if (child < 0) err(1, "fork");
    if (!child) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        close(sockets[0]);
        pass_listener(sockets[1], 0);
        supervise();
    }

    /* The parent becomes the server, so that the test's signals reach it. */
    listener = install_filter(has_directories ? ALL_CALLS : DURABLE_CALLS);
    if (listener < 0) err(1, "seccomp");
    pass_listener(sockets[0], 1);
    execvp(*command, command);
    err(1, "%s", *command);
}
