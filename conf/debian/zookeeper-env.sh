# Settings for the scripts in /usr/share/oxkeeper/bin, such as SERVER_JVMFLAGS and CLIENT_JVMFLAGS. Root sources this file,
# so only root may write it. The systemd unit reads /etc/default/oxkeeper instead.
ZOO_LOG_DIR="${ZOO_LOG_DIR:-/var/log/zookeeper}"
