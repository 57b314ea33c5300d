#!/usr/bin/env python3
"""A cluster on MariaDB never writes to a replica, waits out errors, and says why.

usage: cluster_my.py SOURCE_DIR TREATYD TREATY [CASE…]

With SERVERS_MARIADB=mysql it runs on MySQL instead.
"""

import os
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from fixture import check, until
from cluster_world import Node, Servers, check_replica_wait, cluster, folder, leader, output, run, write_secret

MYSQL = os.environ.get("SERVERS_MARIADB") == "mysql"
SOURCE, REPLICA = ("source", "replica") if MYSQL else ("master", "slave")
PASSWORD = "--store-password-file=" + write_secret(folder + "/password", "plain")


def start_server(number):
    servers = Servers(f"db{number}")
    os.mkdir(servers.folder + "/mariadb")
    with open(servers.folder + "/mariadb/more.cnf", "w", encoding="ascii") as file:
        file.write(f"[mysqld]\nserver_id={number}\nlog_bin=bin\nsync_binlog=1\n")
        if MYSQL:
            file.write("plugin_load_add=semisync_source.so;semisync_replica.so\n")
        file.write(f"rpl_semi_sync_{SOURCE}_wait_point=AFTER_SYNC\nrpl_semi_sync_{SOURCE}_timeout=4294967295\n")
    return servers, servers.start("mariadb")


def client(port, text):
    return [
        "env",
        "MYSQL_PWD=treaty",
        "mariadb",
        "--no-defaults",
        "-N",
        "-h127.0.0.1",
        f"-P{port}",
        "-utreaty",
        "-e",
        text,
    ]


def sql(port, text):
    return output(*client(port, text))


def store(database, *ports):
    return "mysql://plain@" + ",".join(f"127.0.0.1:{p}" for p in ports) + "/" + database


def create(database):
    """With the privileges that the manual grants."""
    sql(primary, f"CREATE DATABASE {database}; GRANT ALL ON {database}.* TO plain")


def follow(port, other):
    file, position = sql(other, "SHOW BINARY LOG STATUS" if MYSQL else "SHOW MASTER STATUS").split()[:2]
    options = (
        f"#_host='127.0.0.1', #_port={other}, #_user='treaty', #_password='treaty', "
        f"#_log_file='{file}', #_log_pos={position}"
    )
    sql(
        port,
        f"SET GLOBAL rpl_semi_sync_{REPLICA}_enabled = ON;"
        + ("CHANGE REPLICATION SOURCE TO source_ssl=1, " if MYSQL else "CHANGE MASTER TO ")
        + options.replace("#", SOURCE)
        + "; START REPLICA",
    )


def shows_replication(node, kind):
    until("the replication is " + kind, lambda: f"replication: {kind}" in node.cli("group"))


def a_limit_of_the_user_is_waited_out():
    create("limited")
    node = leader(Node("a", store("limited", primary), PASSWORD))
    xid = node.begin()
    sql(primary, "ALTER USER plain WITH MAX_UPDATES_PER_HOUR 1")
    for session in sql(primary, "SELECT id FROM information_schema.processlist WHERE user = 'plain'").split():
        # It may have ended by itself.
        subprocess.run(client(primary, "KILL " + session), capture_output=True, check=False)
    until(
        "the leader logs the reason",
        lambda: any("cannot write a batch" in line and "max_updates" in line for line in node.log_text().splitlines()),
    )
    sql(primary, "ALTER USER plain WITH MAX_UPDATES_PER_HOUR 0")
    node.commit(xid)


def a_replica_is_never_written_to():
    create("orders")
    until("the replica has the grant", lambda: "orders" in sql(replica, "SELECT db FROM mysql.db"))
    node = Node("a", store("orders", replica), PASSWORD)
    node.says("it replicates from another server")
    check("nothing was written", sql(replica, "SHOW TABLES FROM orders") == "")
    node.kill()
    node = leader(Node("a", store("orders", replica, primary), PASSWORD))
    node.kill()
    check("the primary was found", "treaty_group" in sql(primary, "SHOW TABLES FROM orders"))
    create("own")
    until("the replica has the grant", lambda: "own" in sql(replica, "SELECT db FROM mysql.db"))
    leader(Node("a", store("own", replica) + "?allow_replica=1", PASSWORD))


def a_privileged_user_sees_every_replication_thread():
    create("seen")
    sql(primary, f"GRANT {'REPLICATION CLIENT' if MYSQL else 'REPLICA MONITOR'} ON *.* TO plain")
    until(
        "the replica has the grant",
        lambda: sql(replica, "SHOW GRANTS FOR plain") == sql(primary, "SHOW GRANTS FOR plain"),
    )
    sql(replica, f"STOP REPLICA; SET GLOBAL rpl_semi_sync_{REPLICA}_enabled = OFF;START REPLICA IO_THREAD")
    node = Node("a", store("seen", replica), PASSWORD)
    node.says("it replicates from another server")
    sql(replica, "STOP REPLICA")
    leader(node).says("its replication is configured but stopped")
    sql(primary, f"REVOKE {'REPLICATION CLIENT' if MYSQL else 'REPLICA MONITOR'} ON *.* FROM plain")
    sql(replica, f"SET GLOBAL rpl_semi_sync_{REPLICA}_enabled = ON; START REPLICA")


def a_missing_replica_is_waited_for():
    create("away")
    sql(primary, f"SET GLOBAL rpl_semi_sync_{SOURCE}_enabled = ON")
    members = cluster("ab", store("away", primary, replica), PASSWORD)
    shows_replication(members[0], "synchronous")
    xid = leader(*members).begin()
    sql(replica, "STOP REPLICA IO_THREAD")
    check_replica_wait(members, lambda: sql(primary, "SELECT epoch FROM away.treaty_group"))
    shows_replication(members[0], "none")
    dead = next(node for node in members if node.name == sql(primary, "SELECT leader FROM away.treaty_group"))
    dead.kill()
    members.remove(dead)
    sql(replica, "START REPLICA IO_THREAD")
    leader(*members).commit(xid)


def commits_of_an_application_prevent_no_failover():
    """It shares the database and the user. At any time one of its commits awaits the replica."""

    def commit_on(number):
        with subprocess.Popen(
            ["mariadb", "--no-defaults", "-h127.0.0.1", f"-P{primary}", "-uplain", "-pplain", "shared"],
            stdin=subprocess.PIPE,
            bufsize=0,
        ) as session:
            while not over.is_set():
                session.stdin.write(b"BEGIN; REPLACE INTO stock VALUES(%d, UUID()); COMMIT;\n" % number)
            session.kill()

    create("shared")
    sql(
        primary,
        f"SET GLOBAL rpl_semi_sync_{SOURCE}_enabled = ON;CREATE TABLE shared.stock(id INT PRIMARY KEY, state TEXT)",
    )
    members = cluster("ab", store("shared", primary), PASSWORD)
    over = threading.Event()
    with ThreadPoolExecutor(8) as sessions:
        done = [sessions.submit(commit_on, number) for number in range(8)]
        try:
            until("it commits", lambda: sql(primary, "SELECT COUNT(*) FROM shared.stock") == "8")
            frozen = leader(*members)
            members.remove(frozen)
            frozen.process.send_signal(signal.SIGSTOP)
            until("the standby takes over", members[0].leads, 30)
        finally:
            over.set()
    for session in done:
        session.result()


def a_switchover_and_a_failover_are_followed():
    """The old primary keeps its sessions, and stays writable."""

    def batch(port):
        return int(sql(port, "SELECT turn FROM switched.treaty_group"))

    create("switched")
    node = leader(Node("a", store("switched", primary, replica), PASSWORD))
    xid = node.begin()
    sql(primary, f"SET GLOBAL rpl_semi_sync_{SOURCE}_enabled = OFF")
    follow(primary, replica)
    until(
        "the leader finds only replicas",
        lambda: any(
            "cannot write a batch" in line and line.count("it replicates from") == 2
            for line in node.log_text().splitlines()
        ),
    )
    last = batch(primary)
    until(
        "the replica has caught up",
        lambda: "treaty_group" in sql(replica, "SHOW TABLES FROM switched") and batch(replica) == last,
    )
    sql(replica, "STOP REPLICA; RESET REPLICA ALL")
    node.commit(xid)
    check("the promoted server has the writes", batch(replica) > last)
    node.says("the group's store answers again")

    # And back. The paused replica looks promoted, and comes first in the URL.
    sql(replica, f"SET GLOBAL rpl_semi_sync_{SOURCE}_enabled = ON")
    xid = node.begin()
    sql(primary, "STOP REPLICA")
    paused, start = batch(primary), len(node.log_text())
    node.says("commits wait for a synchronous replica")
    until("the writer has reconnected", lambda: "Lock wait timeout" in node.log_text()[start:])
    check("the paused replica has no writes", batch(primary) == paused)
    sql(primary, "START REPLICA SQL_THREAD")
    until("it has applied its relay log", lambda: batch(primary) >= batch(replica))
    second_server.do("kill")
    sql(primary, "STOP REPLICA; RESET REPLICA ALL")
    node.commit(xid)


with ThreadPoolExecutor() as pool:
    (_, primary), (second_server, replica) = pool.map(start_server, (1, 2))
follow(replica, primary)
sql(primary, "CREATE USER plain IDENTIFIED BY 'plain'")
run(
    a_limit_of_the_user_is_waited_out,
    a_replica_is_never_written_to,
    a_privileged_user_sees_every_replication_thread,
    a_missing_replica_is_waited_for,
    commits_of_an_application_prevent_no_failover,
    a_switchover_and_a_failover_are_followed,
    words=sys.argv[4:],
)
