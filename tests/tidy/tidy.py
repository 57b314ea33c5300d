#!/usr/bin/env python3
"""The house style as a test: tidy.py SOURCE BUILD CC.

Formatting, the include arrow, the AT engine's stages, purity of the pure folders,
banned functions, function length, headers that stand alone, file names,
the list of old files.
Prints each breach as file:line: what, and exits 1 if there is one.
"""
import os
import re
import subprocess
import sys
from concurrent import futures

# Who may include from where. The longest key, a folder or a file, wins.
# FOLDER/* stands for the headers in that folder itself, without its subfolders.
# "base" leaves out the parts of base/ that have a key: they link further libraries.
CORE = ["tc/core/*", "tc/core/parts", "tc/core/scan", "tc/core/listed", "base"]
CORE_API = ["tc/core/inspect/core_causes.h",
            "tc/core/core.h", "tc/core/core_request.h", "tc/core/core_view.h",
            "tc/core/config.h", "tc/core/parts"]
STORE_TOP = ["tc/store/*", *CORE_API, "base"]
DRIVER = ["rm-agent/db/*", "undo", "base"]
CHECKOUT = ["samples/checkout/common", "treaty"]
PROXY_PURE = ["proxy/xid", "rm-agent/at/text/glance.h", "sqlparse", "base"]
PROXY = ["proxy/*", "base/sidecar", "base/net", "rm-agent", "treaty", "undo", *PROXY_PURE]
ARROW = {
    "base": ["base"],
    "base/wire": ["base/wire", "base"],
    "sqlparse": ["sqlparse", "base"],
    "undo": ["undo", "base"],
    "undo/repair/preview.c": ["undo", "base/wire/capture.h", "base"],
    "rm-agent/session": ["rm-agent/session", "base/wire", "base"],
    "base/myclient": ["base/myclient", "base"],
    "base/net": ["base/net", "base"],
    "rm-agent": ["rm-agent", "treaty", "base/myclient", "base/net", "sqlparse", "undo", "base/wire", "base"],
    # a driver sees the interface, and no other driver
    **{f"rm-agent/db/{d}": [f"rm-agent/db/{d}", *DRIVER]
       for d in ("pg", "lite")},
    "rm-agent/db/my": ["rm-agent/db/my", "base/myclient", *DRIVER],
    "rm-agent/db": ["rm-agent/db", "sqlparse", "undo", "base"],
    "rm-agent/include": ["treaty"],
    "tc/saga": ["tc/saga", "base"],
    "tc/auth": ["tc/auth", "base"],
    # sagas -> core -> parts; the core calls sagas through the tables of kind.h
    "tc/core": CORE,
    "tc/core/sagas": ["tc/core/sagas", "tc/saga", *CORE],
    "tc/core/wiring.c": ["tc/core/sagas", *CORE],
    "tc/core/inspect": ["tc/core/inspect", "tc/core/deadlock/deadlock.h", *CORE],
    "tc/core/deadlock": ["tc/core/deadlock", "base/wire", *CORE],
    "tc/core/operate": CORE,
    "tc/core/listed": ["base/wire/listed_tables.h", *CORE],
    **{f"tc/core/{name}": ["base/wire", *CORE] for name in ("queue.c", "database_waits.c", "database_waits.h")},
    "tc/core/parts/prepared.c": ["base/wire/xa_gid.h", "tc/core/parts", "base"],
    "tc/core/dispatch.c": ["base/wire/orphan.h", *CORE],
    # tables that know no struct core, only what the contract is made of
    "tc/core/parts/lock_marks.h": ["base/wire/marks.h", "tc/core/parts", "base"],
    "tc/core/parts": ["tc/core/parts", "tc/core/core.h", "tc/saga", "base"],
    # a back end sees the store's top level, which sees no back end
    "tc/store": STORE_TOP,
    "tc/store/journal": ["tc/store/journal", *STORE_TOP],
    "tc/store/sqlite": ["tc/store/sqlite", "tc/store/journal", *STORE_TOP],
    "tc/store/remote": ["tc/store/remote/*", *STORE_TOP],
    "tc/store/remote/pg": ["tc/store/remote/pg", "tc/store/remote/*", *STORE_TOP],
    "tc/store/remote/my": ["tc/store/remote/my", "tc/store/remote/*", "base/myclient",
                           *STORE_TOP],
    # the HTTP door shows what the store's archive keeps, and previews resolutions
    "tc/door": ["tc/door", "tc/store/store.h", "undo/repair/preview.h", *CORE_API,
                "tc/console/console.h", "tc/auth", "base/net", "base/wire", "base"],
    "tc/console": ["tc/console", "base"],
    "tc/host": ["tc/host", "base/net", "tc/door", "tc/store", "tc/auth", *CORE_API, "base/wire/orphan.h", "base"],
    # `treaty store` reads the file of a coordinator that does not run, and
    # asks the core and the book whether its rows fit, or copies it; `treaty bench` is a
    # program with agents, speaks as they do and signs with their keys; `treaty tx show`
    # reads undo records, and `treaty tx resolve` undoes them; `treaty at check` prints the agent's report,
    # and `treaty at install` has the SQL of capture/
    "tc/cli": ["tc/cli", "tc/store/sqlite/store_reader.h", "tc/store/sqlite/store_sqlite.h",
               "tc/store/remote/store_remote.h", "tc/store/remote/store_group.h", "tc/store/copy.h",
               "tc/store/sqlite/sqlite_snapshot.h",
               "tc/core/core.h", "tc/core/parts/record.h", "tc/auth/book.h",
               "base/net", "base/wire", "rm-agent/key.h", "rm-agent/session/proof.h",
               "rm-agent/db/db.h", "rm-agent/at/check/check.h", "undo",
               "rm-agent/db/wait_source.h",
               "rm-agent/db/catalog.h", "rm-agent/at/resource/undoing.h", "rm-agent/identity/lineage.h",
               "rm-agent/at/capture/agent/state.h", "rm-agent/at/capture/agent/steps.h", "capture",
               "rm-agent/at/capture/agent/drains.h", "rm-agent/at/capture/agent/vacuum.h",
               "tc/door/seata/decompress.h", "base"],
    # the proxy is a driver and a shape for the agent's AT engine; a protocol sees
    # the host and not the other protocol
    "proxy": PROXY,
    "proxy/xid": PROXY_PURE,
    "proxy/run": ["proxy/run", *PROXY],
    **{f: ["proxy/dev", "proxy/run", *PROXY] for f in ("proxy/dev", "proxy/main.c")},
    **{f"proxy/{p}": [f"proxy/{p}", *PROXY] for p in ("pg", "my")},
    **{f"proxy/{p}/wire": [f"proxy/{p}/wire", *PROXY_PURE] for p in ("pg", "my")},
    # it runs inside PostgreSQL, and links nothing of ours
    "capture/native": ["capture/native"],
    "samples": ["samples", "treaty"],
    # the checkout's services share only common/
    **{f"samples/checkout/{s}": [f"samples/checkout/{s}", *CHECKOUT]
       for s in ("common", "order", "user", "goods", "events", "flash_sale")},
    "brokers/redis": ["brokers/redis", "base"],
    # an agent like any other: it has the public headers
    "base/sidecar": ["base/sidecar", "base/net", "base"],
    "brokers/kafka": ["base"],
    "brokers/relay": ["brokers/relay", "brokers/kafka", "base/sidecar", "base/net", "brokers/redis",
                      "treaty", "base"],
    # likewise; what it has in common with the relay is how Kafka's library is set up
    "brokers/consume": ["brokers/consume", "brokers/redis", "treaty", "brokers/kafka/kafka_conf.h",
                "base"],
}

# The AT engine's folders, lowest first; "" is its top level. Each may include those before
# it. Nothing up to dispatch/ sees a backend, and a backend sees no other.
AT = "rm-agent/at/"
AT_BACKENDS = ["postgres", "mysql", "sqlite"]
AT_STAGES = ["text", "previous", "resource", "capture/agent", "session", "image", "lookup", "read", "cascade",
             "write", "protect", "capture", "dispatch", *AT_BACKENDS, "", "check", "shape", "gate"]
# A resource holds capture's state, and hands it phase two. Its files may include that later stage.
AT_UPWARD = ("resource", "capture/agent")
# All that the proxy sees of the engine. None of them shows a connection's members.
AT_FOR_PROXY = {AT + h + ".h" for h in (
    "check/check", "dispatch/engine", "gate/gate", "previous/previous", "capture/agent/state",
    "capture/agent/vacuum",
    "resource/link", "resource/resource", "session/error", "session/registry", "session/run",
    "shape/mysql_shape", "shape/pq_call", "shape/shape", "text/glance")}
# The members of struct local that only its owner assigns.
AT_LOCAL_OWNER = AT + "session/local.c"
AT_LOCAL_STATE = "state|seal|serial|images|wrote|saved_outside|by_savepoint"

# Headers of the world that a pure folder may not even see.
IMPURE_HEADERS = {
    "unistd.h", "stdio.h", "stdlib.h", "time.h", "pthread.h", "fcntl.h",
    "errno.h", "signal.h", "threads.h", "stdatomic.h",
}
PURE = {  # folder: (library, further symbols that it may want)
    "tc/core": ("tc/core/libtc_core.a", r"saga_\w+|sql_summary_read|xa_gid_\w+|row_name_has_table|"
                                        r"mark_(of|about)_\w+|mark_hash|scan_(key|next)_\w+|"
                                        r"wait_(row|verdict|reason|victim)_\w+|listed_tables_forbid"),
    "tc/saga": ("tc/saga/libtc_saga.a", r"$^"),
    "tc/auth": ("tc/auth/libtc_auth.a",
                r"sodium_\w+|randombytes_buf|crypto_(generichash|auth)\w*"),
    "base/wire": ("base/wire/libtreaty_wire.a",
             r"sodium_(memzero|bin2base64|base642bin)|crypto_auth_hmacsha256_\w+"),
    "sqlparse": ("sqlparse/libtreaty_sqlparse.a", r"$^"),
    "undo": ("undo/libtreaty_undo.a",
             r"cJSON_\w+|ZSTD_\w+|crypto_hash_sha256|"
             r"sodium_(bin2hex|bin2base64|base642bin|base64_\w+)"),
    "rm-agent/session": ("rm-agent/libtreaty_agent.a", 
                         r"msg_(encode|decode|level)|hello_\w+|seata_\w+"),
    **{f"proxy/{p}": ("proxy/libtreaty_proxy.a", r"(tokens|literal|sql|xid|glance)_\w+")
       for p in ("xid", "pg/wire", "my/wire")},
}
PURE_SYMBOLS = (r"mem(cpy|cmp|set|move|chr|mem)|str(len|cmp|ncmp|chr|rchr|nlen|spn|cspn)"
                r"|__stack_chk_fail|_GLOBAL_OFFSET_TABLE_|__mem\w+_chk")

BANNED = {
    r"strcpy|strcat|strncpy|strncat|sprintf|vsprintf|strtok|gets|ctime"
    r"|asctime|gmtime|localtime|atoi|atol|atoll|atof": [],
    r"malloc|calloc|realloc|strdup|strndup|asprintf|free":
        ["base/base.c", "tests/", "samples/"],
    r"rand|srand|random|drand48": [],
    r"time|usleep|sleep": ["tests/"],
    r"getenv": ["tc/host/", "tc/cli/", "tests/", "samples/",
                "rm-agent/handle.c", "rm-agent/key.c", "rm-agent/net/tls_client.c",
                "proxy/database_url.c", "proxy/run/environment.c", "proxy/dev/"],
    r"system|popen": ["tests/"],
}
# What lint.py leaves alone: the files from before there was a lint, and what is
# cut out of them. One path a line, sorted.
OLD = "tests/tidy/old_files.txt"
NAME = re.compile(r"^[a-z0-9_]+\.[ch]$")
LIMIT = 70


def tracked(root):
    out = subprocess.run(["git", "-C", root, "ls-files", "-co",
                          "--exclude-standard"],
                         check=True, capture_output=True, text=True).stdout
    return [f for f in out.split() if os.path.exists(os.path.join(root, f))]


def folder_of(path, table):
    fits = [f for f in table if path == f or path.startswith(f + "/")]
    return max(fits, key=len) if fits else None


def strip(text):
    """The text without comments, strings and characters; lines kept."""
    def blank(m):
        return re.sub(r"[^\n]", " ", m.group(0))
    return re.sub(r'/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|\'(?:\\.|[^\'\\\n])*\'',
                  blank, text, flags=re.S)


def check_includes(path, text):
    allowed = ARROW.get(folder_of(path, ARROW) or "", None)
    pure = folder_of(path, PURE)
    for i, line in enumerate(text.split("\n"), 1):
        m = re.match(r'\s*#\s*include\s*(["<])([^">]+)[">]', line)
        if not m:
            continue
        kind, name = m.groups()
        ours = kind == '"' or name.startswith("treaty/")
        if ours and kind == '"' and "/" not in name:
            yield i, f'include "{name}" by its path from the root'
        elif ours and allowed is not None and not any(
                name == a or (name.startswith(a + "/")
                              and (a != "base" or folder_of(name, ARROW) == "base"))
                or os.path.dirname(name) + "/*" == a for a in allowed):
            yield i, f"{name} is against the arrow"
        if not ours and pure and name in IMPURE_HEADERS:
            yield i, f"<{name}> in a pure folder"


def check_stages(path, text):
    def stage(name):
        return os.path.dirname(name[len(AT):])
    own = stage(path) if path.startswith(AT) else None
    if own is not None and own not in AT_STAGES:
        yield 1, "its folder has no place in AT_STAGES"
        return
    for m in re.finditer(rf'#\s*include\s*"({AT}[^"]+)"', text):
        name, line = m.group(1), text.count("\n", 0, m.start()) + 1
        if (path.startswith("proxy/") or path in AT_FOR_PROXY) and name not in AT_FOR_PROXY:
            yield line, f"{name} is not for the proxy"
        if own is None or stage(name) == own or (own, stage(name)) == AT_UPWARD:
            continue
        if (stage(name) not in AT_STAGES[:AT_STAGES.index(own)]
                or {own, stage(name)} <= set(AT_BACKENDS)):
            yield line, f"{name} is not of an earlier stage"


def check_local_state(path, text):
    if not path.startswith((AT, "proxy/")) or path == AT_LOCAL_OWNER:
        return
    owners = ["local\\.", *(rf"{name}->" for name in
                           set(re.findall(r"struct local \*(?:const )?(\w+)", text)))]
    member = rf"\b(?:{'|'.join(owners)})(?:{AT_LOCAL_STATE})\b"
    for m in re.finditer(rf"{member}\s*(?:[-+|&^]?=(?!=)|\+\+|--)|[.>]local\s*=(?!=)", text):
        yield text.count("\n", 0, m.start()) + 1, f"only {AT_LOCAL_OWNER} assigns this"


def check_banned(path, text):
    for names, where in BANNED.items():
        if any(path == w or (w.endswith("/") and path.startswith(w))
               for w in where):
            continue
        for m in re.finditer(rf"(?<![\w.>])({names})\s*\(", text):
            line = text.count("\n", 0, m.start()) + 1
            yield line, f"{m.group(1)}() is banned here"


def check_length(path, text):
    if path.startswith("tests/"):
        return
    start = None
    for i, line in enumerate(text.split("\n"), 1):
        if line.startswith("{"):
            start = i
        elif line.startswith("}") and start:
            if i - start - 1 > LIMIT:
                yield start, f"function of {i - start - 1} lines; {LIMIT} at most"
            start = None


def check_text(path, text):
    if not NAME.match(os.path.basename(path)):
        yield 1, "file names are lower-case words joined by _"
    if path.endswith(".h") and "#ifndef" not in text:
        yield 1, "header without a guard"
    for i, line in enumerate(text.split("\n"), 1):
        if re.search(r"\b(TODO|FIXME|XXX|HACK)\b", line):
            yield i, "unfinished by its own words"


def check_format(root, files):
    for at in range(0, len(files), 50):
        run = subprocess.run(["clang-format-22", "--dry-run", "-Werror"]
                             + files[at:at + 50], cwd=root,
                             capture_output=True, text=True)
        for m in re.finditer(r"^(\S+?):(\d+):\d+: error: (.*)$", run.stderr,
                             re.M):
            yield m.group(1), int(m.group(2)), m.group(3)
        if run.returncode and not run.stderr:
            yield "clang-format", 0, "failed"


def server_options():
    """What capture's extension needs: the server's headers, which are not ISO C."""
    folder = subprocess.check_output(["pg_config", "--includedir-server"], text=True).strip()
    return ["-std=gnu17", "-Wno-pedantic", "-isystem", folder]


def check_alone(root, cc, headers):
    def compile_one(header):
        return subprocess.run([cc, "-std=c11" if "/include/treaty/" in header else "-std=c23", "-Wall", "-Wextra", "-Wpedantic",
                               "-Werror", "-D_GNU_SOURCE", "-I.",
                               "-Irm-agent/include", "-Ibrokers/consume/include",
                               "-I/usr/include/postgresql",
                               "-I/usr/include/mariadb",
                               "-I/usr/include/cjson",
                               *(server_options() if header.startswith("capture/") else []),
                               "-fsyntax-only", "-x", "c", "-"],
                              # ISO C wants a declaration; a header may be all macros.
                              input=f'#include "{header}"\nextern int alone;\n', text=True,
                              cwd=root, capture_output=True)

    with futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        for header, run in zip(headers, pool.map(compile_one, headers)):
            if run.returncode:
                first = run.stderr.split("\n")[0]
                yield header, 1, f"does not stand alone: {first}"


def check_old(root, text):
    paths = text.splitlines()
    for i, path in enumerate(paths, 1):
        if not os.path.isfile(os.path.join(root, path)):
            yield i, f"'{path}' is no more; write where it went, or nothing"
    if paths != sorted(set(paths)):
        yield 1, f"not sorted; run: LC_ALL=C sort -u -o {OLD} {OLD}"


def symbols(archive, undefined, member=None):
    out = subprocess.run(["nm", "-A", archive], check=True,
                         capture_output=True, text=True).stdout
    for line in out.split("\n"):
        m = re.match(r"^[^:]+:([^:]+):\s*(?:[0-9a-f]+)?\s+(\w) (\S+)$", line)
        if not m or (member and not member(m.group(1))):
            continue
        if undefined == (m.group(2) in "Uw"):
            yield m.group(1), m.group(3)


def check_pure(root, build):
    base = os.path.join(build, "base/libtreaty_base.a")
    ground = {s for m, s in symbols(base, False) if not m.startswith("log.")}
    for folder, (library, further) in PURE.items():
        archive = os.path.join(build, library)
        here = os.path.join(root, folder)
        mine = {f + ".o" for _, _, names in os.walk(here) for f in names
                if f.endswith(".c")}
        if not mine:
            continue
        if not os.path.exists(archive):
            yield folder, 0, f"{library} is not built"
            continue
        own = {s for _, s in symbols(archive, False, lambda m: m in mine)}
        for obj, s in sorted(set(symbols(archive, True, lambda m: m in mine))):
            if s in own or s in ground:
                continue
            if re.fullmatch(PURE_SYMBOLS, s) or re.fullmatch(further, s):
                continue
            yield f"{folder}/{obj[:-2]}", 0, f"not pure: wants {s}"


def main(root, build, cc):
    paths = tracked(root)
    files = [p for p in paths if p.endswith((".c", ".h"))]
    breaches = []
    for path in files:
        with open(os.path.join(root, path), errors="replace") as f:
            raw = f.read()
        bare = strip(raw)
        for check, text in ((check_includes, raw), (check_stages, raw),
                            (check_local_state, bare), (check_banned, bare),
                            (check_length, bare), (check_text, raw)):
            breaches += [(path, i, what) for i, what in check(path, text)]
    with open(os.path.join(root, OLD)) as f:
        breaches += [(OLD, i, what) for i, what in check_old(root, f.read())]
    breaches += check_format(root, files + [p for p in paths if p.endswith(".cc")])
    breaches += check_alone(root, cc, [f for f in files if f.endswith(".h")])
    breaches += check_pure(root, build)
    for path, line, what in sorted(breaches):
        print(f"{path}:{line}: {what}")
    print(f"{len(files)} files, {len(breaches)} breaches")
    return 1 if breaches or not files else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:4]))
