"""alerts.py WORK: Prometheus evaluates the alert rules for ensembles that differ only in their namespace. Needs its own namespaces."""

import contextlib
import http.server
import json
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

import yaml
from control_plane import background, wait

BACKUP = "oxkeeper_backup_verified_timestamp_seconds"
LEADER = "leader_uptime 9\nsynced_followers 2"
# The metrics of each member, and the alerts that they must raise.
NAMESPACES = {
    "healthy": ([LEADER, f"{BACKUP} {time.time()}", f"{BACKUP} 0"], []),
    "leaderless": (["", ""], ["ZooKeeperNoLeader"]),
    "split": ([LEADER, LEADER], ["ZooKeeperSeveralLeaders"]),
    "degraded": (["leader_uptime 9\nsynced_followers 1"], ["ZooKeeperFollowersMissing"]),
    "old-backup": ([LEADER, f"{BACKUP} {time.time() - 86400}"], ["OxkeeperBackupTooOld"]),
}

work = Path(sys.argv[1], "alerts")
work.mkdir()
(work / "metrics.txt").write_text("".join(
    line.replace(" ", f'{{namespace="{namespace}",instance="zk-{ordinal}"}} ') + "\n"
    for namespace, (members, _) in NAMESPACES.items()
    for ordinal, metrics in enumerate(members)
    for line in f"quorum_size 3\n{metrics}".splitlines()
))
(work / "prometheus.yml").write_text(yaml.safe_dump({
    "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
    "rule_files": [str(Path("conf/prometheus-alerts.yml").resolve())],
    "scrape_configs": [{"job_name": "zk", "honor_labels": True, "metrics_path": "/metrics.txt", "static_configs": [{"targets": ["127.0.0.1:7000"]}]}],
}))
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
background(http.server.HTTPServer(("127.0.0.1", 7000), lambda *request: http.server.SimpleHTTPRequestHandler(*request, directory=work)).serve_forever)
subprocess.Popen(["prometheus", "--web.listen-address=127.0.0.1:9090", "--log.level=warn"], cwd=work)


def raised():
    with contextlib.suppress(OSError), urllib.request.urlopen("http://127.0.0.1:9090/api/v1/alerts") as response:
        return {(alert["labels"].get("namespace"), alert["labels"]["alertname"]) for alert in json.load(response)["data"]["alerts"]}
    return None


expected = {(namespace, alert) for namespace, (_, alerts) in NAMESPACES.items() for alert in alerts}
wait(f"the alerts are {expected}", lambda: raised() == expected, 90)
print("PASS alerts")
