"""Runs a case on one platform, and collects what its containers see. Nothing here knows which platform that is."""

import http.client
import json
import re
from collections import defaultdict
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from urllib.parse import urlencode

from case import Case, Check
from commands import Failure, run, until
from platforms import Container, Platform, Project
from tools import HERE

# Until a check has its answer. Compose returns before the services are ready, and RabbitMQ is slow to start.
CHECK_SECONDS = 90
# After one check has failed, waiting as long for each further one would tell nothing new.
SECONDS_AFTER_FAILURE = 5
PROBE = (HERE / "probe.py").read_text()

# By service and the name of the fact.
Facts = dict[tuple[str, str], str]


@dataclass(frozen=True)
class Observation:
    facts: Facts
    # What the user has read during the deploy.
    output: str
    # The checks without the answer that the case names.
    failed: list[str]


def observe(platform: Platform, case: Case, project: Project) -> Observation:
    try:
        output = platform.up(project)
        if case.starts_twice:
            platform.down(project)
            output += platform.up(project)
        facts, failed = ask_all(platform, case, project)
        facts |= look_inside(platform.containers(project), case, project)
    except BaseException:
        # The first error is the one to report.
        with suppress(Failure):
            platform.down(project, "--volumes")
        raise
    platform.down(project, "--volumes")
    return Observation(facts, output, failed)


def ask_all(platform: Platform, case: Case, project: Project) -> tuple[Facts, list[str]]:
    facts: Facts = {}
    failed: list[str] = []
    for check in case.checks:
        try:
            seconds = SECONDS_AFTER_FAILURE if failed else CHECK_SECONDS
            answer = until("its answer", seconds, partial(ask, platform, check, project))
        except Failure as failure:
            answer = str(failure)
            failed.append(f"{check.name}: {failure}")
        facts[check.service, f"check {check.name}"] = answer
    return facts, failed


def ask(platform: Platform, check: Check, project: Project) -> str:
    container = dict(platform.containers(project)).get(check.service)
    if container is None:
        raise Failure(f"{check.service} is not running")
    if check.run:
        answer = run("docker", "exec", container["Id"], "bash", "-ec", check.run, seconds=CHECK_SECONDS)
    else:
        answer = request(*platform.address(project, check.service), check)
    found = re.search(check.finds, answer.strip(), re.DOTALL)
    if found is None:
        raise Failure(f"{answer[-500:]!r} does not have {check.finds!r}")
    return found[0]


def request(port: int, host: str, check: Check) -> str:
    method, body = ("POST", urlencode(check.form)) if check.form else ("GET", None)
    headers = {"Host": host, "Content-Type": "application/x-www-form-urlencoded"}
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=CHECK_SECONDS)) as connection:
            connection.request(method, check.path, body, headers)
            answer = connection.getresponse()
            text = answer.read().decode(errors="replace")
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{method} {check.path}: {error}") from None
    if answer.status != http.HTTPStatus.OK:
        raise Failure(f"{method} {check.path}: {answer.status} {text[:500]}")
    return text


def look_inside(containers: list[tuple[str, Container]], case: Case, project: Project) -> Facts:
    """A service with several containers has all their different values."""
    owners = {
        network["IPAddress"]: service
        for service, container in containers
        for network in container["NetworkSettings"]["Networks"].values()
    }
    names = case.running + [name.format(project=project.name) for name in case.names]
    wanted = json.dumps({"names": names, "owners": owners, "files": case.files, "unstable": case.unstable})
    values: dict[tuple[str, str], set[str]] = defaultdict(set)
    for service, container in containers:
        seen = probe(container, ["container", wanted])
        user = ":".join(seen[f"process {kind}"].split()[1] for kind in ("Uid", "Gid"))
        seen |= probe(container, ["process"], "--user", user)
        seen["containers"] = str(sum(other == service for other, _ in containers))
        for name, value in seen.items():
            value = value.replace(container["Id"][:12], "ID").replace(project.name, "PROJECT")
            values[service, name.replace(project.name, "PROJECT")].add(value)
    return {key: " | ".join(sorted(found)) for key, found in values.items()}


def probe(container: Container, words: list[str], *options: str) -> dict[str, str]:
    program = ["/usr/bin/python3", "-IB", "-", *words]
    return dict(json.loads(run("docker", "exec", "--interactive", *options, container["Id"], *program, stdin=PROBE)))
