"""TLS and SASL between Kafka's brokers and ZooKeeper, as in the chapter "ZooKeeper Authentication" of Kafka's documentation."""

from pathlib import Path

from harness.ensemble import Ensemble
from lib.free_ports import free_ports

from .secure import configure, keys

JAAS = """
Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_kafka="kafka-secret"; };
Client { org.apache.zookeeper.server.auth.DigestLoginModule required username="kafka" password="kafka-secret"; };
"""


def secure_for_kafka(ensemble: Ensemble) -> dict[str, str]:
    """Configures the members, and returns the variables for brokers.sh. The plaintext port stays, for the checks."""
    folder = ensemble.folder
    keys(folder, ["zookeeper", "kafka"])
    Path(folder, "jaas.conf").write_text(JAAS)
    flag = f"-Djava.security.auth.login.config={folder}/jaas.conf"
    ensemble.environment = {"SERVER_JVMFLAGS": flag}
    ports = dict(zip(ensemble.kinds, free_ports(len(ensemble.kinds)), strict=True))
    for member, port in ports.items():
        configure(ensemble, member, [
            f"secureClientPort={port}",
            "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
            "authProvider.x509=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
            "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            f"ssl.keyStore.location={folder}/zookeeper.p12",
            "ssl.keyStore.password=secret",
            f"ssl.trustStore.location={folder}/ca.pem",
        ])
    properties = [
        "zookeeper.ssl.client.enable=true",
        "zookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty",
        f"zookeeper.ssl.keystore.location={folder}/kafka.p12",
        "zookeeper.ssl.keystore.password=secret",
        f"zookeeper.ssl.truststore.location={folder}/ca.pem",
        "zookeeper.set.acl=true",
    ]
    return {
        "BROKER_ZK_CONNECT": ",".join(f"localhost:{port}" for port in ports.values()),
        "BROKER_PROPERTIES": "\n".join(properties),
        "BROKER_JVMFLAG": flag,
    }
