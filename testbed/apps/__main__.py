"""Deploys real apps with Pontoon's defaults, and uses them.

usage: python3 -Bum testbed.apps [APP…]
       python3 -Bum testbed.apps --generate [APP…]    only makes their sources, and prints the folders
       python3 -Bum testbed.apps --turn NUMBER        prints the app that CI runs for this commit
       python3 -Bum testbed.apps --check-guides       fails if an app's guide is missing from the manual

PONTOON_BIN          the binary (the debug build)
PONTOON_APPS_PORT    the first of the cluster's ten ports (free ones)
PONTOON_APPS_LOGS    the folder for logs (target/apps)
"""

import os
import sys
import textwrap
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from testbed.differential.commands import Failure

from .checks import Visit
from .cluster import Cluster, start_cluster
from .corpus import APPS, App, Check
from .deployment import create
from .recipe import generate

TARGET = Path(os.environ.get("CARGO_TARGET_DIR", "target"))
GUIDES = Path(__file__).resolve().parents[2] / "docs/frameworks"


@dataclass
class Report:
    failed: list[str] = field(default_factory=list)

    @contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Records a failure and goes on after the block."""
        try:
            yield
        except (Failure, OSError) as failure:
            self.failed.append(what)
            print(f"FAILED {what}\n{textwrap.indent(str(failure), '    ')}")


def test(cluster: Cluster, app: App, report: Report) -> None:
    began, failed_before, passed, figures = time.monotonic(), len(report.failed), 0, []
    with report.attempt(app.name), create(cluster, app) as deployment, report.attempt(f"{app.name}: deploy"):
        figures += [f"deploy {deployment.deploy():.0f} s", f"release {deployment.release_bytes() / 1e6:.2f} MB"]
        if app.has_worker:
            deployment.call("scale", "worker=1")
        visit = Visit(deployment)
        for check in Check:
            if check not in app.exempt:
                with report.attempt(f"{app.name}: {check.value}"):
                    visit.checks()[check]()
                    passed += 1
        if visit.redeploy_seconds:
            figures.append(f"redeploy {visit.redeploy_seconds:.0f} s under {visit.requests} requests")
        deployment.save_output()
    verdict = "passed" if len(report.failed) == failed_before else "FAILED"
    figures.append(f"{time.monotonic() - began:.0f} s in all")
    print(f"{app.name}: {verdict}, {passed} of {len(Check) - len(app.exempt)} checks", *figures, sep=", ")
    for check, reason in app.exempt.items():
        print(f"    `{check.value}` does not apply: {reason}")


def main(arguments: list[str]) -> int:
    report = Report()
    match arguments:
        case ["--turn", number] if number.isdecimal():
            turns = [name for name, app in APPS.items() if app.in_ci]
            print(turns[int(number) % len(turns)])
        case ["--check-guides"]:
            for app in APPS.values():
                if not (page := GUIDES / f"{app.guide}.md").is_file():
                    report.failed.append(f"{app.name} has no guide; write {page}")
        case ["--generate", *names] if set(names) <= APPS.keys():
            for name in names or APPS:
                with report.attempt(name):
                    print(generate(name, APPS[name].steps))
        case names if set(names) <= APPS.keys():
            program = Path(os.environ.get("PONTOON_BIN", TARGET / "debug/pontoon"))
            logs = Path(os.environ.get("PONTOON_APPS_LOGS", TARGET / "apps")).resolve()
            print(f"the logs are in {logs}")
            with report.attempt("the cluster"), start_cluster(program, logs) as cluster:
                for name in names or APPS:
                    test(cluster, APPS[name], report)
        case _:
            print(__doc__, "apps:", *APPS, file=sys.stderr)
            return 2
    if report.failed:
        print("\nFAILED:", *report.failed, sep="\n    ")
    return int(bool(report.failed))


sys.exit(main(sys.argv[1:]))
