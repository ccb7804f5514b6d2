"""scenarios.py WORK TAG RELEASED_TAG [SCENARIO]...: runs in the cluster's network. run.sh starts this, and reads the PASS and FAIL lines.

WORK has the chart and the source of the last release. The tags are those of their images.
"""

import functools
import logging
import os
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from release.kubelet import incident, lifecycle, restores
from release.kubelet.installation import Installation, remove_all
from release.kubelet.witness import Witness

WORK = Path(sys.argv[1])
CHART = WORK / "chart"
TAG, RELEASED_TAG = sys.argv[2:4]


def plain() -> Installation:
    return Installation(WORK, CHART, TAG)


def secured() -> Installation:
    zk = plain()
    incident.secure(zk)
    return zk


def released() -> Installation:
    return Installation(WORK, WORK / "released/docker/helm/oxkeeper", RELEASED_TAG)


def released_with_tls() -> Installation:
    zk = released()
    zk.enable_tls()
    return zk


upgrade = functools.partial(lifecycle.upgrade, chart=CHART, image_tag=TAG)

# Consecutive scenarios with the same preparation share an installation, as long as they pass.
SCENARIOS: dict[str, tuple[Callable[[], Installation], Callable[[Installation, Witness], None]]] = {
    "install": (plain, lifecycle.install),
    "force-deletion": (plain, lifecycle.force_deletion),
    "resize": (plain, lifecycle.resize),
    "lost-volume": (plain, lifecycle.lost_volume),
    "damaged-backup": (plain, restores.damaged_backup),
    "restore-latest": (plain, restores.restore_latest),
    "restore-to-a-time": (plain, restores.restore_to_a_time),
    "restore-on-a-new-release": (plain, restores.restore_on_a_new_release),
    "incident": (secured, incident.incident),
    "upgrade": (released, upgrade),
    "upgrade-with-tls": (released_with_tls, upgrade),
}


def main() -> None:
    names = sys.argv[4:] or list(SCENARIOS)
    if unknown := set(names) - SCENARIOS.keys():
        sys.exit(f"no scenario is called {' or '.join(unknown)}; there are {', '.join(SCENARIOS)}")

    logging.disable()
    # kazoo would parse all of the system's CA certificates for each connection.
    os.environ["SSL_CERT_FILE"] = str(Path.home() / "api.crt")

    reusable = None
    for name in names:
        prepare, scenario = SCENARIOS[name]
        started = time.monotonic()
        if prepare is not reusable:
            remove_all()
            zk = prepare()

        try:
            if prepare is not reusable:
                zk.install("--wait")
            with zk.witness() as witness:
                scenario(zk, witness)
        except Exception as error:  # noqa: BLE001
            traceback.print_exc()
            zk.save_diagnostics()
            print(f"FAIL {name} {error!r:.300}")
            reusable = None
        else:
            print(f"PASS {name} {time.monotonic() - started:.0f} s, {witness.summary()}")
            reusable = prepare

    # After a failure, the pods stay for inspection.
    if reusable:
        remove_all()


main()
