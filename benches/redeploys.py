#!/usr/bin/env python3
"""Measures what the comparison of a release with the live one costs (decision 0078). It needs root.

usage: redeploys.py PONTOON [APP…]

false_alarms  how many of 20 good redeploys of each app are refused or rolled back within the watch time. All apps
              deploy at once. Meanwhile each gets visitors, a scanner's 404s, and a form that always fails
added         how much longer a deploy of the first app takes than one with --force, on a quiet machine
"""

import itertools
import statistics
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from threading import Event

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent))

from testbed.apps.cluster import Cluster, start_cluster
from testbed.apps.corpus import APPS
from testbed.apps.deployment import DEPLOY_SECONDS, Deployment, create
from testbed.differential.commands import Failure

USUAL_APPS = ["express", "fastapi", "django", "bun", "yarn"]
REDEPLOYS = 20
TIMED_PAIRS = 7
PAUSE_SECONDS = 0.2
SCANNED = ["/wp-login.php", "/.env", "/phpmyadmin/", "/.git/config"]


def visit(deployment: Deployment, is_done: Event) -> Counter[int]:
    """Counts the statuses. PostgreSQL stores no NUL, so the app answers that note with a server error."""
    browser, statuses = deployment.browser, Counter[int]()
    if not (form := browser.page().form):
        raise Failure(f"{deployment.app.name} has no form")
    kind, body = form.encode("\0")
    for path in itertools.cycle(SCANNED):
        if is_done.wait(PAUSE_SECONDS):
            break
        statuses.update(browser.send("GET", link, {}).status for link in ("/", "/", path))
        statuses[browser.send("POST", form.action, {"Content-Type": kind, "Origin": browser.origin}, body).status] += 1
    return statuses


def redeploy(deployment: Deployment, *options: str) -> float:
    deployment.change_one_line()
    log, began = deployment.logs / f"deploy-{deployment.edition}.log", time.monotonic()
    words = ["deploy", str(deployment.source), "--app", deployment.app.name, *options]
    deployment.cluster.call_into(log, *words, seconds=DEPLOY_SECONDS)
    return time.monotonic() - began


def false_alarms(deployment: Deployment) -> int:
    name, is_done, failures = deployment.app.name, Event(), 0
    with ThreadPoolExecutor(1) as pool:
        visits = pool.submit(visit, deployment, is_done)
        try:
            for _ in range(REDEPLOYS):
                try:
                    redeploy(deployment, "--watch")
                except Failure as failure:
                    failures += 1
                    print(f"{name}: {failure}")
        finally:
            is_done.set()
    statuses = visits.result()
    print(f"{name}: {failures} of {REDEPLOYS} failed; responses by status: {dict(statuses)}")
    if not statuses[500] or not statuses[404]:
        raise Failure(f"the load of {name} lacks server errors or 404s")
    return failures


def measure(cluster: Cluster, names: list[str]) -> None:
    with ExitStack() as stack:
        deployments = [stack.enter_context(create(cluster, APPS[name])) for name in names]
        for deployment in deployments:
            deployment.deploy()
        first = deployments[0]
        added = [redeploy(first) - redeploy(first, "--force") for _ in range(TIMED_PAIRS)]
        print(f"FIGURE added {statistics.median(added):.2f} s")
        with ThreadPoolExecutor(len(deployments)) as pool:
            print(f"FIGURE false_alarms {sum(pool.map(false_alarms, deployments))} of {REDEPLOYS * len(names)}")


if __name__ == "__main__":
    if len(sys.argv) < 2 or not set(sys.argv[2:]) <= APPS.keys():
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as logs, start_cluster(Path(sys.argv[1]).resolve(), Path(logs, "ours")) as ours:
        measure(ours, sys.argv[2:] or USUAL_APPS)
