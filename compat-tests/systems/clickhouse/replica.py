"""Starts and queries the two servers of a ClickHouse cluster, which takes six consecutive ports."""

import os
import subprocess
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable

USERS = """<yandex><profiles><default/></profiles><quotas><default/></quotas>
<users><default><password/><networks><ip>::/0</ip></networks><profile>default</profile><quota>default</quota></default></users></yandex>"""


class Replica:
    """One ClickHouse server; all of them are one shard of the cluster `all`."""

    def __init__(self, number: int, directory: str, program: str, first_port: int, zookeepers: list[str], timeout_ms: int = 4000) -> None:
        def port(replica: int, which: str) -> int:
            return first_port + 3 * replica + ("http", "tcp", "interserver").index(which)

        self.number = number
        self.program = program
        self.http_port = port(number, "http")
        self.folder = f"{directory}/r{number}"

        os.makedirs(self.folder)
        nodes = "".join("<node index='{}'><host>{}</host><port>{}</port></node>".format(i + 1, *z.rsplit(":", 1)) for i, z in enumerate(zookeepers))
        members = "".join(f"<replica><host>127.0.0.1</host><port>{port(n, 'tcp')}</port></replica>" for n in (0, 1))
        with open(f"{self.folder}/config.xml", "w") as out:
            out.write(f"""<yandex>
<logger><level>trace</level><console>1</console></logger><users_config>users.xml</users_config><timezone>UTC</timezone>
<path>{self.folder}/data/</path><tmp_path>{self.folder}/tmp/</tmp_path><format_schema_path>{self.folder}/formats/</format_schema_path>
<listen_host>127.0.0.1</listen_host><interserver_http_host>127.0.0.1</interserver_http_host><mark_cache_size>10000000</mark_cache_size>
<http_port>{port(number, "http")}</http_port><tcp_port>{port(number, "tcp")}</tcp_port><interserver_http_port>{port(number, "interserver")}</interserver_http_port>
<zookeeper>{nodes}<session_timeout_ms>{timeout_ms}</session_timeout_ms><operation_timeout_ms>{timeout_ms}</operation_timeout_ms></zookeeper>
<remote_servers><all><shard><internal_replication>true</internal_replication>{members}</shard></all></remote_servers>
<distributed_ddl><path>/clickhouse/ddl</path></distributed_ddl><macros><replica>r{number}</replica></macros></yandex>""")
        with open(f"{self.folder}/users.xml", "w") as out:
            out.write(USERS)
        self.process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with open(f"{self.folder}/log", "a") as log:
            self.process = subprocess.Popen([self.program, f"--config-file={self.folder}/config.xml"], cwd=self.folder, stdout=log, stderr=log)
        eventually(lambda: self("SELECT 1"), "1")

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()

    def __call__(self, query: str, **settings: object) -> str:
        """The answer, tabs between columns; an error of ClickHouse's is the answer too."""
        url = f"http://127.0.0.1:{self.http_port}/?{urllib.parse.urlencode(settings)}"
        try:
            return str(urllib.request.urlopen(url, query.encode(), timeout=60).read(), "utf-8").rstrip("\n")
        except urllib.error.HTTPError as error:
            return error.read().decode().strip()
        except OSError as error:
            return f"no answer: {error}"


def eventually(ask: Callable[[], str], wanted: str, seconds: float = 45) -> None:
    end = time.time() + seconds
    while (got := ask()) != wanted:
        if time.time() > end:
            raise AssertionError(f"{got!r} instead of {wanted!r}")
        time.sleep(0.1)
