/* Every call of Apache's C client, and what it answers, as a transcript: calls HOST:PORT
 * Synchronous calls are printed as they are written here, asynchronous ones under the name given as their context. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

static zhandle_t *zh;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char events[1 << 16], buffer[1 << 12], path[256];
static volatile int pending;
static int length;
static struct Stat stat;
static struct String_vector names;
static struct ACL_vector acl;

static void put_stat(const struct Stat *s) {
    if (s) printf(" v%d cv%d av%d length %d children %d%s", s->version, s->cversion, s->aversion, s->dataLength, s->numChildren, s->ephemeralOwner ? " ephemeral" : "");
}
static void put_data(const char *data, int n) { printf(" %d '%.*s'", n, n > 0 ? n : 0, data ? data : ""); }
static int by_name(const void *a, const void *b) { return strcmp(*(char **)a, *(char **)b); }
static void put_names(const struct String_vector *v) { /* servers may give them in any order */
    if (v && v->count) qsort(v->data, v->count, sizeof *v->data, by_name);
    for (int i = 0; v && i < v->count; i++) printf(" %s", v->data[i]);
}
static void put_acl(const struct ACL_vector *a) {
    for (int i = 0; a && i < a->count; i++) printf(" %s:%s:%d", a->data[i].id.scheme, a->data[i].id.id, a->data[i].perms);
}

/* Watches fire in the client's own thread: their lines wait for the next call of `events_so_far`. */
static void watch(zhandle_t *z, int type, int state, const char *where, void *who) {
    pthread_mutex_lock(&lock);
    size_t used = strlen(events);
    snprintf(events + used, sizeof events - used, "    %s: event %d, state %d, path '%s'\n", (char *)who, type, state, where);
    pthread_mutex_unlock(&lock);
}
static void events_so_far(void) {
    usleep(200000);
    pthread_mutex_lock(&lock);
    fputs(events, stdout);
    events[0] = 0;
    pthread_mutex_unlock(&lock);
}

#define SAY(call, ...) do { int rc_ = (call); printf("%s: %s", #call, zerror(rc_)); if (rc_ == ZOK) { __VA_ARGS__; } puts(""); } while (0)
#define DATA length = sizeof buffer
#define SHOW_DATA put_data(buffer, length); put_stat(&stat)
#define SHOW_NAMES put_names(&names); deallocate_String_vector(&names)
static void create(const char *where, const char *data, const struct ACL_vector *a, int mode) {
    int rc = zoo_create(zh, where, data, data ? (int)strlen(data) : -1, a, mode, path, sizeof path);
    printf("create %s, mode %d: %s %s\n", where, mode, zerror(rc), rc == ZOK ? path : "");
}

/* One completion for each kind of answer. */
#define ANSWER(...) printf("async %s: %s", (const char *)who, zerror(rc)); __VA_ARGS__; puts(""); pending = 0
static void on_void(int rc, const void *who) { ANSWER(); }
static void on_stat(int rc, const struct Stat *s, const void *who) { ANSWER(put_stat(s)); }
static void on_data(int rc, const char *data, int n, const struct Stat *s, const void *who) { ANSWER(put_data(data, n); put_stat(s)); }
static void on_names(int rc, const struct String_vector *v, const void *who) { ANSWER(put_names(v)); }
static void on_names_stat(int rc, const struct String_vector *v, const struct Stat *s, const void *who) { ANSWER(put_names(v); put_stat(s)); }
static void on_string(int rc, const char *s, const void *who) { ANSWER(printf(" %s", s ? s : "-")); }
static void on_string_stat(int rc, const char *s, const struct Stat *st, const void *who) { ANSWER(printf(" %s", s ? s : "-"); put_stat(st)); }
static void on_acl(int rc, struct ACL_vector *a, struct Stat *s, const void *who) { ANSWER(put_acl(a); put_stat(s)); }
static void answered(int rc) {
    if (rc != ZOK) { printf("refused at once: %s\n", zerror(rc)); return; }
    for (int i = 0; pending && i < 10000; i++) usleep(1000);
    if (pending) puts("NO ANSWER");
}
#define ASYNC(call) do { pending = 1; answered(call); } while (0)

/* settled: the state of a handle once it is connected, or lost for good. */
static int settled(zhandle_t *z) {
    for (int i = 0; i < 20000 && zoo_state(z) != ZOO_CONNECTED_STATE && !is_unrecoverable(z); i++) usleep(1000);
    return zoo_state(z);
}

static void nodes(void) {
    struct ACL_vector none = {0, 0};
    create("/c", "data", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/c", "data", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/c/null", nullptr, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/c/empty", "", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/c/ephemeral", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL);
    create("/c/ephemeral/child", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/c/s-", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_SEQUENTIAL);
    create("/c/s-", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL_SEQUENTIAL);
    create("/c/container", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_CONTAINER);
    create("/c/nobody", "e", &ZOO_CREATOR_ALL_ACL, ZOO_PERSISTENT);
    create("/c/nobody", "e", &none, ZOO_PERSISTENT);
    create("/c//twice", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    create("/no/parent", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    SAY(zoo_create2(zh, "/c/two", "22", 2, &ZOO_READ_ACL_UNSAFE, 0, path, sizeof path, &stat), put_stat(&stat));
    SAY(zoo_create_ttl(zh, "/c/ttl", "22", 2, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_WITH_TTL, 500000, path, sizeof path));
    SAY(zoo_create2_ttl(zh, "/c/t-", "22", 2, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_SEQUENTIAL_WITH_TTL, 500000, path, sizeof path, &stat), printf(" %s", path); put_stat(&stat));
    DATA; SAY(zoo_get(zh, "/c", 1, buffer, &length, &stat), SHOW_DATA);
    DATA; SAY(zoo_get(zh, "/c/null", 0, buffer, &length, &stat), SHOW_DATA);
    DATA; SAY(zoo_get(zh, "/c/empty", 0, buffer, &length, &stat), SHOW_DATA);
    DATA; SAY(zoo_get(zh, "/none", 1, buffer, &length, &stat));
    DATA; SAY(zoo_wget(zh, "/c/null", watch, "wget", buffer, &length, &stat), SHOW_DATA);
    SAY(zoo_exists(zh, "/c/later", 1, &stat));
    SAY(zoo_wexists(zh, "/c/later", watch, "wexists", &stat));
    SAY(zoo_get_children(zh, "/c", 1, &names), SHOW_NAMES);
    SAY(zoo_wget_children(zh, "/c", watch, "wget_children", &names), SHOW_NAMES);
    SAY(zoo_get_children2(zh, "/c", 1, &names, &stat), SHOW_NAMES; put_stat(&stat));
    SAY(zoo_wget_children2(zh, "/c", watch, "wget_children2", &names, &stat), SHOW_NAMES; put_stat(&stat));
    create("/c/later", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    events_so_far();
    SAY(zoo_set(zh, "/c/null", "new", 3, 0));
    SAY(zoo_set(zh, "/c/null", "new", 3, 0));
    SAY(zoo_set2(zh, "/c/null", nullptr, -1, -1, &stat), put_stat(&stat));
    SAY(zoo_set2(zh, "/c/two", "x", 1, -1, &stat));
    SAY(zoo_delete(zh, "/c/null", 0));
    SAY(zoo_delete(zh, "/c/null", -1));
    SAY(zoo_delete(zh, "/c", -1));
    events_so_far();
}

static void acls(void) {
    ASYNC(zoo_add_auth(zh, "digest", "joe:secret", 10, on_void, "add_auth"));
    create("/c/joe", "e", &ZOO_CREATOR_ALL_ACL, ZOO_PERSISTENT);
    SAY(zoo_get_acl(zh, "/c/joe", &acl, &stat), put_acl(&acl); put_stat(&stat); deallocate_ACL_vector(&acl));
    SAY(zoo_set_acl(zh, "/c/joe", 5, &ZOO_READ_ACL_UNSAFE));
    SAY(zoo_set_acl(zh, "/c/joe", 0, &ZOO_READ_ACL_UNSAFE));
    SAY(zoo_set_acl(zh, "/c/joe", 1, &ZOO_READ_ACL_UNSAFE));
}

static void asynchronous(void) {
    ASYNC(zoo_acreate(zh, "/a", "1", 1, &ZOO_OPEN_ACL_UNSAFE, 0, on_string, "create"));
    ASYNC(zoo_acreate(zh, "/a", "1", 1, &ZOO_OPEN_ACL_UNSAFE, 0, on_string, "create again"));
    ASYNC(zoo_acreate2(zh, "/a/2", "1", 1, &ZOO_OPEN_ACL_UNSAFE, 0, on_string_stat, "create2"));
    ASYNC(zoo_acreate_ttl(zh, "/a/t", "1", 1, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_WITH_TTL, 90000, on_string, "create_ttl"));
    ASYNC(zoo_acreate2_ttl(zh, "/a/u", "1", 1, &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT_WITH_TTL, 90000, on_string_stat, "create2_ttl"));
    ASYNC(zoo_aexists(zh, "/a", 0, on_stat, "exists"));
    ASYNC(zoo_awexists(zh, "/none", watch, "awexists", on_stat, "wexists"));
    ASYNC(zoo_aget(zh, "/none", 0, on_data, "get"));
    ASYNC(zoo_awget(zh, "/a", watch, "awget", on_data, "wget"));
    ASYNC(zoo_aget_children(zh, "/a", 0, on_names, "get_children"));
    ASYNC(zoo_awget_children(zh, "/a", watch, "awget_children", on_names, "wget_children"));
    ASYNC(zoo_aget_children2(zh, "/a", 0, on_names_stat, "get_children2"));
    ASYNC(zoo_awget_children2(zh, "/a/2", watch, "awget_children2", on_names_stat, "wget_children2"));
    ASYNC(zoo_aset(zh, "/a", "2", 1, -1, on_stat, "set"));
    ASYNC(zoo_async(zh, "/a", on_string, "sync"));
    ASYNC(zoo_aget_acl(zh, "/a", on_acl, "get_acl"));
    ASYNC(zoo_aset_acl(zh, "/a", -1, &ZOO_OPEN_ACL_UNSAFE, on_void, "set_acl"));
    ASYNC(zoo_adelete(zh, "/a/2", 3, on_void, "delete another version"));
    ASYNC(zoo_adelete(zh, "/a/2", -1, on_void, "delete"));
    events_so_far();
    DATA; SAY(zoo_getconfig(zh, 1, buffer, &length, &stat), SHOW_DATA);
    DATA; SAY(zoo_wgetconfig(zh, watch, "wgetconfig", buffer, &length, &stat), SHOW_DATA);
    ASYNC(zoo_agetconfig(zh, 0, on_data, "getconfig"));
    ASYNC(zoo_awgetconfig(zh, watch, "awgetconfig", on_data, "wgetconfig"));
    DATA; SAY(zoo_reconfig(zh, "server.9=127.0.0.1:1:2;3", nullptr, nullptr, -1, buffer, &length, &stat));
    ASYNC(zoo_areconfig(zh, nullptr, "9", nullptr, -1, on_data, "reconfig"));
}

static void multis(void) {
    zoo_op_t op[4];
    zoo_op_result_t result[4];
    char first[64] = "", second[64] = "";
    struct Stat changed;
#define RESULTS(n) for (int i = 0; i < n; i++) printf(" [%d]", result[i].err)
#define ALL_RESULTS(n) RESULTS(n); puts("")
    zoo_create_op_init(&op[0], "/m", "1", 1, &ZOO_OPEN_ACL_UNSAFE, 0, first, sizeof first);
    zoo_create_op_init(&op[1], "/m/s-", "1", 1, &ZOO_OPEN_ACL_UNSAFE, ZOO_SEQUENCE, second, sizeof second);
    zoo_set_op_init(&op[2], "/m", "22", 2, 0, &changed);
    zoo_check_op_init(&op[3], "/m", 1);
    SAY(zoo_multi(zh, 4, op, result), printf(" %s %s", first, second); put_stat(&changed)); ALL_RESULTS(4);
    zoo_create_op_init(&op[0], "/m/c", "1", 1, &ZOO_OPEN_ACL_UNSAFE, 0, first, sizeof first);
    zoo_delete_op_init(&op[1], "/m/s-0000000000", 0);
    zoo_set_op_init(&op[2], "/m", "x", 1, 9, &changed);
    zoo_delete_op_init(&op[3], "/m", -1);
    SAY(zoo_multi(zh, 4, op, result)); ALL_RESULTS(4);
    ASYNC(zoo_amulti(zh, 2, op, result, on_void, "multi")); ALL_RESULTS(2);
    ASYNC(zoo_amulti(zh, 2, op, result, on_void, "multi again")); ALL_RESULTS(2);
    SAY(zoo_multi(zh, 0, op, result));
}

static void watches(void) {
    SAY(zoo_wexists(zh, "/m", watch, "one", &stat));
    SAY(zoo_wget_children(zh, "/m", watch, "two", &names), SHOW_NAMES);
    SAY(zoo_remove_watches(zh, "/m", ZWATCHTYPE_DATA, watch, "one", 0));
    SAY(zoo_remove_watches(zh, "/m", ZWATCHTYPE_DATA, watch, "one", 0));
    SAY(zoo_remove_all_watches(zh, "/m", ZWATCHTYPE_ANY, 0));
    SAY(zoo_remove_all_watches(zh, "/m", ZWATCHTYPE_ANY, 0));
    SAY(zoo_wexists(zh, "/m", watch, "three", &stat));
    ASYNC(zoo_aremove_watches(zh, "/m", ZWATCHTYPE_ANY, watch, "three", 0, (void_completion_t *)on_void, "remove_watches"));
    SAY(zoo_wexists(zh, "/m", watch, "four", &stat));
    ASYNC(zoo_aremove_all_watches(zh, "/m", ZWATCHTYPE_ANY, 0, (void_completion_t *)on_void, "remove_all_watches"));
    events_so_far();
}

static void sessions(const char *server) {
    SAY(zoo_set_servers(zh, server));
    SAY(zookeeper_close(zh));
    clientid_t unknown = {12345, "nobody"};
    zh = zookeeper_init(server, watch, 6000, &unknown, "unknown", 0);
    printf("a session that there is not: state %d\n", settled(zh));
    events_so_far();
    SAY(zookeeper_close(zh));

    snprintf(buffer, sizeof buffer, "%s/m", server);
    zh = zookeeper_init2(buffer, watch, 4000, nullptr, "chroot", ZOO_READONLY, nullptr);
    printf("chroot: state %d, timeout %d\n", settled(zh), zoo_recv_timeout(zh));
    SAY(zoo_get_children(zh, "/", 1, &names), SHOW_NAMES);
    create("/inside", "e", &ZOO_OPEN_ACL_UNSAFE, ZOO_PERSISTENT);
    SAY(zoo_exists(zh, "/c/ephemeral", 0, &stat));
    events_so_far();
    char *big = calloc(1, 1 << 21);
    SAY(zoo_set(zh, "/inside", big, 1048000, -1));
    SAY(zoo_set(zh, "/inside", big, 1 << 21, -1));
    free(big);
    printf("after too much data: state %d\n", settled(zh));
    SAY(zoo_exists(zh, "/inside", 0, &stat), put_stat(&stat));
    ASYNC(zoo_add_auth(zh, "nonsense", "x", 1, on_void, "add_auth"));
    events_so_far();
    SAY(zookeeper_close(zh));
}

/* abandoned: the session of a process that ended without closing it, with an ephemeral node. */
static clientid_t abandoned(const char *server) {
    clientid_t id = {0};
    int ends[2];
    if (pipe(ends) != 0) exit(2);
    if (fork() == 0) {
        zh = zookeeper_init(server, watch, 6000, nullptr, "abandoned", 0);
        settled(zh);
        create("/left", "behind", &ZOO_OPEN_ACL_UNSAFE, ZOO_EPHEMERAL);
        _exit(write(ends[1], zoo_client_id(zh), sizeof id) != sizeof id);
    }
    if (read(ends[0], &id, sizeof id) != sizeof id) exit(2);
    return id;
}

int main(int count, char **words) {
    if (count != 2) return 2;
    setbuf(stdout, nullptr);
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    clientid_t id = abandoned(words[1]);
    zh = zookeeper_init(words[1], watch, 6000, &id, "main", 0);
    printf("resumed: state %d, timeout %d, the same session %d\n", settled(zh), zoo_recv_timeout(zh), zoo_client_id(zh)->client_id == id.client_id);
    SAY(zoo_exists(zh, "/left", 0, &stat), put_stat(&stat));
    events_so_far();
    nodes();
    acls();
    asynchronous();
    multis();
    watches();
    sessions(words[1]);
    return 0;
}
