"""The steps of the pages that use `oxkeeper setup`, for all procedures that need such an ensemble."""

from reader import Reader

DEPLOY = "docs/deploy/ensemble.md"
APPLICATION = "docs/deploy/application.md"
MONITORING = "docs/deploy/monitoring.md"
UPDATE = "docs/routine/update-members.md"
REPLACE = "docs/routine/replace-member.md"
ADD = "docs/routine/add-member.md"
REMOVE = "docs/routine/remove-member.md"
RENEW = "docs/routine/renew-certificates.md"
ROTATE = "docs/routine/rotate-session-secret.md"
PAGES = [DEPLOY, APPLICATION, MONITORING, UPDATE, REPLACE, ADD, REMOVE, RENEW, ROTATE]


def deploy(reader: Reader) -> None:
    """A serving ensemble of zk1 to zk3 with a protected root. The directory is /root/ensemble on the host `admin`."""
    for host in ("zk1", "zk2", "zk3"):
        reader.install(host)
    reader.follow(DEPLOY)


def prepare_host(reader: Reader, host: str) -> None:
    """Gives a new host the bundle of its name, and starts nothing."""
    reader.install(host)
    reader.follow(REPLACE, steps=[1, 2], values={"zk3": host, "server.3": f"server.{host[-1]}"}, aliases={"zk3": host})


def add_application(reader: Reader, name: str = "app", host: str = "app1") -> None:
    """Afterwards, /NAME/config has the data v1."""
    values = {"app1": host, "application app": f"application {name}", "of app": f"of {name}", "-app": f"-{name}", "=app": f"={name}"}
    values |= {"applications/app": f"applications/{name}", " /app": f" /{name}"}
    reader.shell(host, f"useradd {name}")

    reader.follow(APPLICATION, steps=[1], values=values)
    reader.follow(UPDATE)
    reader.follow(APPLICATION, steps=[3, 4], values=values, aliases={"app1": host})


def admit_prometheus(reader: Reader) -> None:
    reader.shell("prometheus", "id prometheus || useradd prometheus; mkdir -p /etc/prometheus")
    reader.follow(MONITORING)
