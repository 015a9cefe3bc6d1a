#!/usr/bin/env python3
"""Fails if a job with a secret or the right to write is on a self-hosted runner, or outside a protected environment.

A pull request can bring its own workflow, and so leave a program on any runner that lasts.

usage: hack/check-workflows.py FILE…
"""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

PRIVILEGED = re.compile(r"\bsecrets\b|: *write")
FRESH = re.compile(r"^    runs-on: (ubuntu|macos)-", re.MULTILINE)


def exposed_jobs(file: str) -> Iterator[str]:
    common, jobs = re.sub(r" *#.*", "", Path(file).read_text()).split("\njobs:\n")
    for job in re.split(r"^  (?=\w)", jobs, flags=re.MULTILINE)[1:]:
        if PRIVILEGED.search(common + job) and not (FRESH.search(job) and "\n    environment: " in job):
            yield f"{file}: the job {job.split(':')[0]} is privileged; give it a runner of GitHub and an environment"


if __name__ == "__main__":
    sys.exit("\n".join(fault for file in sys.argv[1:] for fault in exposed_jobs(file)) or None)
