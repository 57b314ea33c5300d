"""Runs a program with a folder of secrets mounted as an orchestrator would.

The mounts exist only in the program's own mount namespace.
"""

COPY = 'cp "$from"/* "$in"; chmod "$mode" "$in"/*\n'
# As the kubelet's atomic writer: FILE -> ..data/FILE, and ..data -> ..TIMESTAMP.
VOLUME = f"""in=$to/..2026_01_01_00_00_00.1; mkdir "$in"; {COPY}
ln -s "${{in##*/}}" "$to/..data"
for file in $(ls "$in"); do ln -s "..data/$file" "$to/$file"; done
"""
FILE_MOUNTS = """for file in $(ls "$in"); do
  touch "$to/$file"; mount --bind "$in/$file" "$to/$file"; mount -o remount,bind,ro "$to/$file"
done
"""
TMPFS = 'mount -t tmpfs -o mode=755 none "$to"\n'
READ_ONLY = 'mount -o remount,bind,ro "$to"\n'
LAYOUTS = {
    "kubernetes": TMPFS + VOLUME + READ_ONLY,
    "swarm": TMPFS + 'in=$to/host; mkdir "$in"; mount -t tmpfs none "$in"\n' + COPY + FILE_MOUNTS,
    # Lookalikes on ordinary hosts. The first is /run under ProtectSystem=strict.
    "read-only tmpfs": TMPFS + "in=$to\n" + COPY + READ_ONLY,
    "writable volume": TMPFS + VOLUME,
    "files on disk": TMPFS + 'in=$from; chmod "$mode" "$in"/*\n' + FILE_MOUNTS,
}


def mounted(layout, mode, source, target):
    """The start of a command line; the files of `source` appear in `target`."""
    script = f'from=$1 to=$2 mode=$3; shift 3\n{LAYOUTS[layout]}exec "$@"'
    return ["unshare", "--map-root-user", "--mount", "sh", "-ec", script, "sh", str(source), str(target), f"{mode:o}"]
