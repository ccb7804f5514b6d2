/* The socket and log I/O of a ZooKeeper server, and nothing else. `scripts/bench summary` measures it as "floor".
 *
 *   cc -std=gnu23 -O2 -o zab zab.c
 *   ./zab zoo.cfg        standalone, or one of three members on loopback, of which server.3 leads
 *
 * It takes the cheapest way wherever there is a choice: one thread, one read for each ready socket, one send for each socket
 * and batch, cumulative ACKs and COMMITs that share a send with other packets, and one direct, durable write for each batch
 * over blocks that are already written. A batch is whatever has arrived; no timer makes it larger.
 *
 * It answers a write once a quorum has logged it, and a session's requests in order. It has no tree, checksums, snapshots,
 * heartbeats or election. Replies have their real sizes and contain zeros. It serves only `oxkeeper bench`.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { PAGE = 4096, LOG_BYTES = 16 << 20, BUFFER_BYTES = 64 << 20, SOCKETS = 512, DEPTH = 2048, PROPOSALS = 8192, LEADER = 3 };
enum { CREATE = 1, GET_DATA = 4, SET_DATA = 5, GET_CHILDREN2 = 12, MULTI = 14, CREATE2 = 15, CLOSE_SESSION = -11 };
enum { DATA_BYTES = 100, STAT_BYTES = 68, MULTI_HEADER_BYTES = 9, REPLY_HEADER_BYTES = 16, CONNECT_REPLY_BYTES = 37 };
enum { REQUEST = 1, PROPOSAL, ACK, COMMIT };

/* `member` and `client` identify the socket that waits for the write. */
struct packet { int type, zxid, member, client; };
struct reply { int xid, op, bytes; };
struct buffer { int length; char *bytes; };

static struct connection {
    bool is_peer, has_session, is_closing;
    unsigned received, answered, committed_writes;
    struct reply replies[DEPTH];
    struct buffer in, out;
} connections[SOCKETS];

static int myid, poller, peers[2], peer_count, unsent[SOCKETS], unsent_count;
static bool is_follower;
static int proposed, logged, acked, committed, waiting_clients[PROPOSALS];
static int log_file, log_offset, log_length;
static _Alignas(PAGE) char log_buffer[BUFFER_BYTES];

static long checked(long result) {
    if (result < 0) err(1, "a system call failed");
    return result;
}

static void require(bool condition, const char *problem) {
    if (!condition) errx(1, "%s", problem);
}

static int get_int(const char *at) {
    int value;
    memcpy(&value, at, 4);
    return ntohl(value);
}

static void put_int(char *at, int value) {
    value = htonl(value);
    memcpy(at, &value, 4);
}

static char *append_frame(int fd, int bytes) {
    struct buffer *out = &connections[fd].out;
    require(bytes >= 0 && bytes <= BUFFER_BYTES - 4 - out->length, "too much output for one socket");
    if (!out->length && !connections[fd].is_peer) unsent[unsent_count++] = fd;
    char *frame = out->bytes + out->length;
    put_int(frame, bytes);
    out->length += 4 + bytes;
    return frame + 4;
}

static void flush(int fd) {
    struct buffer *out = &connections[fd].out;
    if (out->length) send(fd, out->bytes, out->length, MSG_NOSIGNAL);
    out->length = 0;
    if (connections[fd].is_closing) shutdown(fd, SHUT_WR);
}

static void flush_clients(void) {
    while (unsent_count) flush(unsent[--unsent_count]);
}

/* All peers share the output buffer of the first. A follower must not block, because the leader may be blocked in a send to it. */
static void flush_peers(void) {
    struct buffer *out = &connections[peers[0]].out;
    if (!out->length) return;

    int sent = 0;
    for (int i = 0; i < peer_count; i++) {
        sent = send(peers[i], out->bytes, out->length, MSG_NOSIGNAL | (is_follower ? MSG_DONTWAIT : 0));
        if (sent < 0 && errno == EAGAIN) return;
        require(checked(sent) == out->length || is_follower, "short write to a follower");
    }

    out->length -= sent;
    memmove(out->bytes, out->bytes + sent, out->length);
}

static void queue_for_peers(struct packet packet, const char *body, int bytes) {
    if (peer_count) memcpy(mempcpy(append_frame(peers[0], sizeof packet + bytes), &packet, sizeof packet), body, bytes);
}

static bool is_write(int op) { return op == CREATE || op == CREATE2 || op == SET_DATA || op == MULTI; }

/* Answers a client's requests up to its first uncommitted write. */
static void answer(int fd) {
    struct connection *client = &connections[fd];
    for (; client->answered != client->received; client->answered++) {
        struct reply reply = client->replies[client->answered % DEPTH];
        if (is_write(reply.op) && !client->committed_writes) return;
        client->committed_writes -= is_write(reply.op);
        client->is_closing = reply.op == CLOSE_SESSION;
        put_int(memset(append_frame(fd, reply.bytes), 0, reply.bytes), reply.xid);
    }
}

static void commit(int zxid) {
    while (committed < zxid) {
        int fd = waiting_clients[++committed % PROPOSALS];
        if (!fd) continue;
        connections[fd].committed_writes++;
        answer(fd);
    }
}

static void propose(struct packet packet, const char *body, int bytes) {
    require(proposed - committed < PROPOSALS && log_length + sizeof packet + bytes <= BUFFER_BYTES, "too many outstanding writes");
    packet.type = PROPOSAL;
    packet.zxid = ++proposed;
    waiting_clients[proposed % PROPOSALS] = packet.member == myid ? packet.client : 0;
    memcpy(mempcpy(log_buffer + log_length, &packet, sizeof packet), body, bytes);
    log_length += sizeof packet + bytes;
    if (!is_follower) queue_for_peers(packet, body, bytes);
}

/* The last partial page stays in the buffer, and the next batch writes it again. */
static void write_log(void) {
    int whole = log_length / PAGE * PAGE, padded = (log_length + PAGE - 1) / PAGE * PAGE;
    if (log_offset + padded > LOG_BYTES) log_offset = 0;
    require(checked(pwrite(log_file, log_buffer, padded, log_offset)) == padded, "short write to the log");
    log_offset += whole;
    log_length -= whole;
    memmove(log_buffer, log_buffer + whole, log_length);
    logged = proposed;
}

static int reply_body_bytes(int op, const char *body, int bytes) {
    switch (op) {
    case GET_DATA: return 4 + DATA_BYTES + STAT_BYTES;
    case SET_DATA: return STAT_BYTES;
    case CREATE: return 4 + get_int(body);
    case CREATE2:
    case GET_CHILDREN2: return 4 + STAT_BYTES;
    case MULTI: {
        int set_data_bytes = MULTI_HEADER_BYTES + 4 + get_int(body + MULTI_HEADER_BYTES) + 4 + DATA_BYTES + 4;
        return bytes / set_data_bytes * (MULTI_HEADER_BYTES + STAT_BYTES) + MULTI_HEADER_BYTES;
    }
    default: return 0;
    }
}

static void on_connect(int fd, const char *frame) {
    char *reply = memset(append_frame(fd, CONNECT_REPLY_BYTES), 0, CONNECT_REPLY_BYTES);
    put_int(reply + 4, get_int(frame + 12)); /* timeout */
    put_int(reply + 12, fd);                 /* session id */
    put_int(reply + 16, 16);                 /* length of the password */
    connections[fd].has_session = true;
}

static void on_request(int fd, const char *frame, int bytes) {
    struct connection *client = &connections[fd];
    struct packet request = {REQUEST, 0, myid, fd};
    int op = get_int(frame + 4), reply_bytes = REPLY_HEADER_BYTES + reply_body_bytes(op, frame + 8, bytes - 8);
    require(client->received - client->answered < DEPTH, "too many outstanding requests");
    client->replies[client->received++ % DEPTH] = (struct reply){get_int(frame), op, reply_bytes};
    if (!is_write(op)) answer(fd);
    else if (is_follower) queue_for_peers(request, frame, bytes);
    else propose(request, frame, bytes);
}

static void on_packet(const char *frame, int bytes) {
    struct packet packet;
    memcpy(&packet, frame, sizeof packet);
    if (packet.type == COMMIT) commit(packet.zxid);
    else if (packet.type != ACK) propose(packet, frame + sizeof packet, bytes - sizeof packet);
    else if (packet.zxid > acked) acked = packet.zxid;
}

static void receive(int fd) {
    struct connection *connection = &connections[fd];
    struct buffer *in = &connection->in;
    int count = recv(fd, in->bytes + in->length, BUFFER_BYTES - in->length, MSG_DONTWAIT), at = 0;
    if (count < 0 && errno == EAGAIN) return;
    if (count <= 0) {
        require(!connection->is_peer && connection->received == connection->answered, "a connection closed while it was in use");
        connection->has_session = connection->is_closing = false;
        in->length = connection->out.length = 0;
        close(fd);
        return;
    }
    in->length += count;
    require(in->length < BUFFER_BYTES, "too much input on one socket");
    for (int bytes; in->length - at >= 4 && (bytes = get_int(in->bytes + at)) <= in->length - at - 4; at += 4 + bytes) {
        const char *frame = in->bytes + at + 4;
        require(bytes >= 8, "a frame is too short");
        if (connection->is_peer) on_packet(frame, bytes);
        else if (connection->has_session) on_request(fd, frame, bytes);
        else on_connect(fd, frame);
    }
    in->length -= at;
    memmove(in->bytes, in->bytes + at, in->length);
}

static void finish_batch(void) {
    /* The leader logs a batch before it reads again, so one ACK completes the quorum. */
    if (acked > committed) {
        commit(acked);
        queue_for_peers((struct packet){.type = COMMIT, .zxid = acked}, "", 0);
    }
    if (!is_follower) flush_peers();
    flush_clients();
    if (logged < proposed) {
        write_log();
        if (is_follower) queue_for_peers((struct packet){.type = ACK, .zxid = logged}, "", 0);
        if (!peer_count) commit(logged);
    }
    flush_peers();
    flush_clients();
}

/* Only the pages that are used take memory. */
static void map_once(struct buffer *buffer) {
    if (buffer->bytes) return;
    buffer->bytes = mmap(nullptr, BUFFER_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    require(buffer->bytes != MAP_FAILED, "cannot map a buffer");
}

static int watch(int fd, unsigned events) {
    require(checked(fd) < SOCKETS, "too many connections");
    map_once(&connections[fd].in);
    map_once(&connections[fd].out);
    checked(setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)));
    checked(epoll_ctl(poller, EPOLL_CTL_ADD, fd, &(struct epoll_event){events, {.fd = fd}}));
    return fd;
}

static struct sockaddr_in loopback(int port) {
    return (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
}

static int listen_on(int port) {
    struct sockaddr_in address = loopback(port);
    int fd = checked(socket(AF_INET, SOCK_STREAM, 0));
    checked(setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)));
    checked(bind(fd, &address, sizeof address));
    checked(listen(fd, SOCKETS));
    return fd;
}

static int connect_to(int port) {
    struct sockaddr_in address = loopback(port);
    for (int attempt = 0; attempt < 3000; attempt++, usleep(10000)) {
        int fd = checked(socket(AF_INET, SOCK_STREAM, 0));
        if (!connect(fd, &address, sizeof address)) return fd;
        close(fd);
    }
    errx(1, "the leader does not listen on port %d", port);
}

static void join_ensemble(int leader_port) {
    FILE *file = fopen("myid", "r");
    require(file && fscanf(file, "%d", &myid) == 1, "dataDir has no myid");
    is_follower = myid != LEADER;
    if (is_follower) peers[peer_count++] = connect_to(leader_port);
    else for (int listener = listen_on(leader_port); peer_count < 2;) peers[peer_count++] = accept(listener, nullptr, nullptr);
    for (int i = 0; i < peer_count; i++) connections[watch(peers[i], EPOLLIN | (is_follower ? EPOLLOUT : 0) | EPOLLET)].is_peer = true;
}

static void open_log(const char *directory) {
    mkdir(directory, 0700);
    checked(chdir(directory));
    mkdir("version-2", 0700);
    log_file = open("version-2", O_TMPFILE | O_WRONLY | O_DIRECT | O_DSYNC, 0600);
    if (log_file < 0) err(1, "cannot open a file for direct I/O in %s", directory);
    memset(log_buffer, 1, LOG_BYTES);
    checked(pwrite(log_file, log_buffer, LOG_BYTES, 0));
}

int main(int argc, char **argv) {
    FILE *config = argc == 2 ? fopen(argv[1], "r") : nullptr;
    char line[PAGE], directory[PAGE] = "";
    int client_port = 0, leader_port = 0;
    while (config && fgets(line, sizeof line, config)) {
        sscanf(line, "dataDir=%[^\n]", directory);
        sscanf(line, "clientPort=%d", &client_port);
        sscanf(line, "server.3=127.0.0.1:%d", &leader_port);
    }
    require(*directory && client_port, "expected a zoo.cfg with dataDir and clientPort");
    open_log(directory);
    poller = checked(epoll_create1(0));
    if (leader_port) join_ensemble(leader_port);
    for (int listener = watch(listen_on(client_port), EPOLLIN);; finish_batch()) {
        struct epoll_event events[SOCKETS];
        for (int i = 0, count = epoll_wait(poller, events, SOCKETS, -1); i < count; i++) {
            if (events[i].data.fd == listener) watch(accept(listener, nullptr, nullptr), EPOLLIN | EPOLLET);
            else receive(events[i].data.fd);
        }
    }
}
