"""Tests `.ci/checks` in a repository whose checks only note that they have run."""

import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import unittest

CI = pathlib.Path(__file__).resolve().parent.parent / ".ci"
CHECKS = ["setup", "first", "second", "third"]
# The variable with a check's name holds its body.
CHECK = """#!/usr/bin/env bash
. "$(dirname "$0")/common.sh"
echo "$check" >>target/ran
eval "${!check:-}"
"""


class FullRun(unittest.TestCase):
    def setUp(self):
        self.root = pathlib.Path(tempfile.mkdtemp(prefix="full run "))
        self.addCleanup(shutil.rmtree, self.root)
        shutil.copytree(CI, self.root / ".ci")
        for name in [*CHECKS, "build", "book"]:
            (self.root / ".ci" / name).write_text(CHECK)
            (self.root / ".ci" / name).chmod(0o755)

        (self.root / "target").mkdir()
        (self.root / ".gitignore").write_text("/target/\n")
        (self.root / "source").write_text("one")
        self.shell("git init --quiet && git add .")

    def shell(self, command):
        subprocess.run(command, shell=True, check=True, cwd=self.root, env={"PATH": os.environ["PATH"]})

    def start(self, flags=("--resume",), checks=CHECKS, **variables):
        (self.root / "target/ran").write_text("")
        # A background job inherits an ignored SIGINT.
        command = ["env", "--default-signal=INT", self.root / ".ci/checks", *flags, *checks]
        environment = {"PATH": os.environ["PATH"], **variables}
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True, start_new_session=True)

    def expect(self, ran, status=0, **arguments):
        process = self.start(**arguments)
        output = process.communicate(timeout=120)[0]
        self.assertEqual((self.root / "target/ran").read_text().split(), ran, output)
        self.assertEqual(process.returncode, status, output)
        return output.partition("\nSummary")[2]

    def test_an_interrupted_run_continues_where_it_stopped(self):
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGKILL:
            (self.root / "source").write_text(number.name)
            with self.start(second="sh -c 'echo waiting; exec sleep 120'") as process:
                self.assertIn("waiting\n", process.stdout)
                os.killpg(process.pid, number)
                process.communicate(timeout=120)

            summary = self.expect(["setup", "second", "third"])
            self.assertIn("check first: skipped", summary)
            self.assertNotIn("second has", summary)

    def test_a_complete_run_is_repeated_only_without_the_flag(self):
        self.expect(CHECKS)
        self.assertIn("0 passed, 0 failed, 4 skipped", self.expect([]))
        self.expect(CHECKS, flags=())

    def test_any_change_of_a_file_starts_the_run_again(self):
        self.expect(CHECKS)
        for change in "printf two >source", "chmod +x source", "touch untracked", "rm source":
            self.shell(change)
            self.expect(CHECKS)

        self.shell("touch target/ignored && git add --all")
        self.expect([])

    def test_an_edit_of_the_manual_repeats_only_its_check(self):
        checks = [*CHECKS, "book"]
        self.expect(checks, checks=checks)
        self.shell("mkdir docs examples && touch README.md examples/README.md docs/chart.svg")
        self.expect(["book"], checks=checks)

    def test_the_build_runs_beside_the_setup_and_the_next_check_needs_both(self):
        checks = ["setup", "build", "first"]
        # Each end of a named pipe waits for the other.
        self.shell("mkfifo target/pipe")
        bodies = {"setup": "timeout 60 cat target/pipe", "build": "timeout 60 tee target/pipe </dev/null"}
        for failing in [], ["setup"], ["build"]:
            variables = {name: body + ("; false" if name in failing else "") for name, body in bodies.items()}
            process = self.start(flags=(), checks=checks, **variables)
            output = process.communicate(timeout=120)[0]
            self.assertEqual(process.returncode, len(failing), output)
            self.assertEqual("check first: passed" in output, not failing, output)

    def test_a_pass_with_lower_counts_does_not_count_for_the_full_run(self):
        self.expect(CHECKS, TEST_TIER="gate")
        self.expect(CHECKS, TEST_FACTOR="0.1")
        self.expect(CHECKS)

    def test_a_failure_stays_listed_with_its_log_after_a_pass(self):
        self.expect(CHECKS, status=1, second="fail a race")
        for ran in ["setup", "second"], []:
            listed = self.expect(ran).partition("second has both failed and passed on this tree: ")[2]
            self.assertIn("a race", (self.root / listed.splitlines()[0]).read_text())

    def test_a_check_during_which_a_file_changed_has_not_passed(self):
        self.expect(CHECKS[:3], status=1, second="printf two >source")
        self.shell("printf one >source")
        self.expect(["setup", "second", "third"])


if __name__ == "__main__":
    unittest.main()
