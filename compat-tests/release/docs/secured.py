"""Follows the procedures on a secured ensemble: one that `oxkeeper setup` has written, or one with a site's own files."""

from lab import Lab
from reader import Reader

# The password is `secret`.
SUPER_USER = "DigestAuthenticationProvider.superDigest=super:lK75jTNcA+U9vtVEw5vB51mj/w4="
SECRETS = "/mnt/backup/secrets"
NEW_KEY = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
SHARED_FILES = f"""\
umask 077; mkdir {SECRETS}; cd {SECRETS}
for ca in members clients metrics; do
    {NEW_KEY} -subj /CN=$ca -addext keyUsage=critical,keyCertSign,cRLSign -keyout $ca.key -out $ca-ca.pem
done
cat members-ca.pem clients-ca.pem >client-port-ca.pem
module="org.apache.zookeeper.server.auth.DigestLoginModule required"
echo "Server {{ $module user_admin=\\"admin-secret\\"; }}; Client {{ $module username=\\"admin\\" password=\\"admin-secret\\"; }};" >jaas.conf
openssl rand -hex 32 >session.secret
"""
HOST_FILES = f"""\
umask 077; etc=/etc/zookeeper; host=$(hostname -s); cd {SECRETS}
{NEW_KEY} -days 365 -subj /CN=$host -CA members-ca.pem -CAkey members.key -addext basicConstraints=CA:FALSE \\
    -addext subjectAltName=DNS:$host,DNS:localhost -keyout $host.pem -out $host.pem
install -m 640 -g zookeeper $host.pem $etc/host.pem
install -m 640 -g zookeeper *-ca.pem jaas.conf session.secret $etc
jaas=-Djava.security.auth.login.config=$etc/jaas.conf
stores="-Dzookeeper.ssl.keyStore.location=$etc/host.pem -Dzookeeper.ssl.trustStore.location=$etc/members-ca.pem"
client="CLIENT_JVMFLAGS='$jaas -Dzookeeper.client.secure=true $stores'"
printf '%s\\n' "JVMFLAGS=$jaas" "$client" BACKUP_SERVER=localhost:2281 >>/etc/default/oxkeeper
install -d /etc/oxkeeper; echo digest:super:secret >/etc/oxkeeper/super.auth
umask 022; echo "JAVA_TOOL_OPTIONS=$jaas" >/etc/default/zookeeper
"""
SETTINGS = f"""\
cd /etc/zookeeper; chgrp zookeeper zoo.cfg; chmod 640 zoo.cfg
sed -i -e /^clientPort=/d -e /^metricsProvider.httpPort=/d zoo.cfg
cat >>zoo.cfg <<END
secureClientPort=2281
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
ssl.keyStore.location=/etc/zookeeper/host.pem
ssl.trustStore.location=/etc/zookeeper/client-port-ca.pem
sslQuorum=true
ssl.quorum.keyStore.location=/etc/zookeeper/host.pem
ssl.quorum.trustStore.location=/etc/zookeeper/members-ca.pem
sslQuorumReloadCertFiles=true
admin.forceHttps=true
admin.needClientAuth=true
admin.requireAdministrator=true
metricsProvider.httpsPort=7000
metricsProvider.ssl.keyStore.location=/etc/zookeeper/host.pem
metricsProvider.ssl.trustStore.location=/etc/zookeeper/metrics-ca.pem
authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider
sessionRequireClientSASLAuth=true
session.secretFile=/etc/zookeeper/session.secret
fips-mode=false
statusReport.enabled=true
{SUPER_USER}
END
"""
OVER_HTTPS = {"http://localhost:8080": "--cert /etc/zookeeper/host.pem --cacert /etc/zookeeper/members-ca.pem https://localhost:8080"}


class BundleReader(Reader):
    has_bundles = True

    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        super().__init__(lab, installation)
        self.replacements = OVER_HTTPS


class SecuredReader(Reader):
    """Has TLS and SASL from its own files, as an ensemble that came from Apache ZooKeeper may. They suit Java members too."""

    def __init__(self, lab: Lab, installation: str | None = None) -> None:
        super().__init__(lab, installation)
        self.replacements = OVER_HTTPS

    def secure(self, host: str) -> None:
        def lacks(command: str) -> bool:
            return self.lab.run(host, command).code != 0

        if lacks(f"test -d {SECRETS}"):
            self.shell(host, SHARED_FILES)
        if lacks("test -f /etc/zookeeper/host.pem"):
            self.shell(host, HOST_FILES)
        if lacks("grep -q ^sslQuorum= /etc/zookeeper/zoo.cfg"):
            self.shell(host, SETTINGS)

    def finish_deployment(self) -> None:
        self.shell("zk1", "for znode in / /zookeeper /zookeeper/quota; do oxkeeper cli -q setAcl $znode sasl:admin:cdrwa; done")
