#!/usr/bin/env python3
"""Runs the starter beside Spring's usual libraries and Dubbo, under capture, and judges each case by two balances.

usage: run.py BUILD_DIR [PART OF A CASE'S NAME …]

LONG=1 adds Kotlin, ShardingSphere and treaty.enabled. BOOT=3 selects Spring Boot 3.
"""

import json
import os
import re
import shutil
import socket
import subprocess
import sys
import traceback
from functools import cache
from pathlib import Path
from uuid import uuid4
from zipfile import ZipFile

HERE = Path(__file__).resolve().parent
sys.dont_write_bytecode = True
sys.path.append(str(HERE.parents[1]))
from cases import same  # noqa: E402
from direct_world import Direct  # noqa: E402
from fixture import select_cases  # noqa: E402
from world import LONG, ROOT, Process, World, command_for, fetch, free_port, until  # noqa: E402

JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
MOVED, UNTOUCHED, DEBITED, CREDITED = [90, 110], [100, 100], [90, 100], [100, 110]
TRY = "gid=127.0.0.1:1:1&trans_type=tcc&branch_id=1&op=try"
FORWARD = [("tcc", "try"), ("saga", "action")]
DECIDED = [("tcc", "confirm"), ("tcc", "cancel"), ("saga", "compensate"), ("msg", "action")]
SAFEGUARDS = ("inside-retries", "join-circuit-breakers", "refuse-deferred", "roll-back-handled")


def dubbo_on_loopback(folder: str) -> list[str]:
    """Returns JVM options. Given 127.0.0.1, Dubbo would listen on every interface, so it gets the name dubbo.test."""
    Path(folder, "hosts").write_text(f"127.0.0.1 localhost dubbo.test {socket.gethostname()}\n", encoding="ascii")
    # Without an interface to probe, Dubbo logs a harmless NullPointerException.
    return [f"-Djdk.net.hosts.file={folder}/hosts", f"-Duser.home={folder}", "-Ddubbo.network.interface.ignored=.*"]


def build_starter(project: Path) -> None:
    out = Path(ROOT, "build/clients/java")
    out.mkdir(parents=True, exist_ok=True)
    subprocess.run([HERE.parent / "build", out], check=True)
    for jar in out.glob("clone/*/target/*.jar"):
        shutil.copy(jar, project / "treaty")


def build_bank(project: Path) -> str:
    """Returns the class path."""
    profiles = "boot" + os.environ.get("BOOT", "4") + (",long" if LONG else "")
    classes = project / "target/classes"
    classes.mkdir(parents=True)
    for jar in project.glob("treaty/*[0-9].jar"):  # Kotlin's compiler sees only this folder and the pom's libraries
        if "starter" in jar.name or "client" in jar.name:
            shutil.unpack_archive(jar, classes, "zip")
    subprocess.run(
        ["mvn", "-q", "-B", "-P", profiles, "dependency:copy-dependencies", *["kotlin:compile"] * LONG],
        cwd=project,
        env=os.environ | {"MAVEN_OPTS": " ".join(JVM)},
        check=True,
    )
    path = f"{classes}:{project}/target/dependency/*"
    subprocess.run(
        [
            "javac",
            *("-J" + option for option in JVM),
            "-parameters",
            "-proc:none",
            "-Xlint:all,-classfile,-path",
            "-Werror",
            "-cp",
            path,
            "-d",
            classes,
            *project.glob("*/*.java" if LONG else "bank/*.java"),
        ],
        check=True,
    )
    shutil.copy(project / "application.properties", classes)
    with open(classes / "META-INF/dubbo/org.apache.dubbo.rpc.Filter", "a", encoding="ascii") as filters:
        filters.write("codes=bank.Dubbo$Codes\n")
    return path


class Bank:
    def __init__(self, world: World, class_path: str, options: list[str]) -> None:
        self.db, self.port = Direct(world), world.service_port
        self.db.admin(
            "SET ROLE shop; CREATE TABLE account (id text PRIMARY KEY, balance int); RESET ROLE;"
            "INSERT INTO account VALUES ('a', 100), ('b', 100); ALTER ROLE shop RESET treaty.strict"
        )
        self.db.install()
        self.url = f"http://127.0.0.1:{self.port}/"
        self.process = Process(
            [
                "java",
                *JVM,
                *dubbo_on_loopback(world.folder),
                "-cp",
                class_path,
                "bank.Bank",
                f"--server.port={self.port}",
                f"--spring.datasource.url=jdbc:postgresql://127.0.0.1:{self.db.port}/{self.db.name}?user=shop",
                f"--treaty.coordinator-url={world.tc.url}",
                f"--treaty.token-file={world.folder}/token",
                *options,
            ],
            f"{world.folder}/bank-{self.db.name}.log",
        )
        self.process.start()
        until("the bank has started", lambda: self.logged("Started Bank") or not self.process.runs(), 240)
        assert self.process.runs(), self.process.log_text()

    def logged(self, pattern: str) -> list:
        return re.findall(pattern, self.process.log_text())

    def expect(self, route: str, status: int, balances: list[int], text: str = "") -> None:
        self.db.admin("UPDATE account SET balance = 100")
        got, body = fetch(self.url + route, {}, raw=True)
        until("all transactions have finished", lambda: not self.db.tc.api("transactions")["transactions"])
        found = [int(balance) for (balance,) in self.db.admin("SELECT balance FROM account ORDER BY id")]
        assert (got, found) == (status, balances) and text in body, f"{route}: {got} {found} {body[:1500]}"

    def health(self) -> str | None:
        return fetch(self.url + "actuator/health")[1]["components"].get("treaty", {}).get("status")


def each_retry_has_its_own_transaction(bank: Bank) -> None:
    for route in "retry-local", "retry", "retry-r4j", "retry-both":
        bank.expect(route, 200, MOVED)
    bank.expect("fallback", 200, UNTOUCHED, "sorry")
    bank.expect("retry-unknown", 500, DEBITED, "UnknownOutcome")


def breakers_and_bulkheads_keep_the_xid(bank: Bank) -> None:
    bank.expect("feign?to=credit", 200, MOVED)
    bank.expect("feign?to=credit-any&fails=true", 500, UNTOUCHED, "declined")
    bank.expect("feign-fallback", 200, MOVED)
    bank.expect("breaker", 200, MOVED)
    bank.expect("breaker?slow=true", 500, UNTOUCHED, "stopped waiting")
    bank.expect("bulkhead", 200, [100, 120])
    bank.expect("bulkhead?fails=true", 500, UNTOUCHED, "declined")


def a_conflict_passes_breakers_and_fallbacks(bank: Bank) -> None:
    for how in "feign", "caught", "annotated", "retry", "pooled", "future":
        bank.expect(f"hot/{how}?conflicts=1", 200, MOVED, "paid, 0 fallbacks, 0 failures")
        # The cause of a swallowed conflict is the call, not Feign's exception.
        bank.expect(
            f"hot/{how}?conflicts=2", 500, UNTOUCHED, "credit-hot met a lock" if how == "caught" else "row is held"
        )
    for how in "feign", "annotated", "future":
        bank.expect(f"hot/{how}?conflicts=0&down=true", 200, DEBITED, "paid, 1 fallbacks, 1 failures")


def deferred_work_is_refused(bank: Bank) -> None:
    bank.expect("callable", 500, UNTOUCHED, "Cases.callable returns a Callable")
    bank.expect("task", 500, UNTOUCHED, "Cases.task returns a WebAsyncTask")
    if LONG:
        bank.expect("suspend", 500, UNTOUCHED, "Coroutines.transfer is a suspend function")


def a_hidden_failure_rolls_back(bank: Bank) -> None:
    for route in "transfer?to=credit-handled", "transfer?to=credit-withdrawn", "rollback-inner":
        bank.expect(route, 500, UNTOUCHED, "RolledBackException")
    bank.expect("rollback-inner?alone=true", 200, DEBITED)
    bank.expect("transfer?to=credit-conflict", 200, MOVED)


def a_callee_refuses_a_listener_unless_it_is_listed(bank: Bank) -> None:
    bank.expect("transfer?to=receipt-plain", 200, MOVED)
    bank.expect("transfer?to=receipt-plain&fails=true", 500, UNTOUCHED, "declined")
    bank.expect("transfer?to=receipt-mailed", 500, UNTOUCHED)
    assert bank.logged("refused, because bank.Receipts.mail .*treaty.early-listeners")
    same(bank.logged("the mail is sent"), [])


def each_safeguard_can_be_turned_off(bank: Bank) -> None:
    bank.expect("retry", 200, [80, 110])
    bank.expect("feign?to=credit-any&fails=true", 500, UNTOUCHED, "lost its transaction's context")
    bank.expect("hot/annotated?conflicts=1", 200, DEBITED, "1 fallbacks, 1 failures")
    bank.expect("callable", 500, DEBITED)
    bank.expect("transfer?to=credit-handled", 200, DEBITED)
    bank.expect("rollback-inner", 200, DEBITED)


def health_ignores_the_coordinator_by_default(bank: Bank) -> None:
    same(bank.health(), None)


def a_block_rolls_back_and_returns(bank: Bank) -> None:
    bank.expect("rollback-only", 200, UNTOUCHED, "withdrawn")
    bank.expect("rollback-block", 200, UNTOUCHED, "withdrawn, rolled back")
    bank.expect("rollback-block?nested=true", 500, UNTOUCHED, "RolledBackException")


def threads_of_libraries_may_write(bank: Bank) -> None:
    bank.db.admin("INSERT INTO spring_session VALUES ('1', '1', 0, 0, 1, 1, NULL)")
    until("the expired session is gone", lambda: not bank.db.admin("SELECT 1 FROM spring_session"))
    until(
        "the job has fired, and its trigger is gone",
        lambda: bank.logged("the job has fired") and not bank.db.admin("SELECT 1 FROM qrtz_triggers"),
    )
    same(bank.logged("refused: the thread.*"), [])
    bank.expect("thread?name=poller-1", 200, DEBITED)
    bank.expect("thread?name=other-1", 500, UNTOUCHED, "treaty.outside-threads")


def an_unjoined_handler_warns_when_it_writes_without_receipts(bank: Bank) -> None:
    bank.expect("unjoined-get", 200, UNTOUCHED)
    same(bank.logged("creditGet"), [])
    bank.expect("unjoined-get?writes=true", 200, CREDITED)
    until("the warning is logged", lambda: bank.logged("WARN.*creditGet.*no @JoinsTransaction"))
    start_dubbo(bank)
    bank.expect("dubbo/dubbo/unjoined?fails=true", 500, CREDITED, "declined")
    assert bank.logged("WARN.*Provider.unjoined got an xid")


def layered_data_sources_work_or_say_what_to_hook(bank: Bank) -> None:
    bank.expect("dynamic", 200, [80, 110])
    bank.expect("dynamic-declined", 500, UNTOUCHED, "declined")
    if LONG:
        bank.expect("shards", 500, UNTOUCHED, "hook each pool below it")
        bank.expect("shards?below=true", 200, MOVED)
        bank.expect("shards?below=true&fails=true", 500, UNTOUCHED, "declined")


def log_lines_have_the_xid(bank: Bank) -> None:
    xid = fetch(bank.url + "log", {})[1]
    same(bank.logged(r"<(.*)>.*mdc (\w+)"), [("", "outside"), (xid, "block"), (xid, "task"), ("", "after")])


@cache
def start_dubbo(bank: Bank) -> None:
    bank.expect("dubbo-start", 200, UNTOUCHED)


def dubbo_follows_the_rules_of_http(bank: Bank) -> None:
    start_dubbo(bank)
    for route in "dubbo/dubbo/", "dubbo/tri/", "dubbo/injvm/":
        for how in "plain", "relay", "early", "unawaited", "conflict", "local":
            bank.expect(route + how, 200, MOVED)
        for how in "plain", "relay", "local":
            bank.expect(route + how + "?fails=true", 500, UNTOUCHED, "declined")
        for how in "no-xid", "relay-outside":
            bank.expect(route + how, 500, UNTOUCHED, "the call has no xid")
        bank.expect(route + "early-failure", 500, UNTOUCHED, "still open or has failed")
        bank.expect(route + "caught", 200, DEBITED)
        bank.expect(route + "optional", 200, MOVED, "xid null")
    for protocol in "dubbo", "tri":
        bank.expect(f"dubbo/{protocol}/one-way", 500, UNTOUCHED, "is one-way")
        bank.expect(f"dubbo/{protocol}/slow", 500, UNTOUCHED, "got no answer")
    assert len(bank.logged("slow has run")) <= 2, "failover has repeated a call"


def each_kind_of_handler_gives_a_receipt(bank: Bank) -> None:
    for client in "rest", "feign", "web":
        for route in "stream", "see-other", "moved", "conflict", "decline,credit":
            bank.expect(f"checkout/{client}/{route}", 200, MOVED)
    for route in "rest/later", "rest/sized", "rest/large", "get/credit":
        bank.expect("checkout/" + route, 200, MOVED)
    for route in "page", "outside-read", "login-listed":
        bank.expect("checkout/rest/" + route, 200, DEBITED)


def an_answer_in_the_handlers_place_has_no_receipt(bank: Bank) -> None:
    routes = [f"{client}/login-{how}" for client in ("rest", "feign", "web") for how in ("throws", "redirects")]
    for route in "login-writes", "login-forwards", "missing":
        routes.append("rest/" + route)
    for route in routes:
        bank.expect("checkout/" + route, 500, UNTOUCHED, "without a receipt")
    for route in "read", "hidden-write", "forward", "own-block":
        bank.expect("checkout/rest/" + route, 500, UNTOUCHED, "does not join")


def a_thrown_decline_passes_breakers_and_fallbacks(bank: Bank) -> None:
    bank.expect("hot-declined", 500, UNTOUCHED, "the balance is too low / null, 0 fallbacks, 0 failures")
    for route in "rest/too-low", "feign/too-low", "web/too-low", "rest/throws":
        bank.expect("checkout/" + route, 500, UNTOUCHED, "was declined")


def operation(bank: Bank, mode: str, op: str) -> str:
    """Returns the query for a new branch, on which any earlier operation has succeeded."""
    query = f"?gid={uuid4()}&trans_type={mode}&branch_id=1&op="
    if first := {"confirm": "try", "cancel": "try", "compensate": "action"}.get(op):
        bank.expect("says/true" + query + first, 200, CREDITED)
    return query + op


def a_participant_that_returns_false_has_failed(bank: Bank) -> None:
    for mode, op in FORWARD + DECIDED:
        query = operation(bank, mode, op)
        bank.expect("says/false" + query, 500, UNTOUCHED, "RefusedException")
        bank.expect("says/true" + query, 200, CREDITED)
    bank.expect("try/false", 500, UNTOUCHED, "throw RefusedException")


def a_listed_exception_refuses_only_a_forward_step(bank: Bank) -> None:
    for mode, op in FORWARD:
        for how, status in ("declined", 409), ("conflict", 500), ("other", 500):
            bank.expect(f"says/{how}" + operation(bank, mode, op), status, UNTOUCHED)
    for mode, op in DECIDED:
        bank.expect("says/declined" + operation(bank, mode, op), 500, UNTOUCHED)
    bank.expect("try/declined", 500, UNTOUCHED, "RefusedException: too low")


def a_balanced_name_must_be_listed(bank: Bank) -> None:
    for client in "feign", "rest", "web":
        bank.expect(f"balanced/{client}/listed", 200, MOVED)
        bank.expect(f"balanced/{client}/unlisted", 500, UNTOUCHED, "Add http://unlisted:80 to treaty.origins")
    bank.expect("balanced/outside/unlisted", 200, MOVED)
    bank.expect("balanced/get/unlisted", 200, DEBITED, "answered")


def listeners_and_scheduled_methods_start_outside(bank: Bank) -> None:
    for route in "scheduled", "record/plain":
        bank.expect(route, 200, DEBITED)
    bank.expect("listener-in-block", 500, UNTOUCHED, "declined")
    bank.expect("record/private", 500, UNTOUCHED)
    assert bank.logged("WARN.*Private do not start outside") and bank.logged("refused: the thread consumer-private")


def a_participants_call_fails_in_an_exception_handler(bank: Bank) -> None:
    for route in "login-throws", "missing", "participant":
        bank.expect(f"wallet-{route}?{TRY}", 500, UNTOUCHED)
    bank.expect("wallet-missing?op=try", 200, UNTOUCHED)


def a_local_transaction_refuses_independent_calls(bank: Bank) -> None:
    for how in "publish", "send":
        bank.expect("local/" + how, 500, UNTOUCHED, "message().send() around the work")
    for how in "outside", "after-commit":
        bank.expect("local/" + how, 200, MOVED)


def a_synchronization_waits_for_the_global_commit(bank: Bank) -> None:
    bank.expect("synchronization", 200, DEBITED, "[rolled back, shipped, committed]")
    bank.expect("transfer?to=synchronization-own", 500, UNTOUCHED, "Shipment.afterCommit is refused")
    bank.expect("transfer?to=synchronization-listed", 200, MOVED)
    assert bank.logged("the listed one has run")


def a_transacted_rabbit_template_is_refused_in_a_block(bank: Bank) -> None:
    bank.expect("rabbit/block", 200, UNTOUCHED, "[txRollback, a transacted RabbitTemplate is refused")
    bank.expect("rabbit/public", 200, DEBITED, "[txCommit]")


def a_response_before_the_decision_is_logged(bank: Bank) -> None:
    bank.expect("early-response", 200, UNTOUCHED)
    assert bank.logged("WARN.*earlyResponse has sent its response")


def dubbo_passes_receipts(bank: Bank) -> None:
    start_dubbo(bank)
    for route in "dubbo/dubbo/", "dubbo/tri/", "dubbo/injvm/":
        for how in "relay", "unawaited", "local", "conflict", "coded-conflict":
            bank.expect(route + how, 200, MOVED)
        for how in "quote", "declined":
            bank.expect(route + how, 200, DEBITED)
        bank.expect(route + "half-done", 500, UNTOUCHED, "Provider.credit")
        bank.expect(route + "coded-error", 500, UNTOUCHED, "was declined")
        bank.expect(route + "read", 500, UNTOUCHED, "reads, but does not join")
        bank.expect(route + "behind-barrier", 200, CREDITED)
        bank.expect(route + "behind-barrier?writes=true", 500, UNTOUCHED, "idempotency key")
        bank.expect(route + "unjoined", 500, UNTOUCHED, "does not join")
        bank.expect(route + "chained", 500, UNTOUCHED, "lost its transaction's context")
    bank.expect("dubbo/tri/quotes", 200, DEBITED, "10")


def health_follows_the_coordinator(bank: Bank) -> None:
    same(bank.health(), "UP")
    bank.db.tc.kill()
    down = bank.health()
    bank.db.tc.start().ready()
    same((down, bank.health()), ("DOWN", "UP"))


def a_disabled_starter_does_nothing_and_says_so(bank: Bank) -> None:
    bank.expect("transfer?to=credit&fails=true", 500, MOVED, "declined")
    bank.expect("thread?name=other-1", 200, DEBITED)
    assert bank.logged("WARN.*treaty.enabled is false")


def the_jars_serve_an_ide(bank: Bank) -> None:
    def read(jar: str, member: str) -> bytes:
        with ZipFile(next(Path(bank.db.folder, "bank/treaty").glob(jar))) as archive:
            return archive.read(member)

    for artifact, name in ("client", "treaty/Treaty"), ("starter", "treaty/spring/Outside"):
        assert read(f"*{artifact}*-sources.jar", name + ".java") and read(f"*{artifact}*-javadoc.jar", name + ".html")
    properties = json.loads(read("*starter*[0-9].jar", "META-INF/spring-configuration-metadata.json"))["properties"]
    described = {entry["name"].removeprefix("treaty.") for entry in properties if entry.get("description")}
    same({"coordinator-url", "token-file", "origins", "enabled", "outside-threads", *SAFEGUARDS} - described, set())
    same({"server", "compat"} & described, set())


def main(build: str, *words: str) -> int:
    world = World(build)
    project = Path(shutil.copytree(HERE, world.folder + "/bank"))
    (project / "treaty").mkdir()
    build_starter(project)
    class_path = build_bank(project)
    dubbo = [f"--bank.dubbo={free_port()}", f"--bank.tri={free_port()}"]
    runs = [
        (
            ["--management.health.treaty.enabled=true", *dubbo],
            [
                each_retry_has_its_own_transaction,
                breakers_and_bulkheads_keep_the_xid,
                deferred_work_is_refused,
                a_hidden_failure_rolls_back,
                a_conflict_passes_breakers_and_fallbacks,
                a_block_rolls_back_and_returns,
                threads_of_libraries_may_write,
                layered_data_sources_work_or_say_what_to_hook,
                log_lines_have_the_xid,
                a_listed_exception_refuses_only_a_forward_step,
                a_callee_refuses_a_listener_unless_it_is_listed,
                each_kind_of_handler_gives_a_receipt,
                an_answer_in_the_handlers_place_has_no_receipt,
                a_participants_call_fails_in_an_exception_handler,
                a_local_transaction_refuses_independent_calls,
                a_synchronization_waits_for_the_global_commit,
                a_transacted_rabbit_template_is_refused_in_a_block,
                a_response_before_the_decision_is_logged,
                a_thrown_decline_passes_breakers_and_fallbacks,
                a_participant_that_returns_false_has_failed,
                a_balanced_name_must_be_listed,
                listeners_and_scheduled_methods_start_outside,
                dubbo_passes_receipts,
                dubbo_follows_the_rules_of_http,
                the_jars_serve_an_ide,
                health_follows_the_coordinator,
            ],
        ),
        (
            # The opt-outs. Receipts would catch some of the failures that the safeguards are for.
            [
                *(f"--treaty.{name}=false" for name in SAFEGUARDS),
                "--treaty.no-receipts=${bank.url},bank.Dubbo$Credits",
                *dubbo,
            ],
            [
                each_safeguard_can_be_turned_off,
                an_unjoined_handler_warns_when_it_writes_without_receipts,
                health_ignores_the_coordinator_by_default,
            ],
        ),
    ]
    if LONG:
        runs.append((["--treaty.enabled=false"], [a_disabled_starter_does_nothing_and_says_so]))
    failures = 0
    wanted = select_cases([check for _, checks in runs for check in checks], words)
    for options, checks in runs:
        if not (chosen := [check for check in checks if check in wanted]):
            continue
        bank = Bank(world, class_path, options)
        for check in chosen:
            try:
                check(bank)
                print("ok", check.__name__, flush=True)
            except AssertionError:
                failures += 1
                print("FAILED", check.__name__, traceback.format_exc(), bank.process.tail(), sep="\n", flush=True)
                print("to repeat:", command_for(__file__, build, check.__name__), flush=True)
        bank.process.kill()
    return failures


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]) if len(sys.argv) > 1 else __doc__)
