"""The series of commits under test. Its first commit raises the number in .ci/share."""

import subprocess
from pathlib import Path

MARK = ".ci/share"
SHARES = 4  # the fewest with which CI meets its aim


def git(root, *words):
    """Its lines; none without a repository or without that history."""
    done = subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=False)
    return done.stdout.splitlines()


class Series:
    def __init__(self, root):
        self.root = root
        mark = Path(root, MARK)
        self.number = int(mark.read_text()) if mark.exists() else 0
        first = git(root, "log", "-1", "--format=%H", "--", MARK)
        if git(root, "diff", "--name-only", "HEAD", "--", MARK) or not first:
            self.base = "HEAD"  # its first commit is still to come
        else:  # a shallow clone may lack the parent
            self.base = (git(root, "rev-parse", "--verify", "--quiet", first[0] + "^") or first)[0]

    def changed_files(self):
        """Also those with uncommitted changes, and new ones."""
        return set(
            git(self.root, "diff", "--name-only", self.base) + git(self.root, "ls-files", "-o", "--exclude-standard")
        )

    def old_text(self, path):
        return "\n".join(git(self.root, "show", f"{self.base}:{path}"))
