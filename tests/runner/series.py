"""The series under test: the uncommitted changes, and the last commits.

CI has a clone of one branch, and so cannot know which commits are new. It takes a fixed number of them.
"""

import subprocess

COMMITS = 60
SHARES = 4  # the fewest with which CI meets its aim


def git(root, *words):
    """Its output; empty without a repository or without that history."""
    return subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=False).stdout


class Series:
    def __init__(self, root):
        self.root = root
        self.number = int(git(root, "rev-list", "--count", "HEAD") or 0)
        # A young or shallow history may be shorter. Its first commit then counts as no change.
        commits = git(root, "rev-list", "--first-parent", f"--max-count={COMMITS + 1}", "HEAD").split()
        self.base = commits[-1] if commits else "HEAD"

    def changes(self):
        """The files of each change, newest first. The first change is what is not committed."""
        edited = git(self.root, "diff", "--name-only", "HEAD") + git(self.root, "ls-files", "-o", "--exclude-standard")
        log = git(self.root, "log", "--first-parent", "--name-only", "--format=%x00", f"{self.base}..HEAD")
        return [set(filter(None, files.splitlines())) for files in (edited, *log.split("\0")[1:])]

    def changed_files(self):
        return set().union(*self.changes())

    def old_text(self, path):
        return git(self.root, "show", f"{self.base}:{path}")
