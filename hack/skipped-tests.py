#!/usr/bin/env python3
"""Says how many tests skipped themselves, and why. nextest counts them as passed. In CI, a skipped test is a failure.

usage: hack/skipped-tests.py REPORT     the JUnit report of nextest, with the output of the tests
"""

import os
import re
import sys
from collections import Counter
from xml.etree import ElementTree

SKIPPED = re.compile(r"\bSKIPPED\b.*?: (.*)")


def reasons(report: str) -> Counter[str]:
    outputs = ("".join(test.itertext()) for test in ElementTree.parse(report).iter("testcase"))
    return Counter(found[1] for found in map(SKIPPED.search, outputs) if found)


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    skipped = reasons(sys.argv[1])
    if not skipped:
        print("tests: this machine could run them all; nextest's \"skipped\" are those of `make test-slow`")
        return
    print(f"tests: this machine SKIPPED {skipped.total()} of those that nextest counts as passed:")
    for reason, count in skipped.most_common():
        print(f"{count:6}  {reason}")
    if os.environ.get("CI"):
        sys.exit("tests: CI must skip none; set up what is missing")


if __name__ == "__main__":
    main()
