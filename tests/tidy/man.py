#!/usr/bin/env python3
"""The man pages say what the programs say.

usage: man.py SOURCE_DIR TREATY TREATYD TREATY_RELAY TREATY_PROXY

Every option of `treaty COMMAND --help` stands in treaty(1), every setting of
`treatyd --print-config` with its default in treaty.conf(5), those of the relay
and the proxy in treaty-relay(8) and treaty-proxy(8), every function of
<treaty/treaty.h>, every header and every error code in libtreaty(3), with the
sample as it is; and nothing stands there that does not exist.
"""

import os
import re
import subprocess
import sys

source, treaty, treatyd, relay, proxy = sys.argv[1:]
wrong = []


def page(name):
    with open(os.path.join(source, "docs/man", name), encoding="ascii") as f:
        return f.read()


def run(*argv):
    done = subprocess.run(argv, capture_output=True, text=True, check=False,
                          env={"PATH": os.environ["PATH"]}, timeout=20)
    if done.returncode != 0:
        wrong.append("%s: exit %d" % (" ".join(argv), done.returncode))
    return done.stdout


def compare(what, here, there):
    for name in sorted(here - there):
        wrong.append("%s: %s is not in the man page" % (what, name))
    for name in sorted(there - here):
        wrong.append("%s: the man page has %s, which is not there" %
                     (what, name))


# A page of the manual that groff cannot read is found by eye; what it says is
# found here.
manual = page("treaty.1")
options = set(re.findall(r"--([a-z][a-z-]+)", run(treaty, "--help")))


def words(*typed):
    """What the shells would offer next."""
    return [line.split("\t")[0]
            for line in run(treaty, "__complete", *typed, "").splitlines()]


commands = []
for word in words():
    text = subprocess.run([treaty, word, "--help"], capture_output=True,
                          text=True, check=False).stdout
    if text.startswith("usage: treaty %s COMMAND" % word):
        commands += [word + " " + second for second in words(word)]
    elif word != "help":
        commands.append(word)
for command in commands:
    options |= set(re.findall(r"(?<!\w)--([a-z][a-z-]+)",
                              run(treaty, *command.split(), "--help")))
told = set(re.findall(r"^\.Ss (.*)$", manual, re.M))
compare("treaty", set(commands), told)
listed = set(re.findall(r"^\.It.*?Fl -([a-z][a-z-]+)", manual, re.M))
compare("treaty", options, listed)

settings = {name + " = " + value if value and name != "data_dir" else name
            for name, value in re.findall(r"^([a-z][a-z0-9_]*) = (.*)$",
                                          run(treatyd, "--print-config"), re.M)}
compare("treaty.conf", settings,
        {name + value.replace(" No", "") for name, value in re.findall(
            r"^\.It Va (\w+)( No = \S+)?", page("treaty.conf.5"), re.M)})

settings = {name + " = " + value if value else name
            for name, value in re.findall(r"^(?:# )?([a-z][a-z_]*) = (.*)$",
                                          run(relay, "--print-config"), re.M)}
# The sample chooses Java's partitioner; the page gives the default.
settings.remove("partitioner = murmur2_random")
settings.add("partitioner = consistent_random")
compare("treaty-relay", settings,
        {name + value.replace(" No", "") for name, value in re.findall(
            r"^\.It Va (\w+)( No = \S+)?", page("treaty-relay.8"), re.M)})
compare("treaty-relay", set(re.findall(r"--([a-z][a-z-]+)",
                                       run(relay, "--help"))) | {"help"},
        set(re.findall(r"^\.It Fl -([a-z][a-z-]+)", page("treaty-relay.8"),
                       re.M)))

compare("treaty-proxy", set(re.findall(r"^#(\w+(?: = \S+)?)", run(proxy, "--print-config"), re.M)),
        {name + value.replace(" No", "") for name, value in re.findall(
            r"^\.It Va (\w+)( No = \S+)?", page("treaty-proxy.8"), re.M)})

# libtreaty(3) is an overview of <treaty/treaty.h>; its example is the sample.
library = page("libtreaty.3")
public = os.path.join(source, "rm-agent/include/treaty")


def read(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


header = read(os.path.join(public, "treaty.h"))
declared = "".join(re.findall(r"^TREATY_API [^;]*;", header, re.M | re.S))
compare("libtreaty", set(re.findall(r"\b(treaty_\w+)\(", declared)),
        set(re.findall(r"^\.Fn (\w+)", library, re.M)))
compare("libtreaty", set(re.findall(r"\bTREATY_E_\w+(?= = )", header)),
        set(re.findall(r"^\.It Bq Dv (\w+)", library, re.M)))
consume = os.path.join(source, "brokers/consume/include/treaty")
compare("libtreaty", set(os.listdir(public) + os.listdir(consume)),
        set(re.findall(r"^\.It In treaty/(\S+)", library, re.M)))
shown = re.search(r"^\.Bd -literal\n(.*?)^\.Ed$", library, re.M | re.S)
if shown is None or re.sub(r"\\&", "", shown[1]).replace("\\e", "\\") != \
        read(os.path.join(source, "samples/minimal/transfer.c")):
    wrong.append("libtreaty: the example is not samples/minimal/transfer.c")

for line in wrong:
    print(line)
sys.exit(1 if wrong else 0)
