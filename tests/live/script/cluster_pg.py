#!/usr/bin/env python3
"""A cluster on PostgreSQL waits out its database's troubles, and says why.

usage: cluster_pg.py SOURCE_DIR TREATYD TREATY TROUBLE_LIBRARY [CASE…]
"""

import atexit
import os
import shutil
import signal
import struct
import subprocess
import sys

from fixture import check, free_port, until
from cluster_world import Node, Servers, check_replica_wait, cluster, folder, leader, output, run, shop, write_secret

servers = Servers("pg")
PORT = servers.start("postgresql")


def sql(*statements, port=PORT):
    return output(
        "psql",
        "-qAtX",
        "-vON_ERROR_STOP=1",
        "-h127.0.0.1",
        f"-p{port}",
        "-Utreaty",
        "postgres",
        *(f"-c{text}" for text in statements),
    )


def store(schema, *ports, user="plain"):
    """As a user without special privileges."""
    hosts = ",".join(f"127.0.0.1:{port}" for port in ports or [PORT])
    return f"postgresql://{user}@{hosts}/postgres?schema={schema}"


def mount_secret(text):
    """As Kubernetes updates a secret volume with defaultMode 0440: by swapping a link."""
    mount = os.path.join(folder, "secret")
    os.makedirs(f"{mount}/..{text}")
    write_secret(f"{mount}/..{text}/password", text, 0o440)
    os.symlink(f"..{text}", mount + "/..data_tmp")
    os.rename(mount + "/..data_tmp", mount + "/..data")
    if not os.path.islink(mount + "/password"):
        os.symlink("..data/password", mount + "/password")
    return mount + "/password"


def a_rotated_password_needs_no_restart():
    with open(servers.folder + "/postgresql/data/pg_hba.conf", "r+", encoding="ascii") as file:
        rules = file.read()
        file.seek(0)
        file.write("host all rotated 127.0.0.1/32 scram-sha-256\n" + rules)
    sql(
        "CREATE ROLE rotated LOGIN PASSWORD 'one'",
        "CREATE SCHEMA rotated AUTHORIZATION rotated",
        "SELECT pg_reload_conf()",
    )
    path = mount_secret("one")
    # The first host is down, and its error must not hide that of the second.
    members = cluster("ab", store("rotated", free_port(), PORT, user="rotated"), "--store-password-file=" + path)
    xid = leader(*members).begin()
    sql(
        "ALTER ROLE rotated PASSWORD 'two'",
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'rotated'",
    )
    for node in members:
        node.says("password authentication failed")
    until("treaty group shows the newest reason", lambda: "password authentication failed" in members[1].cli("group"))
    os.remove(os.path.realpath(path))
    members[1].says("store_password_file is unusable")
    mount_secret("two")
    leader(*members).commit(xid)


def an_unknown_error_is_waited_out():
    node = leader(Node("a", store("unknown")))
    xid = node.begin()
    sql(
        "CREATE FUNCTION unknown.refuse() RETURNS trigger LANGUAGE plpgsql "
        "AS $$ BEGIN RAISE 'closed for stocktaking'; END $$",
        "CREATE TRIGGER refuse BEFORE INSERT ON unknown.treaty_turn EXECUTE FUNCTION unknown.refuse()",
    )
    node.says("closed for stocktaking")
    sql("DROP TRIGGER refuse ON unknown.treaty_turn")
    node.commit(xid)


def a_failing_store_shows_in_the_metrics():
    first, second = cluster("ab", store("failing"))
    sql(
        "CREATE FUNCTION failing.refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no space'; END $$",
        "CREATE TRIGGER refuse BEFORE INSERT ON failing.treaty_row EXECUTE FUNCTION failing.refuse()",
    )
    xid = first.begin()
    until("a checkpoint fails", lambda: first.metric("treaty_store_checkpoint_failing"))
    check("the first leader follows no failure", first.metric("treaty_group_failover_age_seconds") == 0)
    first.kill()
    for name in "treaty_group_failover_age_seconds", "treaty_store_checkpoint_failing":
        until("the next leader has " + name, lambda name=name: second.metric(name))
    sql("DROP TRIGGER refuse ON failing.treaty_row")
    until("checkpoints work again", lambda: not second.metric("treaty_store_checkpoint_failing"))
    second.commit(xid)
    first.start().says("standing by")
    until("a move", lambda: second.request("/api/v1/group/move", {"node": "a"})[0] // 100 == 2)
    check("a transfer is no failover", leader(first).metric("treaty_group_failover_age_seconds") == 0)


def start_pooler(mode):
    port, path = free_port(), f"{folder}/{mode}.ini"
    with open(path, "w", encoding="ascii") as file:
        file.write(
            f"[databases]\npostgres = host=127.0.0.1 port={PORT} user=plain\n"
            f"[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = {port}\n"
            f"unix_socket_dir =\nauth_type = any\npool_mode = {mode}\n"
            + ("user = postgres\n" if os.geteuid() == 0 else "")
        )
    atexit.register(subprocess.Popen(["pgbouncer", "-q", path]).kill)
    return port


def a_pooler_must_keep_sessions():
    Node("a", store("pooled", start_pooler("transaction"))).refuses("pool_mode = session")
    check("nothing was written", sql("SELECT to_regclass('pooled.treaty_group')") == "")
    node = leader(Node("a", store("pooled", start_pooler("session"))))
    node.commit(node.begin())


def clock_off_by(seconds):
    """The environment for that, with the struct of tests/live/trouble/trouble.h."""
    path = f"{folder}/trouble{seconds}"
    with open(path, "wb") as file:
        file.write(struct.pack("8q", 0, 0, 0, seconds, 0, 0, 0, 0))
    return {"LD_PRELOAD": sys.argv[4], "TREATY_TROUBLE": path, "ASAN_OPTIONS": "verify_asan_link_order=0"}


def clock_skew_shortens_no_delay():
    def send(node, delay_ms):
        return node.api(
            "messages",
            {"name": "reminder", "submit": True, "deliveries": [{"to": shop + "/mail", "deliver_after_ms": delay_ms}]},
        )["xid"]

    slow = leader(Node("slow", store("skew"), env=clock_off_by(-7200)))
    message, xid = send(slow, 1800000), slow.begin()
    fast = Node("fast", store("skew"), env=clock_off_by(7200))
    for node, direction in (slow, "behind_ms"), (fast, "ahead_ms"):
        node.says(direction)
        until(
            "the metric has the skew", lambda node=node: abs(node.metric("treaty_group_clock_skew_seconds") - 7200) < 60
        )
    slow.kill()
    later = send(fast, 200)
    until("a message that is due is delivered", lambda: fast.committed(later))
    check("the other one still waits", not fast.committed(message))
    fast.commit(xid)  # It has not timed out.


def lost_batches_are_remembered_by_the_store():
    node = leader(Node("a", store("lost")))
    sql("CREATE TABLE lost.backup AS SELECT * FROM lost.treaty_group")
    for _ in range(20):
        node.begin()
    # The node's own row goes back too, as on a lagging replica.
    sql("UPDATE lost.treaty_group SET turn = (SELECT turn FROM lost.backup);UPDATE lost.treaty_node SET seen_turn = 0")
    until("it exits", lambda: not node.runs())
    node.refuses("batches are missing")
    for _ in range(2):
        shutil.rmtree(node.data)
        node.start()
        node.refuses("batches are missing: a saw batch")


def an_accepted_loss_stops_no_later_takeover():
    """Node b was cut off, and recorded the loss only after node a had accepted it."""
    first = leader(Node("a", store("late")))
    sql("INSERT INTO late.treaty_node VALUES('b', '', '', '', 'misses turns', 999999, 0, now())")
    second = Node("b", store("late"), "--store-accept-loss=999999")
    until(
        "b has registered",
        lambda: sql("SELECT state FROM late.treaty_node WHERE node = 'b'") not in ("", "misses turns"),
    )
    second.kill()
    first.kill()
    first.start()
    until("a exits or leads", lambda: not first.runs() or first.leads())
    check("a takes over", first.runs())


def a_missing_replica_is_waited_for():
    def commits_wait_for(names):
        sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'", "SELECT pg_reload_conf()")

    def epoch():
        return sql("SELECT epoch FROM away.treaty_group")

    def signal_replica(number):
        os.kill(int(sql("SELECT pid FROM pg_stat_wal_receiver", port=replica)), number)

    servers.do("replica")
    replica = servers.port("replica")
    commits_wait_for("*")
    until("the replica is synchronous", lambda: sql("SELECT sync_state FROM pg_stat_replication") == "sync")
    members = cluster("abc", store("away", PORT, replica))
    xid = leader(*members).begin()

    # A leader that dies meanwhile is replaced when the replica is back.
    dead = leader(*members)
    signal_replica(signal.SIGSTOP)
    try:
        dead.says("commits wait for a synchronous replica")
        dead.kill()
        members.remove(dead)
        check_replica_wait(members, epoch)
    finally:
        signal_replica(signal.SIGCONT)
    first = leader(*members)
    for node in members:
        node.says("no longer wait for a replica")

    # The replica receives nothing more, and is promoted.
    sql("ALTER SYSTEM SET primary_conninfo = ''", "SELECT pg_reload_conf()", port=replica)
    until("commits wait", lambda: first.metric("treaty_group_replica_wait_seconds") > 0)
    check_replica_wait(members, epoch)
    servers.do("kill", "postgresql")
    servers.do("promote")
    leader(*members).commit(xid)
    check("every node runs", all(node.runs() for node in members))


sql("CREATE ROLE plain LOGIN", "GRANT CREATE ON DATABASE postgres TO plain")
run(
    a_rotated_password_needs_no_restart,
    an_unknown_error_is_waited_out,
    a_failing_store_shows_in_the_metrics,
    a_pooler_must_keep_sessions,
    clock_skew_shortens_no_delay,
    lost_batches_are_remembered_by_the_store,
    an_accepted_loss_stops_no_later_takeover,
    a_missing_replica_is_waited_for,
    words=sys.argv[5:],
)
