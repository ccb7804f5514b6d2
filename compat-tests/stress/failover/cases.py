"""The failures and the clients that the benchmark combines. The manual's table has a row for each combination."""

from signal import SIGKILL, SIGSTOP

SIGNALS = {"killed": SIGKILL, "frozen": SIGSTOP}
# A client notices a silent member by its timeout: that of its session, or for etcd that of its request.
# 30 s is the default of zkCli.sh, and 5 s that of etcdctl.
TIMEOUTS_S = {"oxkeeper": (6, 30), "java": (6, 30), "etcd": (1, 5)}
# For each timeout.
WRITERS_PER_MEMBER = 5
