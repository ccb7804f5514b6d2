/* idle_client SERVERS: holds one session of Apache's C client, and ends with its input. */
#include <stdio.h>
#include <zookeeper/zookeeper.h>

#define TIMEOUT_MS 30000

int main(int count, char **arguments) {
    zoo_set_debug_level(ZOO_LOG_LEVEL_ERROR);
    if (count != 2 || zookeeper_init(arguments[1], nullptr, TIMEOUT_MS, nullptr, nullptr, 0) == nullptr) {
        return 1;
    }

    while (getchar() != EOF) {
    }
    return 0;
}
