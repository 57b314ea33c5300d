"""Exceptions and cancellations in a C++ service: what it answers agrees with its database.

usage: cxx_service.py SOURCE TREATYD TREATY LIBTREATY [WORD…]
"""

import http.client
import os
import signal
import sys
from urllib.parse import urlsplit

sys.dont_write_bytecode = True
from fixture import Process, check, check_equal, fetch, free_port, output, select_cases, until  # noqa: E402
from proxy_world import ProxyWorld  # noqa: E402

source, treatyd, treaty, library = sys.argv[1:5]
w = ProxyWorld(source, treatyd, treaty, None, kinds=("mysql",))
dsn = w.dsn["mysql"]
program = os.path.join(w.folder, "service")
output(
    *("c++", "-std=c++23", "-Wall", "-Wextra", "-Werror", "-pthread", "-o", program),
    *(f"{source}/tests/live/cxx/service.cc", f"-I{source}/rm-agent/include"),
    *(library, f"-Wl,-rpath,{os.path.dirname(library)}"),
    *output("pkg-config", "--cflags", "--libs", "cpp-httplib", "libmariadb", "sqlite3").split(),
)
w.sql(dsn, "CREATE TABLE wallet (id int PRIMARY KEY, balance int); INSERT INTO wallet VALUES (1, 0)")
w.sql(dsn, "CREATE TABLE calls (id int PRIMARY KEY, held int, confirms int, cancels int, mails int)")


class Service(Process):
    def __init__(self, *threads, **env):
        url, self.port, inner = urlsplit(dsn), free_port(), free_port()
        database = url.port, url.username, url.password, url.path[1:]
        super().__init__(
            [program, w.coordinator, *database, self.port, inner, *threads], w.folder + "/service.log", env
        )
        self.start().listening(self.port).listening(inner)

    def post(self, route, amount=""):
        return fetch(f"http://127.0.0.1:{self.port}/{route}?amount={amount}", {}, raw=True)

    def answers(self, route, amount, status, balance):
        got, text = self.post(route, amount)
        check_equal(
            f"/{route} for {amount!r}, which said {text!r}", (got, read("balance", "wallet")), (status, balance)
        )
        return text

    def aborts_in(self, route, amount):
        try:
            self.post(route, amount)
        except OSError, http.client.HTTPException:
            check_equal("its end", self.process.wait(90), -signal.SIGABRT)
        else:
            check(f"/{route} has ended the process", False, self.tail())

    def closes(self):
        self.post("stop")
        check_equal(f"treaty_close(), after {self.tail()}", self.process.wait(90), 0)


def read(column, table="calls"):
    return int(w.sql(dsn, f"SELECT {column} FROM {table}"))


def each_paid_answer_has_its_debit(s):
    s.answers("pay", "abc", 500, 1000)
    for n in range(1, 6):
        s.answers("pay", 30, 200, 1000 - 31 * n)
        s.answers("pay", "9" * 20, 500, 1000 - 31 * n)


def a_handler_can_pay_another_way(s):
    s.answers("fallback", "voucher", 200, 969)


def a_swallowed_exception_of_a_joined_function_fails_the_whole(s):
    check("the reason", "an exception" in s.answers("nested", "abc", 409, 1000))
    s.answers("order", "abc", 409, 1000)
    s.answers("order", 30, 200, 969)


def an_exception_ends_the_outside_work_that_it_leaves(s):
    check("the refusal", "treaty_outside()" in s.answers("outside", "abc", 409, 1000))


def a_header_function_may_throw(s):
    check("the reason", "receipt" in s.answers("unread", 30, 409, 1000))
    s.answers("unsent", 30, 200, 969)
    s.answers("start", "", 500, 969)


def a_try_that_throws_is_cancelled(s):
    s.answers("card", "abc", 409, 1000)
    check_equal("confirms and cancels", (read("confirms"), read("cancels")), (0, 1))
    s.answers("card", 30, 200, 990)
    check_equal("the amount held, and confirms", (read("held"), read("confirms")), (30, 1))


def the_work_of_a_message_that_throws_is_rolled_back(s):
    s.answers("message", "abc", 500, 1000)
    s.answers("message", 30, 200, 969)
    until("the mail is sent", lambda: read("mails") == 1)


def a_row_callback_may_throw(s):
    s.answers("rows", "abc", 200, 1000)


def a_cancelled_thread_rolls_back(s):
    for route in ["cancel-asleep"] + ["cancel-busy"] * 5:
        s.answers(route, "", 409, 1000)
    s.answers("pay", 30, 200, 969)


def a_hook_that_throws_after_the_commit_ends_the_process(s):
    s.aborts_in("hook", 30)
    check("the message", "left a hook" in s.log_text(), s.tail())
    check_equal("the balance", read("balance", "wallet"), 969)
    return Service()


def a_callback_that_throws_is_repeated_after_the_restart(s):
    for n, threads in enumerate((2, 0), 1):
        s.closes()
        Service(threads, CALLBACKS_THROW="yes").aborts_in("card", 30)
        s = Service()
        until("the branch is confirmed", lambda n=n: read("confirms") == n)
        check_equal("the balance", read("balance", "wallet"), 1000 - 10 * n)
    return s


def a_callback_inside_a_commit_has_no_transaction(s):
    s.closes()
    s = Service(0)
    s.answers("card", 30, 200, 990)
    check_equal("confirms", read("confirms"), 1)
    check("no write was refused", "bypassed" not in s.log_text(), s.tail())
    return s


CASES = [
    each_paid_answer_has_its_debit,
    a_handler_can_pay_another_way,
    a_swallowed_exception_of_a_joined_function_fails_the_whole,
    an_exception_ends_the_outside_work_that_it_leaves,
    a_header_function_may_throw,
    a_try_that_throws_is_cancelled,
    the_work_of_a_message_that_throws_is_rolled_back,
    a_row_callback_may_throw,
    a_cancelled_thread_rolls_back,
    a_hook_that_throws_after_the_commit_ends_the_process,
    a_callback_that_throws_is_repeated_after_the_restart,
    a_callback_inside_a_commit_has_no_transaction,
]
for case in select_cases(CASES, sys.argv[5:]):
    w.sql(dsn, "UPDATE wallet SET balance = 1000; REPLACE INTO calls VALUES (1, 0, 0, 0, 0)")
    service = Service()
    service = case(service) or service  # one that restarts it returns the new one
    until("no transaction is left", lambda: not w.tc.good("tx", "list", "-q").strip())
    service.closes()
    print("ok", case.__name__)
