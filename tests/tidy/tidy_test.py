#!/usr/bin/env python3
"""A check that notices nothing is worse than none: each rule is shown a
breach, and something innocent that looks like one."""
import os
import sys
import unittest

import tidy

sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "../live/script"))
from fixture import run_unittests  # noqa: E402


def what(found):
    return [w for _, w in found]


class Notices(unittest.TestCase):
    def test_an_include_against_the_arrow(self):
        self.assertTrue(what(tidy.check_includes(
            "tc/core/core.c", '#include "tc/store/store.h"\n')))
        self.assertTrue(what(tidy.check_includes(
            "rm-agent/session/session.c", '#include "undo/image.h"\n')))
        self.assertTrue(what(tidy.check_includes(
            "tc/core/core.c", "#include <time.h>\n")))
        self.assertTrue(what(tidy.check_includes(
            "samples/checkout/order/order.c", '#include "base/buf.h"\n')))
        self.assertFalse(what(tidy.check_includes(
            "tc/host/loop.c", '#include "tc/store/store.h"\n')))

    def test_an_include_against_the_arrow_within_a_component(self):
        for path, header, allowed in (
                ("tc/core/ending.c", "tc/core/sagas/saga_run.h", False),
                ("tc/core/ending.c", "tc/saga/saga.h", False),
                ("tc/core/ending.c", "tc/core/inspect/late.h", False),
                ("tc/core/inspect/views.c", "tc/core/sagas/engine.h", False),
                ("tc/core/parts/gtx.c", "tc/core/model.h", False),
                ("tc/host/loop.c", "tc/core/model.h", False),
                ("rm-agent/db/pg/a.c", "rm-agent/db/my/my.h", False),
                ("samples/checkout/user/a.c", "samples/checkout/order/a.h", False),
                ("tc/core/wiring.c", "tc/core/sagas/engine.h", True),
                ("tc/core/sagas/engine.c", "tc/core/model.h", True),
                ("rm-agent/db/pg/a.c", "rm-agent/db/db.h", True)):
            found = what(tidy.check_includes(path, f'#include "{header}"\n'))
            self.assertEqual(not found, allowed, (path, header))

    def test_an_include_against_the_engines_stages(self):
        at = "rm-agent/at/"
        for path, header, allowed in (
                (at + "image/a.c", "write/write.h", False),
                (at + "dispatch/a.c", "postgres/audit.h", False),
                (at + "mysql/a.c", "postgres/audit.h", False),
                (at + "session/a.c", "wrap.h", False),
                (at + "new/a.c", "text/glance.h", False),
                (at + "gate/gate.h", "session/wrapped.h", False),
                ("proxy/pg/a.c", "wrap.h", False),
                ("proxy/pg/a.c", "gate/gate.h", True),
                (at + "write/a.c", "image/work.h", True),
                (at + "gate/gate.c", "wrap.h", True)):
            found = what(tidy.check_stages(path, f'#include "{at}{header}"\n'))
            self.assertEqual(not found, allowed, (path, header))

    def test_a_second_writer_of_the_local_transactions_state(self):
        for file, text, allowed in (
                ("write/a.c", "w->at->local.state = LOCAL_IDLE;", False),
                ("write/a.c", "struct local *l = p; l->wrote |= x;", False),
                ("write/a.c", "at->local = other;", False),
                ("write/a.c", "if (at->local.state == LOCAL_IDLE) l->serial = 0;", True),
                ("session/local.c", "at->local.state = next;", True)):
            found = what(tidy.check_local_state("rm-agent/at/" + file, text))
            self.assertEqual(not found, allowed, text)

    def test_a_banned_call_but_not_a_word_in_a_string(self):
        self.assertEqual(what(tidy.check_banned(
            "undo/a.c", tidy.strip("\tp = malloc(3);\n"))),
            ["malloc() is banned here"])
        self.assertFalse(what(tidy.check_banned(
            "undo/a.c", tidy.strip('\t/* malloc() */ f("time()");\n'))))
        self.assertFalse(what(tidy.check_banned(
            "undo/a.c", "\tm->free(p);\n\tmem_free(p);\n")))

    def test_a_long_function(self):
        body = "int f(void)\n{\n" + "\tx();\n" * 71 + "}\n"
        self.assertTrue(what(tidy.check_length("base/a.c", body)))
        self.assertFalse(what(tidy.check_length("tests/a.c", body)))

    def test_a_note_to_self(self):
        self.assertTrue(what(tidy.check_text("base/a.c", "/* TODO */\n")))
        self.assertTrue(what(tidy.check_text("base/A.c", "")))

    def test_a_list_of_old_files_that_a_move_made_untrue(self):
        here = os.path.dirname(os.path.abspath(__file__))
        self.assertFalse(what(tidy.check_old(here, "tidy.py\ntidy_test.py\n")))
        self.assertIn("gone.py", what(tidy.check_old(here, "gone.py\n"))[0])
        self.assertTrue(what(tidy.check_old(here, "tidy_test.py\ntidy.py\n")))
        self.assertTrue(what(tidy.check_old(here, "tidy.py\ntidy.py\n")))


if __name__ == "__main__":
    run_unittests(sys.argv[1:])
