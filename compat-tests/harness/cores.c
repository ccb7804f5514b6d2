/* A preloaded library that shows a process APPARENT_CORES cores. The process still runs on the real ones. */
#define _GNU_SOURCE
#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

extern long __sysconf(int name);

static int apparent_cores(void) {
    const char *count = getenv("APPARENT_CORES");
    return count ? atoi(count) : 1;
}

int sched_getaffinity(pid_t process, size_t bytes, cpu_set_t *cores) {
    CPU_ZERO_S(bytes, cores);
    for (int left = apparent_cores(); left > 0; left--) CPU_SET_S(left - 1, bytes, cores);
    return 0;
}

/* Allocators call this while they start, so it cannot use dlsym, which allocates. */
long sysconf(int name) {
    return name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF ? apparent_cores() : __sysconf(name);
}
