#!/usr/bin/env python3
"""Tests verify.py and .ci/turn in a repository of their own."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest
from pathlib import Path


class Verify(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.hack = self.folder / "repository/hack"
        self.hack.mkdir(parents=True)
        shutil.copy(Path(__file__).with_name("verify.py"), self.hack)

    def shell(self, line: str) -> subprocess.CompletedProcess[str]:
        own, root = {"PATH": os.environ["PATH"], "HOME": str(self.folder)}, self.hack.parent
        return subprocess.run(line, shell=True, cwd=root, env=own, capture_output=True, text=True, check=False)

    def commit(self, *steps: str) -> None:
        (self.hack / "checks.toml").write_text(f"verify = {json.dumps(steps)}")
        self.expect("git init && git add . && git -c user.name=a -c user.email=a commit --allow-empty -m a", 0)

    def expect(self, line: str, code: int, text: str = "") -> None:
        ended = self.shell(line)
        self.assertEqual(ended.returncode, code, ended)
        self.assertIn(text, ended.stdout + ended.stderr)

    def test_it_resumes_after_a_kill_and_remembers_failures(self) -> None:
        self.commit("mkdir ~/once", "test -e ~/mended", "test -e ~/mended || kill -9 $(cat ~/pid)")
        self.expect("echo $$ >~/pid; exec hack/verify.py verify", -9)
        self.expect("hack/verify.py passed", 1, "2 of 3 steps")
        self.expect("touch ~/mended; hack/verify.py verify", 0, "FAILED: exit code 1")
        self.expect("hack/verify.py passed", 0, "`test -e ~/mended` passed only when repeated")

    def test_a_step_does_not_outlive_a_killed_run(self) -> None:
        self.commit("flock ~/held sh -c 'kill -9 $(cat ~/pid); sleep 30'")
        self.expect("echo $$ >~/pid; exec hack/verify.py verify", -9)
        self.expect("flock --timeout 15 ~/held true", 0)

    def test_neither_an_empty_list_nor_a_broken_pipeline_nor_a_damaged_record_passes(self) -> None:
        for steps in [], [""]:
            self.commit(*steps)
            self.expect("hack/verify.py passed", 1, "at least one command")
        self.commit("false | cat")
        self.expect("hack/verify.py verify", 1, "FAILED: exit code 1")
        self.expect("truncate -s 9 ~/.cache/*/*/verify/record.json; hack/verify.py passed", 1, "record.json is damaged")

    def test_a_skipped_test_fails(self) -> None:
        self.commit("echo SKIPPED browsers: none is installed")
        self.expect("hack/verify.py verify", 1, "FAILED: SKIPPED browsers")
        self.commit("echo SKIPPED advisory locks: there is no PostgreSQL")
        self.expect("hack/verify.py verify", 1, "FAILED: SKIPPED advisory")
        self.commit("echo SKIPPED cargo deny check advisories: their database is not reachable")
        self.expect("hack/verify.py verify", 0)

    def test_a_record_counts_only_for_its_commit(self) -> None:
        self.commit("true")
        self.expect("hack/verify.py verify", 0)
        self.expect("touch new; hack/verify.py passed", 1, "commit or remove")
        self.commit("true")
        self.expect("hack/verify.py passed", 1, "1 of 1 steps")

    def test_the_caller_cannot_choose_another_binary(self) -> None:
        self.commit('test "$PONTOON_BIN$PONTOON_REQUIRE_DOCKER" = 1')
        self.expect("PONTOON_BIN=other hack/verify.py verify", 0)

    def test_no_option_of_the_caller_reaches_a_step(self) -> None:
        of_make = set(re.findall(r"(?:\$\(|ifdef )([A-Z_]+)", (Path(__file__).parent / "../Makefile").read_text()))
        of_the_machine = {"CARGO_TARGET_DIR", "CI", "HOME", "MAKE", "MAKEFILE_LIST", "XDG_CACHE_HOME"}
        options = of_make - of_the_machine | {"FUZZ_SECONDS", "NEXTEST_RETRIES", "UPDATE_EXPECT"}
        self.commit("! env | grep =chosen$")
        self.expect("".join(f"{name}=chosen " for name in options) + "hack/verify.py verify", 0)

    def test_a_second_run_is_refused_and_told_of_the_first(self) -> None:
        self.commit('! hack/verify.py nightly 2>~/said && grep "process $(cat ~/pid) " ~/said')
        self.expect("echo $$ >~/pid; exec hack/verify.py verify", 0)

    def test_the_turn_of_ci_rises_once_for_each_landing(self) -> None:
        shutil.copy(Path(__file__).parent / "../.ci/turn", self.hack)
        turns = []
        for commits, passes in [(1, False), (1, True), (0, True), (8, False), (1, True), (1, True)]:
            for _ in range(commits):
                self.commit()
            turns.append(int(self.shell("hack/turn").stdout))
            if passes:
                self.expect("hack/turn --passed", 0)
        self.assertEqual(turns, [1, 1, 1, 2, 2, 3])


if __name__ == "__main__":
    unittest.main()
