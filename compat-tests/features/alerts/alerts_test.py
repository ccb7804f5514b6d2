"""Every shipped alert, and the figures at the top of the dashboard, against a real Prometheus."""

import contextlib
import os
import subprocess
import traceback
from concurrent.futures import ThreadPoolExecutor

import pytest
from features.alerts.monitored import ALERTS, Job, Prometheus
from features.alerts.outages import OUTAGES
from harness.programs import ROOT, installed

pytestmark = pytest.mark.oxkeeper


@pytest.mark.load(0.1)
def test_every_alert_has_an_outage():
    assert set().union(*OUTAGES.values()) == ALERTS


@pytest.mark.root
@pytest.mark.needs("cc", "openssl")
@pytest.mark.load("all")
@pytest.mark.slow(reason="waits for the alerts of a real Prometheus, which scrapes 30 servers", minutes=4)
def test_alerts_fire_in_their_outages(tmp_path):
    found = subprocess.run(["bash", "-c", ". scripts/tools.sh && prometheus_program"], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=False)
    if found.returncode:
        pytest.skip("needs Prometheus, or micromamba to get it from conda-forge")

    installed("slow_disk")
    prometheus = Prometheus(tmp_path)
    chosen = [outage for outage in OUTAGES if any(word in outage.__name__ for word in os.environ.get("OUTAGES", "").split(","))]

    def failure_of(outage):
        with contextlib.ExitStack() as cleanup:
            job = Job(prometheus, outage.__name__, cleanup)
            try:
                outage(job)
                assert job.proven == OUTAGES[outage], f"it has proven {job.proven}"
            except (AssertionError, OSError, subprocess.SubprocessError):
                return "\n".join([f"--- {outage.__name__}", traceback.format_exc(), *(server.tail(8) for server in job.servers)])
        print(f"PASS alerts/{outage.__name__}", flush=True)
        return ""

    with prometheus.running(found.stdout.strip()), ThreadPoolExecutor(len(chosen)) as threads:
        failures = "".join(threads.map(failure_of, chosen))
    assert not failures, failures
