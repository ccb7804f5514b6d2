/* The least CPU time that a server needs for each reply or watch event on loopback, with epoll and with batched io_uring.
 * The server does nothing but receive and send. A child process is its client.
 *
 *   cc -std=gnu23 -O2 -o sockets sockets.c -luring
 *   ./sockets epoll|uring replies|events CONNECTIONS BYTES
 */
#include <arpa/inet.h>
#include <err.h>
#include <liburing.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { CONNECTIONS_MAX = 1000, BYTES_MAX = 32000, REQUEST_BYTES = 50, MESSAGES = 200000 };

static int sockets[CONNECTIONS_MAX], connections, bytes, poller;
static char buffer[BYTES_MAX];
static struct epoll_event ready[CONNECTIONS_MAX];
static struct io_uring ring;

static long checked(long result) {
    if (result < 0) err(1, "a system call failed");
    return result;
}

static double cpu_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return now.tv_sec * 1e6 + now.tv_nsec / 1e3;
}

static void register_sockets(void) {
    poller = checked(epoll_create1(0));
    for (int i = 0; i < connections; i++) {
        struct epoll_event event = {EPOLLIN, {.fd = sockets[i]}};
        checked(epoll_ctl(poller, EPOLL_CTL_ADD, sockets[i], &event));
    }
}

/* Sends a request after each reply, or one request after every connection has had its event. */
static void client(bool events) {
    register_sockets();
    for (int i = 0; i < (events ? 1 : connections); i++) checked(write(sockets[i], buffer, REQUEST_BYTES));
    for (long received = 0;;) {
        for (int i = 0, count = checked(epoll_wait(poller, ready, connections, -1)); i < count; i++) {
            if (recv(ready[i].data.fd, buffer, bytes, MSG_WAITALL) < bytes) exit(0);
            if (!events || ++received % connections == 0) checked(write(events ? sockets[0] : ready[i].data.fd, buffer, REQUEST_BYTES));
        }
    }
}

static void queue_send(int socket) {
    struct io_uring_sqe *entry = io_uring_get_sqe(&ring);
    io_uring_prep_send(entry, socket, buffer, bytes, 0);
    entry->flags |= IOSQE_CQE_SKIP_SUCCESS;
}

static void queue_receive(int socket) {
    struct io_uring_sqe *entry = io_uring_get_sqe(&ring);
    io_uring_prep_recv(entry, socket, buffer, REQUEST_BYTES, 0);
    entry->ioprio |= IORING_RECVSEND_POLL_FIRST;
    entry->user_data = socket;
}

/* Each of these three returns the number of messages that it has sent. */
static int send_events(bool uring) {
    checked(read(sockets[0], buffer, REQUEST_BYTES));
    for (int i = 0; i < connections; i++) uring ? queue_send(sockets[i]) : (void)checked(write(sockets[i], buffer, bytes));
    if (uring) io_uring_submit(&ring);
    return connections;
}

static int reply_with_epoll(void) {
    int count = checked(epoll_wait(poller, ready, connections, -1));
    for (int i = 0; i < count; i++) {
        checked(read(ready[i].data.fd, buffer, REQUEST_BYTES));
        checked(write(ready[i].data.fd, buffer, bytes));
    }
    return count;
}

static int reply_with_uring(void) {
    struct io_uring_cqe *completion;
    unsigned head, count = 0;
    io_uring_submit_and_wait(&ring, 1);
    io_uring_for_each_cqe(&ring, head, completion) {
        if (completion->res < 0) errx(1, "io_uring: %s", strerror(-completion->res));
        queue_send(completion->user_data);
        queue_receive(completion->user_data);
        count++;
    }
    io_uring_cq_advance(&ring, count);
    return count;
}

int main(int count, char **words) {
    if (count != 5 || (connections = atoi(words[3])) < 1 || connections > CONNECTIONS_MAX || (bytes = atoi(words[4])) < 1 || bytes > BYTES_MAX)
        errx(2, "usage: sockets epoll|uring replies|events CONNECTIONS(1-%d) BYTES(1-%d)", CONNECTIONS_MAX, BYTES_MAX);
    bool uring = !strcmp(words[1], "uring"), events = !strcmp(words[2], "events");
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    int listener = checked(socket(AF_INET, SOCK_STREAM, 0)), on = 1;
    checked(bind(listener, (struct sockaddr *)&address, length));
    checked(listen(listener, CONNECTIONS_MAX));
    checked(getsockname(listener, (struct sockaddr *)&address, &length));
    pid_t child = checked(fork());
    for (int i = 0; i < connections; i++) {
        sockets[i] = checked(child ? accept(listener, nullptr, nullptr) : socket(AF_INET, SOCK_STREAM, 0));
        if (!child) checked(connect(sockets[i], (struct sockaddr *)&address, length));
        checked(setsockopt(sockets[i], IPPROTO_TCP, TCP_NODELAY, &on, sizeof on));
    }
    if (!child) client(events);
    if (uring && io_uring_queue_init(4 * CONNECTIONS_MAX, &ring, IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN))
        errx(1, "io_uring is not available");
    if (!uring && !events) register_sockets();
    for (int i = 0; uring && !events && i < connections; i++) queue_receive(sockets[i]);

    double began = cpu_us();
    long sent = 0;
    while (sent < MESSAGES) sent += events ? send_events(uring) : uring ? reply_with_uring() : reply_with_epoll();
    printf("%.2f µs of CPU time for each message\n", (cpu_us() - began) / sent);
    kill(child, SIGKILL);
    waitpid(child, nullptr, 0);
}
