#!/usr/bin/env python3
"""docs/operate/runbook.md is true: its commands print what it shows.

usage: runbook_docs.py SOURCE_DIR TREATYD TREATY

Starts a treatyd and a service whose responses can be chosen. Then it goes
through the page in one shell: a comment "<!-- set up: NAME -->" runs SETUPS[NAME],
and every line after "$ " in a console block is run and its output compared.
Numbers and times differ from run to run and are masked first, except for the
HTTP statuses of services. On the page, a line "…" stands for any lines, and
" …" for the rest of a line. After each repair the transaction must complete.
"""
import os
import re
import signal
import subprocess
import sys
import tempfile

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
        self.send_header("TX-Receipt", "participant")
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)
    do_GET = do_POST
    def log_message(self, *_):
        pass
ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
'''

# What SETUPS may call.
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
	: >servers	# the background job may open it after the first grep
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
balance_is() {	# SUM: of u7's wallet
	now=$(sqlite3 -cmd '.timeout 9000' user.db "SELECT balance FROM wallet WHERE user_id = 'u7'")
	[ "$now" = "$1" ] || echo "the balance is $now, not $1"
}
until_is() {	# JQ-EXPRESSION of the transaction
	for _ in $(seq 2000); do
		api "transactions/$xid" | jq -e "$1" >/dev/null 2>&1 && return
		sleep 0.05
	done
	echo "never: $1"; api "transactions/$xid"
}
'''


STEPS = """[
    {"name": "take", "action": "http://127.0.0.1:8081/stock/take",
     "compensation": "http://127.0.0.1:8081/stock/back"},
    {"name": "pay", "action": "http://127.0.0.1:8081/wallet/try",
     "compensation": "http://127.0.0.1:8081/wallet/cancel"}]"""
MAIL = '[{"to": "http://127.0.0.1:8081/mail", "data": {"text": "thank you"}}]'
RETRYING = """until_is '.branches[0].attempts >= 1 and .status == "CommitRetrying"'"""

# The faults of the page, and the repairs outside Treaty. They print nothing.
SETUPS = {
    "undecided": """
        begin checkout /wallet
        until_is '.branches | length == 1'""",
    "failing": """
        say /wallet/confirm 500 '{"error": "down", "message": "the database is in recovery"}'
        decide commit
        """ + RETRYING,
    "wallet confirms": "say /wallet/confirm 200",
    "no agent": """
        message '{"name": "points", "submit": true,
            "deliveries": [{"to": "msg:points", "data": {"sum": 40}}]}'
        until_is '.status_code != 1'""",
    "retry limit": """
        reload "attempts_max = 3" "retry_first = 10ms" "retry_max = 20ms"
        say /shelf/confirm 503 '{"error": "down", "message": "no connection"}'
        begin checkout /shelf
        decide commit
        until_is '.hung and .branches[0].attempts == 3'
        reload""",
    "shelf confirms": "say /shelf/confirm 200",
    "refused": """
        say /wallet/cancel 409 '{"error": "closed", "message": "the account is closed"}'
        begin checkout /wallet
        decide rollback
        until_is .hung""",
    "wallet cancels": "say /wallet/cancel 200",
    "not allowed": """
        begin checkout /wallet
        reload "http_targets = https://pay.example.com/"
        decide commit
        """ + RETRYING,
    "allowed": "reload",
    "paused": """
        say /wallet/confirm 503 '{"error": "moving"}'
        begin checkout /wallet
        decide commit
        """ + RETRYING + """
        treaty tx stop "$xid" --reason "wallet migration until 6:00" >/dev/null""",
    "participant gone": """
        say /wallet/cancel 409 '{"error": "gone"}'
        begin checkout /wallet
        decide rollback
        until_is .hung
        say /wallet/cancel 200""",
    "dirty": """
        dsn=sqlite:$PWD/%s.db
        checkout
        buy dirty at
        dirty dirty""",
    "dirty again": """
        balance_is 10000
        buy again at
        dirty again""",
    "lock held": """
        balance_is 137
        buy first at""",
    "heuristic": """
        refuse first
        postgres
        checkout
        buy ended xa
        gid=$(psql -qXAt "${dsn%%%s}user" -c "SELECT gid FROM pg_prepared_xacts WHERE database = 'user'")
        psql -qX "${dsn%%%s}user" -c "ROLLBACK PREPARED '$gid'"
        agree ended
        until_is .hung
        branch=$(api "transactions/$xid" | jq -r '.branches[] | select(.last_error != null) | .id')""",
    "in doubt": """
        say /orders/check 500 '{"error": "down"}'
        message '{"name": "order paid", "check": "http://127.0.0.1:8081/orders/check",
            "timeout_ms": 100, "submit": false, "deliveries": """ + MAIL + """}'
        until_is '.last_error != null'""",
    "check-back works": "say /orders/check 200",
    "dead letter": """
        say /mail 409 '{"error": "unknown", "message": "no such address"}'
        message '{"name": "order paid", "submit": true, "deliveries": """ + MAIL + """}'
        until_is .hung""",
    "mail works": "say /mail 200",
    "step fails": """
        reload "attempts_max = 3" "saga_attempts = 1" "retry_first = 10ms" "retry_max = 20ms"
        say /wallet/try 503 '{"error": "down", "message": "the bank is offline"}'
        saga '{"definition": {"name": "buy", "recovery": "forward", "steps": """ + STEPS + """}}'
        until_is .hung
        reload""",
    "compensation fails": """
        say /stock/back 409 '{"error": "sealed", "message": "the pallet is sealed"}'
        say /wallet/try 409 '{"error": "short", "message": "not enough money"}'
        saga '{"definition": {"name": "buy", "steps": """ + STEPS + """}}'
        until_is '.status == "RollbackRetrying" and .last_error != null'""",
    "compensation works": "say /stock/back 200",
    "store replaced": """
        begin checkout /wallet
        kill $pid; wait $pid
        rm -rf data
        start""",
}

# After these the transaction is soon at its end.
ENDS = re.compile(r"treaty \w+ (retry|replay|forward|compensate|resolve|resume|"
                  "give-up) ")


def steps():
    """[(set-up, command, what it prints)]"""
    with open(PAGE, encoding="utf-8") as f:
        text = f.read()
    found, hidden, unused = [], "", set(SETUPS)
    for name, block in re.findall(r"<!-- set up: (.*?) -->|```console\n(.*?)```",
                                  text, flags=re.S):
        if name:
            hidden += SETUPS[name] + "\n"
            unused.discard(name)
        for command, said in doc_page.commands([block]) if block else []:
            found.append((hidden, command, said))
            hidden = ""
    if unused:
        sys.exit("docs/operate/runbook.md does not show: %s" % sorted(unused))
    return found


def same(text):
    """Without what differs from run to run."""
    text = re.sub(r"\d{4}-\d\d-\d\dT[0-9:.]+Z", "T", text)
    text = re.sub(r"(?<!answered )(?<!refused it \()\b(\d+(ms|s|m|h|d)?)+\b",
                  "N", text)
    return "".join(" ".join(line.split()) + "\n"
                   for line in text.strip().split("\n"))


def is_excerpt(said, really):
    pattern = "".join(
        r"(?:.*\n)*" if line == "…" else
        re.escape(line[:-1]) + r".*\n" if line.endswith(" …") else
        re.escape(line) + r"\n" for line in same(said).splitlines())
    return re.fullmatch(pattern, same(really))


def script(found):
    """Each command's output stands between <<< and >>>."""
    out = TROUBLE + "start\n"
    for hidden, command, _ in found:
        command = re.sub(r"tc:7090:\d+ (\d+)", "$xid $branch", command)
        command = re.sub(r"tc:7090:\d+", "$xid", command)
        out += "%s\necho '<<<'\n{ %s\n} 2>&1\necho '>>>'\n" % (hidden, command)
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
                 "services": os.path.join(os.path.dirname(treatyd), "..",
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
    parts = re.split(r"<<<\n(.*?)>>>\n", out, flags=re.S)
    return "".join(parts[::2]), parts[1::2]


def compare(found, parts):
    wrong = 0
    for (_, command, said), really in zip(found, parts):
        if not is_excerpt(said, really):
            wrong += 1
            print("$ %s\ndocs/operate/runbook.md says:\n%s\nbut it is:\n%s\n" %
                  (command, said, really))
    return wrong


def main():
    found = steps()
    if len(found) < 20:
        sys.exit("docs/operate/runbook.md has only %d commands" % len(found))
    with tempfile.TemporaryDirectory(prefix="r") as folder:
        os.chmod(folder, 0o711)  # PostgreSQL's user must get through
        noise, parts = run(found, folder)
    wrong = compare(found, parts)
    if noise.strip() or len(parts) != len(found):
        sys.exit("%d commands, %d were run; between them:\n%s" %
                 (len(found), len(parts), noise))
    return 1 if wrong else 0


sys.exit(main())
