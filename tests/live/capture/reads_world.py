"""Holders and readers that send the protocol of capture/reads themselves, without a coordinator."""

import itertools
import re

from capture_world import NATIVE, check, check_equal
from queries import SCHEMA

xids = map("test:1:{}".format, itertools.count(1))  # threads share it, which a generator forbids
PLAIN = SCHEMA.format(deterministic="true")
ROWS = """INSERT INTO item VALUES (1, 'a', 1), (2, 'b', 2); INSERT INTO part VALUES (1, 'a', 1), (2, 'b', 2);
INSERT INTO sale VALUES (1, 'a', 1, 1, 1), (2, 'b', 2, 2, 2); INSERT INTO buyer VALUES (1, 'a', 1), (2, 'b', 2)"""


def shop(w, schema=PLAIN, *options):
    return w.database(f"{schema}; {ROWS}", *options, serve=False)


def join(session, level="read committed", hooked=False):
    """Unless `hooked`, the session probes even beside the extension, as one does that lacks the library."""
    session.sql(f"BEGIN ISOLATION LEVEL {level}; SET LOCAL treaty.reads = wait; SET LOCAL treaty.probes = on")
    session.sql(f"SELECT treaty_at.enter('{next(xids)}')" + "; SET LOCAL treaty.hooked = ''" * (not hooked))
    return session


def hold(db, text, xid=""):
    """Commits a branch of the xid, which by default is a new one."""
    xid = xid or next(xids)
    db.root.sql(f"SELECT treaty_at.enter('{xid}'); {text}; SELECT treaty_at.close_branch('{xid}', 10000, 0, true)")
    return xid


def undo(db, xid):
    check_equal("dirty rows", db.root.sql(f"SELECT * FROM treaty_at.undo('{xid}')"), "")


def before(session, text):
    return f"SELECT treaty_at.before_read($plan${session.sql('EXPLAIN (VERBOSE, FORMAT JSON) ' + text)}$plan$)"


AFTER = "SELECT treaty_at.after_read()"


def compile_text(session, text, types=()):
    """The compiled probe, or an empty text."""
    return session.sql(f"SELECT treaty_at.compile_text($text${text}$text$, ARRAY{list(types)}::regtype[]::oid[])")


def call(function, compiled, literals):
    return f"SELECT treaty_at.{function}($probe${compiled}$probe$, ARRAY[{', '.join(literals)}]::text[])"


def with_parameters(text):
    """The text with parameters for the literals that it compares, their types, and those literals."""
    literals = []

    def number(match):
        literals.append(match[2])
        return f"{match[1]}${len(literals)}"

    text = re.sub(r"([=<>] |LIKE |upper\(|IN \(|(?<=IN \(\d), )([\d.]+|(?:'[^']*')+)", number, text)
    return text, ["unknown" if "'" in each else "numeric" if "." in each else "int2" for each in literals], literals


def would_wait(session, text, setup="SELECT"):
    return bool(conflict(session, text, setup))


def conflict(session, text, setup="SELECT"):
    """The message with which a read gives up, or None."""
    join(session, hooked=NATIVE).sql(f"SET LOCAL treaty.lock_wait = 0; {setup}")
    answer = session.attempt(text if NATIVE else before(session, text))
    session.sql("ROLLBACK")
    check(text, answer.state in (None, "40001"), answer.error)
    return answer.state and answer.error["M"]


def agents_round(db):
    """What an agent does every five seconds: it lists the uncovered tables, and raises the floor."""
    db.root.sql(
        "SELECT pg_advisory_xact_lock(treaty_at.listing_lock(), 0);"
        "DELETE FROM treaty_at.uncovered; SELECT treaty_at.list_uncovered()"
    )
