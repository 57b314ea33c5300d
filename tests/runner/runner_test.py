#!/usr/bin/env python3
"""The shares together leave nothing out, the newest changed tests run, and a test's time includes its servers'.

usage: runner_test.py BUILD [CASE…]
"""

import os
import re
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path += [str(HERE.parent / "clients"), str(HERE.parent / "live/script")]
import run as clients  # noqa: E402
import sampling  # noqa: E402
import shares  # noqa: E402
from areas import AREAS, selects  # noqa: E402
from fixture import run_unittests  # noqa: E402
from series import COMMITS, SHARES, Series, git  # noqa: E402
from sources import Sources  # noqa: E402
from suites import SLOW, WHOLE, list_tests  # noqa: E402

BUILD = sys.argv[1]
TESTS, COSTS = list_tests(BUILD), shares.read_costs()
NUMBERS = range(41, 41 + SHARES)  # any numbers in a row
SOAK_LABELS = {"extra", "soak", "oracle", "tsan"}


def share(name, number, costs=COSTS, changed=()):
    tests = (SLOW | WHOLE)[name].select(TESTS, without_modes=True)
    return {test.name for test in shares.select(name, tests, number, costs, changed)}


class Shares(unittest.TestCase):
    def test_together_they_have_every_test_that_is_not_the_soaks(self):
        run = {test for name in SLOW | WHOLE for number in NUMBERS for test in share(name, number)}
        self.assertEqual({t.name for t in TESTS if set(t.properties["LABELS"]) - SOAK_LABELS} - run, set())

    def test_together_they_have_each_suite_whole(self):
        for name, suite in SLOW.items():
            whole = {test.name for test in suite.select(TESTS, without_modes=True)}
            self.assertEqual(set().union(*(share(name, number) for number in NUMBERS)), whole, name)

    def test_each_has_every_kind_and_no_slow_suite_is_whole(self):
        for number in NUMBERS:
            for name in SLOW:
                for kind in *shares.KINDS.get(name, ()), ".*":
                    self.assertTrue(any(re.fullmatch(kind, test) for test in share(name, number)), (number, kind))
            self.assertLess(len(share("long", number)), len(SLOW["long"].select(TESTS, True)) / 2)

    def test_the_recorded_tests_exist(self):
        keys = {suite.key(test) for suite in (SLOW | WHOLE).values() for test in suite.select(TESTS, True)}
        optional = "console/", "tidy_"  # CONSOLE=no leaves some out
        self.assertEqual([key for key in COSTS.keys() - keys if not key.startswith(optional)], [])

    def test_a_new_or_changed_test_is_in_each(self):
        name = "live/webhook"
        for number in NUMBERS:
            self.assertIn(name, share("long", number, {key: cost for key, cost in COSTS.items() if key != name}))
            self.assertIn(name, share("long", number, changed=[name]))

    def test_the_newest_changes_get_the_budget(self):
        slow = [test.name for name in ("live", "long") for test in SLOW[name].select(TESTS, without_modes=True)]
        own, new, cheap, costly, old, small, unchanged = slow[:7]
        minutes = {own: 19, new: 8, cheap: 5, costly: 9, old: 8, small: 7, unchanged: 0}
        costs = {name: shares.Cost(60 * each, 0, "0" if name == own else "1") for name, each in minutes.items()}
        changes = [{own, new}, {costly, cheap, new}, {old}, {small}]
        found = shares.fit_changed(TESTS, 4, costs, changes, lambda test, files: test.name in files)
        self.assertEqual(found, ([new, cheap, small], [costly, old]))

    def test_a_file_changes_the_tests_that_it_belongs_to(self):
        sources = Sources(shares.ROOT, BUILD, TESTS)
        for path, name in (
            ("tests/live/script/webhook.py", "live/webhook"),
            ("tests/live/modes/msg_test.c", "live/msg_test"),
            ("tests/live/capture/pairs.py", "live/capture_rivals"),
            ("tests/conformance/cases/new.sql", "conformance/sqlite"),
            ("tests/clients/grpc/grpc_cases.py", "clients/grpc"),
            ("docs/reference/http-api.md", "live/http_docs"),
            ("docs/operate/runbook.md", "live/runbook_docs"),
            ("capture/phase_one/seal.sql", "live/capture_twins"),
            ("capture/native/seal.c", "live/capture_hook"),
            ("tc/core/deadlock/deadlock.c", "live/capture_deadlocks"),
        ):
            changed = [test.name for test in TESTS if sources.is_changed(test, {path})]
            self.assertIn(name, changed, path)
            self.assertNotIn("live/cluster_pg", changed, path)
        for path in "tests/live/script/fixture.py", "capture/README.md":
            self.assertFalse(any(sources.is_changed(test, {path}) for test in TESTS), path)

    def test_each_area_exists_and_selects_a_slow_test(self):
        slow = [test.name for suite in SLOW.values() for test in suite.select(TESTS, without_modes=True)]
        for prefix, pattern in AREAS.items():
            self.assertTrue((shares.ROOT / prefix).is_dir(), prefix)
            if prefix != "tc/console/":  # CONSOLE=no leaves its tests out
                self.assertTrue(any(re.fullmatch(pattern, name) for name in slow), prefix)

    def test_each_file_of_the_product_selects_a_slow_test(self):
        slow = [test.name for suite in SLOW.values() for test in suite.select(TESTS, without_modes=True)]
        others = "docs/", "packaging/", "samples/", "scripts/", "tests/", "tc/console/"
        files = git(shares.ROOT, "ls-files", "*.[ch]", "*.sql", "*.py", "*.go", "*.ts", "*.java").split()
        folders = {os.path.dirname(file) + "/" for file in files if not file.startswith(others)}
        self.assertIn("tc/auth/", folders)
        self.assertEqual([each for each in folders if not any(selects([each], name) for name in slow)], [])


class History(unittest.TestCase):
    def test_a_series_has_the_last_commits_and_the_uncommitted_files_newest_first(self):
        root = self.enterContext(tempfile.TemporaryDirectory())
        git(root, "init")
        for number in range(1, COMMITS + 3):
            Path(root, f"{number}.c").write_text("first")
            git(root, "add", ".")
            git(root, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "add")
            if number == 2:
                self.assertEqual(Series(root).changed_files(), {"2.c"})
        Path(root, "1.c").write_text("edited")
        Path(root, "new.c").touch()
        series = Series(root)
        self.assertEqual(series.number, COMMITS + 2)
        self.assertEqual(series.changes(), [{"1.c", "new.c"}, *({f"{n}.c"} for n in range(COMMITS + 2, 2, -1))])
        self.assertEqual([series.old_text(name) for name in ("1.c", "3.c")], ["first", ""])


class Packages(unittest.TestCase):
    def series(self, changed=(), old_text=""):
        return mock.patch.object(sampling, "series", return_value=(mock.Mock(old_text=lambda _: old_text), changed))

    def languages(self, case, number):
        return [language for language in sampling.LANGUAGES if sampling.has_case(str(number), case, language)]

    def test_each_share_has_each_case_and_together_they_have_it_in_each_language(self):
        with self.series():
            for case in clients.cases.CASES:
                found = [self.languages(case, number) for number in NUMBERS]
                self.assertTrue(all(found), case.__name__)
                self.assertCountEqual(sum(found, []), sampling.LANGUAGES, case.__name__)

    def test_a_changed_case_runs_in_each_language(self):
        path, case = "tests/clients/cases.py", clients.cases.CASES[0]
        text = (shares.ROOT / path).read_text()
        with self.series({path}, text):
            self.assertNotEqual(self.languages(case, 0), sampling.LANGUAGES)
        with self.series({path}, text.replace(f"def {case.__name__}(s", f"def {case.__name__}(old")):
            self.assertEqual(self.languages(case, 0), sampling.LANGUAGES)

    def test_each_module_has_one_share_and_all_of_them_once_it_is_changed(self):
        for language, changed, module in (
            ("python", "tests/clients/python/probes_test.py", "psycopg2/probes_test"),
            ("python", "docs/guides/errors.md", "guide_test"),
            ("typescript", "tests/clients/typescript/probes.test.ts", "probes"),
            ("java", "tests/clients/java/src/openinview/Retries.java", "open-in-view/postgresql"),
        ):
            modules = clients.output(f"{shares.ROOT}/tests/clients/{language}/check", BUILD).split()
            for files, each, count in *(((), each, 1) for each in modules), ({changed}, module, SHARES):
                with self.series(files):
                    self.assertEqual(sum(sampling.has_module(str(n), modules, each, language) for n in NUMBERS), count)


class CpuTime(unittest.TestCase):
    def launch(self, script):
        times = Path(self.enterContext(tempfile.TemporaryDirectory()), "times")
        command = [sys.executable, HERE / "cputime.py", times, "name", "sh", "-c", script]
        status = subprocess.run(command, env=os.environ | {"PYTHON": sys.executable}, check=False).returncode
        return status, float(times.read_text().split()[0])

    def test_a_detached_server_counts_whether_it_has_ended_or_not(self):
        work = "import os, time\nwhile time.process_time() < 0.3: pass\nprint(flush=True)\n"
        for rest, wait in ("", "cat"), ("time.sleep(3)", "head -n 1"):
            status, cpu_s = self.launch(f'setsid -f "$PYTHON" -c "{work}{rest}" | {wait} >/dev/null')
            self.assertEqual(status, 0)
            self.assertGreaterEqual(cpu_s, 0.3)

    def test_it_ends_as_the_test_does(self):
        self.assertEqual([self.launch(script)[0] for script in ("exit 3", "kill -9 $$", "kill -PIPE $$")], [3, -9, -13])


if __name__ == "__main__":
    run_unittests(sys.argv[2:])
