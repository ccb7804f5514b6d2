"""values.py HELM WORK OXKEEPER: how the chart reads and checks its values. run.sh starts this, and reads the PASS and FAIL lines."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import yaml
from cluster import CHART
from lookups import Manifest

HELM, WORK, OXKEEPER = sys.argv[1], Path(sys.argv[2]), sys.argv[3]
AS_ARGO_CD = "--api-versions=apps/v1/StatefulSet"
SPELLINGS = {True: "yes Yes YES y on ON true True 1 'yes' 'On' 'TRUE'", False: "no No NO n off OFF false False 0 'no' 'Off' 'FALSE'"}


def helm(values: str, *options: str, chart: Path = CHART) -> subprocess.CompletedProcess[str]:
    return subprocess.run([HELM, "template", "zk", chart, "--values=-", *options], input=values, capture_output=True, text=True, check=False)


def render(values: str, *options: str, chart: Path = CHART) -> dict[str, Manifest]:
    """The last object of each kind."""
    done = helm(values, *options, chart=chart)
    assert done.returncode == 0, done.stderr
    return {one["kind"]: one for one in yaml.load_all(done.stdout, yaml.CSafeLoader)}


def zoo_cfg(config: dict[str, str], *options: str) -> dict[str, str]:
    values = "config:\n" + "".join(f"  {key}: {text}\n" for key, text in config.items())
    lines = dict(line.split("=", 1) for line in render(values, *options)["ConfigMap"]["data"]["zoo.cfg"].splitlines())
    return {key: lines[key] for key in config}


def keys_that_take(words: str) -> list[str]:
    """According to the reference that is generated from the server's table."""
    rows = re.findall(rf"^\| `(\w[^`]*)`.*\| {words} \|(.*)", (CHART.parents[2] / "docs/reference/keys.md").read_text(), re.MULTILINE)
    return sorted(key for key, description in rows if "No effect" not in description)


def booleans_keep_their_meaning() -> None:
    yes_or_no, true_or_false = keys_that_take("yes or no"), keys_that_take("true or false")
    listed = (CHART / "true-or-false-keys.txt").read_text().split()
    assert listed == true_or_false, f"true-or-false-keys.txt and docs/reference/keys.md differ in {set(listed) ^ set(true_or_false)}"

    settable = [key for key in true_or_false if key not in ("reconfigEnabled", "standaloneEnabled")]
    for meaning, spellings in SPELLINGS.items():
        expected = dict.fromkeys(settable, json.dumps(meaning)) | dict.fromkeys(yes_or_no, "yes" if meaning else "no")
        for spelling in spellings.split():
            assert zoo_cfg(dict.fromkeys(expected, spelling)) == expected, spelling


def a_quoted_no_turns_nothing_on() -> None:
    optional = {"ServiceMonitor", "PodDisruptionBudget"}
    assert not optional & render("serviceMonitor: {enabled: 'false'}", "--set=podDisruptionBudget.enabled=no").keys()
    assert optional <= render("serviceMonitor: {enabled: 'true'}", "--set=podDisruptionBudget.enabled=yes").keys()


def rules_need_a_mode_and_restart_no_member() -> None:
    def confined(mode: str, *rules: str) -> str:
        return f"confinement: {{mode: {mode}, rules: {json.dumps(rules)}}}"

    rules = ["write /app x509:CN=app, O=A: b", 'read "/a ""b""/c" sasl:bob', "read / ip:10.1.0.0/16", "# a comment", "write /.a/b.c ip:::1"]
    few, many = render(confined("enforce", rules[0])), render(confined("enforce", *rules))
    assert many["ConfigMap"]["data"]["confinement.rules"].splitlines() == rules
    assert few["StatefulSet"] == many["StatefulSet"] and "confinement.mode=enforce" in few["ConfigMap"]["data"]["zoo.cfg"]

    for values in "", confined("off", *rules), confined("'off'"):
        assert "confinement" not in render(values)["ConfigMap"]["data"]["zoo.cfg"]
    assert "needs confinement.mode" in helm(confined("''", *rules)).stderr and helm(confined("on")).returncode != 0

    # A member would not start with one of these.
    wrong = ["allow /a sasl:a", "write a sasl:a", "write /a/ sasl:a", "write /a/* sasl:a", "write /a/../b sasl:a", "write /a CN=a", "write /a x509:a"]
    for rule in [*wrong, "write /a digest:bob:secret", "write /a ip:host", "write /a sasl:a\nb", "write /a b sasl:a", "write /a sasl:a # b"]:
        assert helm(confined("enforce", rule), "--is-upgrade").returncode != 0, rule


def texts_and_numbers_stay() -> None:
    texts = {"keeperExtensions.availabilityZone": "no", "ssl.keyStore.password": "0123", "snapSizeLimitInKb": "9223372036854775807"}
    assert zoo_cfg({key: f"'{text}'" for key, text in texts.items()}) == texts

    numbers = {"jute.maxbuffer": "10000000", "snapSizeLimitInKb": "9007199254740991", "snapshotSizeFactor": "0.33", "maxCnxns": "0", "tickTime": "1"}
    assert zoo_cfg(numbers) == numbers

    job = render("backup: {claimName: b, keep: 1000000}\nimage: {tag: 20261122}", "--is-upgrade")["CronJob"]["spec"]["jobTemplate"]
    (container,) = job["spec"]["template"]["spec"]["containers"]
    assert (container["image"], container["command"][-1]) == ("oxkeeper:20261122", "1000000")


def text_stays_text() -> None:
    config = {"a": "p\\q\\", "b": "x\nskipACL=yes\r#", "c": "$(SUPER_PASSWORD) $$ ${x} \"'\t\x7f\x85\u2028é.", "#d e=:\nf": "g"}
    objects = render(json.dumps({"config": config, "restore": {"backup": "/data"}, "image": {"repository": 'a"\\b'}}))
    text = objects["ConfigMap"]["data"]["zoo.cfg"]
    (WORK / "text.cfg").write_text(text)

    for key, value in (config | {"skipACL": ""}).items():
        assert subprocess.check_output([OXKEEPER, "setting", "--", WORK / "text.cfg", key]).decode().removesuffix("\n") == value, key

    (job,) = objects["Job"]["spec"]["template"]["spec"]["containers"]
    assert job["image"] == 'a"\\b:latest' and text.rstrip("\n").replace("$", "$$") in job["command"]


MISTAKES = """
replicaCount: 5
networkpolicy: {enabled: true}
tls.secretName: t
tls: {enabled: true}
session: {secretname: s}
backup: {resources: {limit: {memory: 1Gi}}}
enabled: false
image: {tag: 1.30}
config: {ssl.keyStore.password: 0123, snapSizeLimitInKb: 9223372036854775807}
"""
MISTAKEN = {"replicaCount", "networkpolicy", "tls.secretName", "tls.enabled", "session.secretname", "backup.resources.limit", "enabled",
            "image.tag", "config.ssl.keyStore.password", "config.snapSizeLimitInKb"}


def named(message: str) -> set[str]:
    return set(re.findall(r"^- (\S+) ", message, re.MULTILINE))


def mistakes_stop_only_an_installation() -> None:
    refusal = helm(MISTAKES).stderr
    assert named(refusal) == MISTAKEN and "Did you mean session.secretName?" in refusal, refusal

    for option in "--is-upgrade", "--set=strictValues=false", AS_ARGO_CD:
        assert named(render(MISTAKES, option)["ConfigMap"]["data"]["warnings"]) == MISTAKEN, option


def every_value_is_known() -> None:
    free_form = {"any.name": {"at": "any depth"}}
    values = dict.fromkeys(("global", "affinity", "securityContext", "podSecurityContext"), free_form)
    values |= {key: {"any/name": "x"} for key in ("config", "nodeSelector", "podLabels", "podAnnotations", "jobAnnotations")}
    values |= {"serviceMonitor": {"labels": {"a": "b"}}, "resources": {"limits": {"hugepages-2Mi": "2Mi"}}, "removed": None}

    # The defaults are among the values, so this also finds a name that the chart's list lacks.
    assert render(json.dumps(values))["ConfigMap"]["data"]["warnings"] == ""


def it_works_as_a_subchart() -> None:
    parent = WORK / "parent"
    shutil.copytree(CHART, parent / "charts/oxkeeper")
    dependency = {"name": "oxkeeper", "version": "*", "alias": "zk", "condition": "zk.enabled"}
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}))

    values = "global: {imageRegistry: r}\nownValue: 1\nzk: {enabled: true, config: {forceSync: no, audit.enable: 'yes'}}"
    assert {"forceSync=no", "audit.enable=true"} <= set(render(values, chart=parent)["ConfigMap"]["data"]["zoo.cfg"].split())
    assert named(helm("zk: {replicaCount: 5}", chart=parent).stderr) == {"replicaCount"}


for check in (booleans_keep_their_meaning, a_quoted_no_turns_nothing_on, texts_and_numbers_stay, text_stays_text,
              rules_need_a_mode_and_restart_no_member, mistakes_stop_only_an_installation, every_value_is_known, it_works_as_a_subchart):
    try:
        check()
        print(f"PASS {check.__name__}")
    except AssertionError as error:
        print(f"FAIL {check.__name__} {error!r}")
