"""Runs each case with Docker Compose and with Pontoon, and compares what the containers see.

usage: python3 -Bu testbed/differential [CASE…]

PONTOON_BIN                  the binary (the debug build)
PONTOON_DIFFERENTIAL_PORT    the first of the cluster's eight ports (free ones)
"""

import secrets
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import case as cases
import registry
import tools
from commands import Failure, run
from compare import Difference, Expected, differences
from expected import EXPECTED
from observe import Observation, observe
from platforms import Compose, Platform, Pontoon, Project, cluster

# Of the differences in one fact, which many services often have.
SHOWN = 3


@dataclass
class Report:
    compared: int = 0
    allowed: Counter[Expected] = field(default_factory=Counter)
    # By their reason.
    faults: dict[str, list[Difference]] = field(default_factory=lambda: defaultdict(list))
    errors: list[str] = field(default_factory=list)

    def add(self, case: str, compose: Observation, pontoon: Observation) -> str:
        found, faults = differences(case, compose.facts, pontoon.facts), 0
        for difference in found:
            row = next((row for row in EXPECTED if row.covers(difference)), None)
            reason = row.missing_text(pontoon.output) if row else f"{difference.fact} is not expected to differ"
            self.allowed.update([row] if row else [])
            if reason:
                self.faults[reason].append(difference)
                faults += 1
        count = len(compose.facts.keys() | pontoon.facts.keys())
        self.compared += count
        return f"{count} facts, {len(found) - faults} expected differences, {faults} others"

    def show(self) -> None:
        for reason, found in self.faults.items():
            print(f"\nFAILED {reason} ({len(found)} times)", *found[:SHOWN], sep="\n  ")
        for error in self.errors:
            print(f"\nFAILED {error}")


@contextmanager
def work_folder() -> Iterator[Path]:
    work = Path(tempfile.mkdtemp(prefix="pontoon-differential-"))
    (work / "home").mkdir()
    try:
        yield work
    finally:
        shutil.rmtree(work, ignore_errors=True)
        if work.exists():
            # Containers have written files that only root can remove.
            clear = ["find", "/work", "-mindepth", "1", "-delete"]
            run("docker", "run", "--rm", "--network=none", f"--volume={work}:/work", f"{registry.LOCAL}/plain", *clear)
            work.rmdir()


def run_case(case: cases.Case, compose: Compose, pontoon: Pontoon, address: str, work: Path) -> list[Observation]:
    # Other runs may use the same engine.
    name = f"{case.name}-{secrets.token_hex(2)}"
    shell = {"REGISTRY": address, "OWNER": "{}:{}".format(*cases.OWNER), **case.shell}

    def on(platform: Platform) -> Observation:
        registry.forget(address)
        try:
            return observe(platform, case, Project(case.copy_to(work / platform.name / name), shell))
        except Failure as failure:
            raise Failure(f"with {platform.name}, {failure}") from None

    reference = on(compose)
    # Two platforms that fail in the same way would not differ.
    running = sorted(service for service, fact in reference.facts if fact == "containers")
    if reference.failed or running != sorted(case.running):
        raise Failure("\n".join([f"the case itself is broken; Compose runs {running}", *reference.failed]))
    return [reference, on(pontoon)]


def run_all(chosen: list[cases.Case], report: Report) -> None:
    ours, theirs = tools.pontoon(), tools.compose()
    print(f"comparing {ours} with {theirs}")
    with ExitStack() as stack:
        work = stack.enter_context(work_folder())
        registry.build(work)
        stack.enter_context(registry.removing_derived_images())
        address = stack.enter_context(registry.serve(work))
        compose, pontoon = Compose(theirs, work / "home"), stack.enter_context(cluster(ours, work))
        for case in chosen:
            began = time.monotonic()
            try:
                outcome = report.add(case.name, *run_case(case, compose, pontoon, address, work))
            except Failure as failure:
                outcome = "did not run"
                report.errors.append(f"{case.name}: {failure}")
            print(f"{case.name}: {outcome} ({time.monotonic() - began:.0f} s)")


def main(names: list[str]) -> int:
    if not set(names) <= set(cases.names()):
        print(__doc__, "cases:", *cases.names(), file=sys.stderr)
        return 2
    # So that it cleans up, as after Ctrl-C.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    report, began = Report(), time.monotonic()
    try:
        run_all([cases.load(name) for name in names or cases.names()], report)
    except Failure as failure:
        report.errors.append(str(failure))
    except KeyboardInterrupt:
        report.errors.append("the test was interrupted")
    if not names and not report.errors:
        report.errors += [f"no longer differs; remove {row}" for row in EXPECTED if row not in report.allowed]
    report.show()
    has_failed = bool(report.faults or report.errors)
    print(f"\n{'FAILED' if has_failed else 'passed'}: {report.compared} facts in {time.monotonic() - began:.0f} s")
    return int(has_failed)


sys.exit(main(sys.argv[1:]))
