#!/usr/bin/env python3
"""libtreaty and libtreaty-consume keep the ABI of the last release.

usage: abi.py check SOURCE_DIR BUILD_DIR
       abi.py record       rewrites last_release.abi from the last release of tests/releases.py

abidiff compares the debug information of a probe: a library with one variable for
each exported function, named with its library and symbol version, and one for each
public struct, enum and numeric macro. The libraries' own debug information would
not do: it lacks the macros and most enums, and abidiff 2.2 silently skips a function
that has gained a symbol version.

The only changes allowed are new functions in a new symbol version, new types and
enumerators, and members appended to a struct whose first member is `size`.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
BASELINE = HERE / "last_release.abi"
INCLUDES = ("rm-agent/include", "brokers/consume/include")
LIBRARIES = {"libtreaty": "libtreaty", "libtreaty-consume": "consume"}

# Each of these breaks released programs: (header, pattern, replacement, name reported).
BREAKS = [
    ("treaty.h", r"(struct treaty_options {\n.*\n)", r"\1long early;\n", "treaty_options"),
    ("msg.h", r"(struct treaty_msg_delivery {\n)\tsize_t size", r"\1int size", "treaty_msg_delivery"),
    ("at.h", r"(struct treaty_at_stats {[^}]*)", r"\1long late;\n", "treaty_at_stats"),
    ("treaty.h", r"TREATY_E_UNKNOWN = -10", "TREATY_E_UNKNOWN = -99", "TREATY_E_UNKNOWN"),
    ("treaty.h", r"(define TREATY_XID_MAX) +128", r"\1 256", "TREATY_XID_MAX"),
    ("treaty.h", r"(treaty_commit\(struct treaty_tx \*\w+)", r"\1, int more", "treaty_commit"),
    ("consume.h", r"(struct treaty_consume_options {\n.*\n)", r"\1long early;\n", "treaty_consume_options"),
]


def output(*command, **options):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, **options).stdout


def exported(libraries):
    """{variable in the probe: function}"""
    found = {}
    for library in libraries:
        for name, version in re.findall(r" [^A] (\w+)@@(\S+)$", output("nm", "-D", "--defined-only", library), re.M):
            key = f"{library.stem}__{version}__{name}"
            found[re.sub(r"\W", "_", key)] = name
    return found


def probe_source(headers, functions):
    text = "".join(header.read_text() for header in headers)
    lines = [f"#include <treaty/{header.name}>" for header in headers]
    lines += [f"__typeof__({name}) *{variable};" for variable, name in functions.items()]
    lines += [
        f"{kind} {name} *{kind}__{name};"
        for kind, name in re.findall(r"^(struct|union|enum) (treaty_\w+) {", text, re.M)
    ]
    lines += [
        f"enum treaty_{name} {{ value_of_{name} = {name} }} macro__{name};"
        for name in re.findall(r"^#define (TREATY_\w+)\s+[-(0-9]", text, re.M)
        if not name.startswith("TREATY_VERSION")
    ]
    return "\n".join(lines) + "\n"


def describe(source, functions):
    """The ABI of the headers in that source tree, in abidw's format."""
    folders = [source / folder for folder in INCLUDES]
    headers = sorted(header for folder in folders for header in folder.glob("treaty/*.h"))
    with tempfile.TemporaryDirectory() as work:
        Path(work, "probe.c").write_text(probe_source(headers, functions))
        output(
            "cc",
            "-g",
            "-w",
            "-shared",
            "-fPIC",
            "probe.c",
            "-o",
            "probe.so",
            *(f"-I{folder}" for folder in folders),
            *output("pkg-config", "--cflags", "libpq", "libmariadb", "sqlite3").split(),
            cwd=work,
        )
        abi = ElementTree.fromstring(
            output(
                "abidw",
                "--no-corpus-path",
                "--no-comp-dir-path",
                "--no-show-locs",
                "--no-elf-needed",
                "--no-architecture",
                "probe.so",
                cwd=work,
            )
        )
    # The contents of the database libraries' types depend on those libraries' versions.
    for kind, member in (("class-decl", "data-member"), ("enum-decl", "enumerator")):
        for foreign in abi.iter(kind):
            if not foreign.get("name").startswith(("treaty_", "__anonymous")):
                foreign.attrib.pop("size-in-bits", None)
                foreign[:] = [child for child in foreign if child.tag != member]
    return abi


def drop_appended_members(old, new):
    """Cuts each struct that starts with its own size back to the released size."""
    sizes = {
        struct.get("name"): int(struct.get("size-in-bits"))
        for struct in old.iter("class-decl")
        if struct.find("data-member[1]/var-decl[@name='size']") is not None
    }
    for struct in new.iter("class-decl"):
        size = sizes.get(struct.get("name"))
        if size and int(struct.get("size-in-bits", 0)) > size:
            struct.set("size-in-bits", str(size))
            struct[:] = [member for member in struct if int(member.get("layout-offset-in-bits", 0)) < size]


def variables(abi):
    return {symbol.get("name") for symbol in abi.iter("elf-symbol")}


def differences(old, new):
    """What breaks a program built for `old`, as text; empty if nothing does."""
    drop_appended_members(old, new)
    with tempfile.NamedTemporaryFile(suffix=".abi") as file:
        ElementTree.ElementTree(new).write(file.name)
        done = subprocess.run(
            ["abidiff", "--no-default-suppression", "--no-added-syms", BASELINE, file.name],
            check=False,
            stdout=subprocess.PIPE,
            text=True,
        )
    if done.returncode & 3:
        sys.exit(f"abi.py: abidiff failed with status {done.returncode}")
    released = {name.rpartition("__")[0] for name in variables(old) if name.startswith("lib")}
    return (done.stdout if done.returncode else "") + "".join(
        f"{name} is new, but has a released symbol version; see CONTRIBUTING.md\n"
        for name in sorted(variables(new) - variables(old))
        if name.rpartition("__")[0] in released
    )


def check_that_breaks_are_noticed(source, old, functions):
    cases = [(*case, functions) for case in BREAKS]
    first = "libtreaty__TREATY_0_2__"
    without_begin = {key: name for key, name in functions.items() if name != "treaty_begin"}
    cases += [
        ("treaty.h", "^", "", "treaty_begin", without_begin),
        ("treaty.h", "^", "", "added", {**functions, first + "added": "treaty_begin"}),
    ]
    for header, pattern, replacement, name, exports in cases:
        with tempfile.TemporaryDirectory() as work:
            for folder in INCLUDES:
                shutil.copytree(source / folder, Path(work, folder))
            path = next(Path(work).rglob(header))
            text, count = re.subn(pattern, replacement, path.read_text(), count=1)
            path.write_text(text)
            if not count or name not in differences(old, describe(Path(work), exports)):
                sys.exit(f"abi.py: a change of {name} goes unnoticed")


def check(source, build):
    libraries = [build / folder / f"{name}.so" for name, folder in LIBRARIES.items()]
    functions = exported(libraries)
    old = ElementTree.parse(BASELINE).getroot()
    if broken := differences(old, describe(source, functions)):
        sys.exit("The ABI differs from the last release's:\n" + broken)
    check_that_breaks_are_noticed(source, old, functions)
    print(f"{len(variables(old))} functions, types and macros of the last release are unchanged")


def record():
    tree = Path(output(HERE / "release").strip())
    abi = describe(tree, exported(tree / "lib" / f"{name}.so" for name in LIBRARIES))
    BASELINE.write_text(ElementTree.tostring(abi, "unicode") + "\n")


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check", source_dir, build_dir]:
            check(Path(source_dir).resolve(), Path(build_dir).resolve())
        case ["record"]:
            record()
        case _:
            sys.exit(__doc__)
