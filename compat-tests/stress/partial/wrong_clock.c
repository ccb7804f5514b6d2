// A preloaded library that moves the wall clock by CLOCK_ERROR_S seconds. It allocates nothing, because the server's
// allocator reads the clock while it initializes itself.
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    const char *error_s = getenv("CLOCK_ERROR_S");

    if (result == 0 && error_s && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += atol(error_s);
    }
    return result;
}
