#!/usr/bin/env python3
"""docs/operate/runbook.md is true: its commands print what it shows.

usage: runbook_docs.py SOURCE_DIR TREATYD TREATY [--write]

Starts a treatyd and a service whose answers can be chosen, makes the trouble
that the page's comments "<!-- trouble ... -->" ask for, runs every line behind
"$ " of its console blocks in one shell, and compares what comes out. Numbers
and times differ from run to run and are made the same first, all but the
statuses that services answer with. --write puts what comes out into the page
instead.
"""
import itertools
import os
import re
import signal
import subprocess
import sys
import tempfile

write = "--write" in sys.argv
source, treatyd, treaty = map(os.path.abspath, sys.argv[1:4])
sys.dont_write_bytecode = True
import doc_page  # noqa: E402
from free_port import free_port  # noqa: E402

PAGE = os.path.join(source, "docs/operate/runbook.md")
HTTP, SHOP = "7091", "8081"
CHECKOUT = ["8082", "8083", "8084"]  # order, user, goods of samples/checkout

SERVICE = r'''
import json, sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
answers = {}
class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.path.partition("?")[0]
        if path == "/say":
            said = json.loads(body)
            answers[said["path"]] = said["status"], said["body"]
        status, answer = answers.get(path, (200, {}))
        text = json.dumps(answer).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)
    do_GET = do_POST
    def log_message(self, *_):
        pass
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
'''

# What the comments of the page may call.
TROUBLE = r'''
export TREATY_DATA_DIR=$PWD/data NO_COLOR=1
api() {
	curl -sS -H 'Content-Type: application/json' \
		-H "Authorization: Bearer $(cat data/token)" "http://127.0.0.1:7091/api/v1/$@"
}
say() {		# PATH STATUS [BODY]: what the service answers from now on
	curl -sS http://127.0.0.1:8081/say -d \
		"{\"path\": \"$1\", \"status\": $2, \"body\": ${3:-null}}" >/dev/null
}
start() {
	"$treatyd" --config treaty.conf --log-level info 2>treatyd.log &
	pid=$!
	up
}
up() {
	for _ in $(seq 4000); do treaty ping >/dev/null 2>&1 && return; sleep 0.02; done
	echo "treatyd is not up"; cat treatyd.log
}
reload() {	# LINE...: with these settings instead of the first ones
	cp first.conf treaty.conf
	for line in "$@"; do
		sed -i "/^${line%% =*} =/d" treaty.conf
		echo "$line" >>treaty.conf
	done
	"$treatyd" --config treaty.conf --check-config >/dev/null
	before=$(reloads)
	kill -HUP "$pid"
	for _ in $(seq 4000); do [ "$(reloads)" -gt "$before" ] && return; sleep 0.02; done
	echo "treatyd does not reload"; cat treatyd.log
}
reloads() { grep -c 'msg="*configuration' treatyd.log; }
begin() {	# NAME PATH: a transaction with one TCC participant
	xid=$(api transactions -d "{\"name\": \"$1\"}" | jq -r .xid)
	branch=$(api "transactions/$xid/branches" -d "{\"mode\": \"TCC\",
		\"confirm\": \"http://127.0.0.1:8081$2/confirm\",
		\"cancel\": \"http://127.0.0.1:8081$2/cancel\"}" | jq -r .branch)
}
decide() { api "transactions/$xid/$1" -d '{}' >/dev/null; }
message() {	# JSON
	xid=$(api messages -d "$1" | jq -r .xid)
	branch=$(api "messages/$xid" | jq -r '.branches[0].branch // .branches[0].id')
}
saga() { xid=$(api sagas -d "$1" | jq -r .xid); }
checkout() {	# DSN with %s for the service's name: the shop of samples/checkout,
		# in which u7 has 10000 and a book costs 20
	kill $shop 2>/dev/null
	agents=$(sed -n 's/^agents[ =]//p' data/address)
	serve user --port 8083
	serve goods --port 8084
	serve order --port 8082 --user http://127.0.0.1:8083 --goods http://127.0.0.1:8084
	for at in 127.0.0.1:8083 127.0.0.1:8084 127.0.0.1:8082; do
		for _ in $(seq 4000); do curl -s "$at/audit" >/dev/null && break; sleep 0.02; done
	done
	ask 8083/wallet '{"user": "u7", "balance": 10000}'
	ask 8084/stock '{"item": "book", "quantity": 9, "price": 20}'
}
serve() {
	"$services-$1" --db "$(printf "$dsn" "$1")" --treaty "$agents" "${@:2}" >>shop.log 2>&1 &
	shop="$shop $!"
}
postgres() {	# a server with a database for each service
	"$source/scripts/servers" run "$PWD/db" $$ postgresql >servers 2>&1 &
	for _ in $(seq 4000); do grep -q ready servers && break; sleep 0.05; done
	dsn=$(sed -n 's/^postgresql //p' servers)
	for name in user goods order; do
		psql -qX "$dsn" -c "CREATE DATABASE \"$name\""
	done
	dsn=${dsn%/*}/%s
}
ask() { curl -sS "http://127.0.0.1:$1" -d "$2" >/dev/null; }
buy() {		# TOKEN MODE: somebody with three books in hand, who has not decided yet
	ask 8082/checkout "{\"token\": \"$1\", \"mode\": \"$2\", \"user\": \"u7\",
		\"item\": \"book\", \"quantity\": 3, \"hold_ms\": 60000}" &
	for _ in $(seq 4000); do
		xid=$(curl -sS http://127.0.0.1:8082/holding | jq -r '.holding[0].xid // empty')
		[ -z "$xid" ] || return
		sleep 0.02
	done
	echo "nobody buys"
}
refuse() { ask 8082/release "{\"token\": \"$1\", \"refuse\": 1}"; }
agree() { ask 8082/release "{\"token\": \"$1\"}"; }
dirty() {	# somebody writes the wallet past Treaty; then TOKEN is refused
	sqlite3 -cmd '.timeout 9000' user.db \
		"UPDATE wallet SET balance = 77 WHERE user_id = 'u7'"
	refuse "$1"
	until_is .hung
	branch=$(api "transactions/$xid" | jq -r '.branches[] | select(.detail != null) | .id')
}
until_is() {	# JQ-EXPRESSION of the transaction
	for _ in $(seq 2000); do
		api "transactions/$xid" | jq -e "$1" >/dev/null 2>&1 && return
		sleep 0.05
	done
	echo "never: $1"; api "transactions/$xid"
}
'''


# After these the transaction is soon at its end.
ENDS = re.compile(r"treaty \w+ (retry|replay|forward|compensate|resolve|resume|"
                  "give-up) ")


def steps():
    """[(hidden commands, command, [what it prints])] and the page in pieces."""
    with open(PAGE, encoding="utf-8") as f:
        text = f.read()
    pieces, found, hidden = [], [], ""
    for part in re.split(r"(<!-- trouble\n.*?-->\n|```console\n.*?```)", text,
                         flags=re.S):
        pieces.append(part)
        if part.startswith("<!-- trouble"):
            hidden += part[len("<!-- trouble"):-len("-->\n")]
        elif part.startswith("```console"):
            for command, said in doc_page.commands([part[11:-3]]):
                found.append((hidden, command, said, len(pieces) - 1))
                hidden = ""
    return pieces, found


def same(text):
    """Without what differs from run to run."""
    text = re.sub(r"\d{4}-\d\d-\d\dT[0-9:.]+Z", "T", text)
    text = re.sub(r"(?<!answered )(?<!refused it \()\b(\d+(ms|s|m|h|d)?)+\b",
                  "N", text)
    lines = [" ".join(line.split()) for line in text.strip().split("\n")]
    # Branches are told at the same time, so any may answer first.
    parts = itertools.groupby(lines, lambda line: line.startswith("T branch"))
    return "\n".join(line for answers, some in parts
                     for line in (sorted(some) if answers else some))


def script(found):
    out = TROUBLE + "start\n"
    for i, (hidden, command, _, _) in enumerate(found):
        command = re.sub(r"tc:7090:\d+ (\d+)", "$xid $branch", command)
        command = re.sub(r"tc:7090:\d+", "$xid", command)
        out += "%s\necho \"<<<%d $xid $branch>>>\"\n{ %s\n} 2>&1\n" % (
            hidden, i, command)
        if ENDS.search(command) and "--dry-run" not in command:
            out += "until_is .finished\n"
    return out + "kill $(jobs -p); wait\n"


def run(found, folder):
    ports = {port: str(free_port()) for port in (HTTP, SHOP, *CHECKOUT)}
    text = script(found)
    conf = ("data_dir = data\ncoordinator = tc:7090\n"
            "agents_listen = tcp://127.0.0.1:0\n"
            "http_listen = 127.0.0.1:7091\nretry_first = 10min\n"
            "retry_max = 10min\n"
            "http_targets = http://127.0.0.1:8081/\n")
    for ours, theirs in ports.items():
        text = text.replace("127.0.0.1:" + ours, "127.0.0.1:" + theirs)
        text = text.replace("--port " + ours, "--port " + theirs)
        text = text.replace("ask " + ours, "ask " + theirs)
        conf = conf.replace("127.0.0.1:" + ours, "127.0.0.1:" + theirs)
    for name in ("first.conf", "treaty.conf"):
        with open(os.path.join(folder, name), "w", encoding="ascii") as f:
            f.write(conf)
    service = subprocess.Popen([sys.executable, "-c", SERVICE, ports[SHOP]])
    try:
        doc_page.wait_for(ports[SHOP])
        cli = os.path.dirname(treaty)
        shell = subprocess.Popen(
            ["bash", "-c", text], cwd=folder, text=True, start_new_session=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={"PATH": cli + ":" + os.environ["PATH"], "treatyd": treatyd,
                 "source": source,
                 "services": os.path.join(os.path.dirname(treatyd), "../..",
                                          "samples/checkout/checkout")})
        try:
            out = shell.communicate(timeout=500)[0]
        except subprocess.TimeoutExpired:
            os.killpg(shell.pid, signal.SIGTERM)
            sys.exit("it takes too long:\n" + shell.communicate()[0][-3000:])
    finally:
        service.terminate()
        service.wait(90)
    for ours, theirs in ports.items():
        out = out.replace("127.0.0.1:" + theirs, "127.0.0.1:" + ours)
    out = out.replace(folder, "/srv/databases")  # as long, for columns
    before, *parts = re.split(r"<<<\d+ (\S*) (\S*)>>>\n", out)
    return before, list(zip(parts[::3], parts[1::3], parts[2::3]))


def compare(found, parts):
    wrong = 0
    for (_, command, said, _), (_, _, really) in zip(found, parts):
        if same(said) != same(really):
            wrong += 1
            print("$ %s\ndocs/runbook.md says:\n%s\nbut it is:\n%s\n" %
                  (command, same(said), same(really)))
    return wrong


def put(pieces, found, parts):
    blocks = {}
    for (_, command, _, piece), (xid, branch, really) in zip(found, parts):
        command = re.sub(r"tc:7090:\d+ \d+", xid + " " + branch, command)
        command = re.sub(r"tc:7090:\d+", xid, command)
        lines = "$ " + command.replace("\n", "\n> ") + "\n" + really.rstrip()
        blocks[piece] = blocks.get(piece, "") + lines.rstrip() + "\n"
    for piece, text in blocks.items():
        pieces[piece] = "```console\n" + re.sub(
            r"[ \t]+$", "", text, flags=re.M) + "```"
    with open(PAGE, "w", encoding="utf-8") as f:
        f.write("".join(pieces))


def main():
    pieces, found = steps()
    if len(found) < 20:
        sys.exit("docs/operate/runbook.md has only %d commands" % len(found))
    with tempfile.TemporaryDirectory(prefix="r") as folder:
        os.chmod(folder, 0o711)  # PostgreSQL's user must get through
        before, parts = run(found, folder)
    if before.strip() or len(parts) != len(found):
        sys.exit("%d commands, %d were run:\n%s" %
                 (len(found), len(parts), before))
    if write:
        return put(pieces, found, parts)
    return 1 if compare(found, parts) else 0


sys.exit(main())
