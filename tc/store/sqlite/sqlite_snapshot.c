#include "tc/store/sqlite/sqlite_snapshot.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#define TRIES 8 /* for the file, and for the logs within each of those */
#define CHUNK 65536
#define SYNC_EVERY                                                             \
	(4 << 20)        /* bytes; a long fsync would delay the coordinator's */
#define WAL_HEADER    32 /* its salts change whenever the WAL starts over */
#define JOURNAL_START 60 /* a file header and the header of the first batch */

enum part { PART_FILE, PART_WAL, PART_JOURNAL, PARTS = PART_JOURNAL + 3 };

static const char *const suffixes[PARTS] = { "", "-wal", "-turns1", "-turns2",
					     "-turns3" };

struct snapshot {
	const char *from, *to;
	struct buf *error;
};

/* A name that does not fit becomes empty, and so names no file. */
static const char *path_of(char out[PATH_MAX], const char *store, int part)
{
	if (snprintf(out, PATH_MAX, "%s%s", store, suffixes[part]) >= PATH_MAX)
		out[0] = '\0';
	return out;
}

void sqlite_remove_files(const char *path)
{
	char name[PATH_MAX];

	for (int part = 0; part < PARTS; part++)
		(void)unlink(path_of(name, path, part));
}

bool sqlite_is_one_file(const char *path)
{
	char name[PATH_MAX];

	for (int part = PART_WAL; part < PARTS; part++)
		if (access(path_of(name, path, part), F_OK) == 0)
			return false;
	return true;
}

/* ---- the signal to the checkpointer ---- */

/* The lock is on the directory. Closing a second descriptor of the store's own file would
 * drop SQLite's POSIX locks, and a lock file would need write access. */
static int open_directory(const char *path)
{
	char name[PATH_MAX];

	(void)path_of(name, path, PART_FILE);
	return open(dirname(name), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

bool sqlite_snapshot_running(const char *path)
{
	int fd = open_directory(path);
	bool running = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0 &&
		       errno == EWOULDBLOCK;

	if (fd >= 0)
		(void)close(fd);
	return running;
}

/* ---- noticing that a file was overwritten ---- */

/* The first bytes of a file; zeros where there are none. */
static void read_start(const char *store, int part, uint8_t *out, size_t n)
{
	char name[PATH_MAX];
	int fd = open(path_of(name, store, part), O_RDONLY | O_CLOEXEC);

	if (fd < 0 || pread(fd, out, n, 0) != (ssize_t)n)
		memset(out, 0, n);
	if (fd >= 0)
		(void)close(fd);
}

/* While this stays the same, every page that changes in the file is also in the WAL. */
struct wal_round {
	uint8_t header[WAL_HEADER];
	uint64_t inode;
	/* Without a WAL: a coordinator may have started and stopped meanwhile. */
	int64_t changed_s, changed_ns;
};

static struct wal_round wal_round_of(const char *store)
{
	static const uint8_t none[WAL_HEADER];
	struct wal_round round = { .inode = 0 };
	struct stat st;

	read_start(store, PART_WAL, round.header, WAL_HEADER);
	if (stat(store, &st) != 0)
		return round;
	round.inode = st.st_ino;
	if (memcmp(round.header, none, WAL_HEADER) == 0) {
		round.changed_s = st.st_mtim.tv_sec;
		round.changed_ns = st.st_mtim.tv_nsec;
	}
	return round;
}

static bool is_same_round(const char *store, const struct wal_round *before)
{
	struct wal_round now = wal_round_of(store);

	return memcmp(&now, before, sizeof now) == 0;
}

/* While this stays the same, the journal was only appended to. */
struct journal_round {
	uint8_t starts[PARTS - PART_JOURNAL][JOURNAL_START];
};

static struct journal_round journal_round_of(const char *store)
{
	struct journal_round round;

	for (int part = PART_JOURNAL; part < PARTS; part++)
		read_start(store, part, round.starts[part - PART_JOURNAL],
			   JOURNAL_START);
	return round;
}

/* ---- copying ---- */

static int fail(struct snapshot *s, const char *path)
{
	int err = errno == ENOENT ? E_NOTFOUND : E_IO;

	buf_printf(s->error, "%s: %s", path, strerror(errno));
	return err;
}

static bool write_at(int fd, const uint8_t *data, size_t n, off_t at)
{
	while (n > 0) {
		ssize_t done = pwrite(fd, data, n, at);

		if (done < 0)
			return false;
		data += done;
		at += done;
		n -= (size_t)done;
	}
	return true;
}

/* A journal file is copied from its end, so that a commit marker in the copy is not newer
 * than the batches before it. It is then synced: a power failure must not take a decision
 * from the coordinator that the copy has. Returns the descriptor that failed, or -1. */
static int copy_bytes(int in, int out, bool journal)
{
	uint8_t chunk[CHUNK];
	struct stat st;
	off_t chunks;

	if (fstat(in, &st) != 0)
		return in;
	chunks = (st.st_size + CHUNK - 1) / CHUNK;
	for (off_t i = 0; i < chunks; i++) {
		off_t at = (journal ? chunks - 1 - i : i) * CHUNK;
		ssize_t n = pread(in, chunk, CHUNK, at);

		if (n < 0)
			return in;
		if (!write_at(out, chunk, (size_t)n, at) ||
		    ((i + 1) % (SYNC_EVERY / CHUNK) == 0 &&
		     fdatasync(out) != 0))
			return out;
	}
	return journal && fdatasync(in) != 0 && errno == EIO ? in : -1;
}

/* A store that was shut down cleanly has no WAL and no journal. */
static int copy_part(struct snapshot *s, int part)
{
	char from[PATH_MAX], to[PATH_MAX];
	int in = open(path_of(from, s->from, part), O_RDONLY | O_CLOEXEC);
	int out, failed, rc;

	if (in < 0 && (part == PART_FILE || errno != ENOENT))
		return fail(s, from);
	(void)unlink(path_of(to, s->to, part));
	if (in < 0)
		return OK;
	out = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
	failed = out < 0 ? out : copy_bytes(in, out, part >= PART_JOURNAL);
	rc = out < 0 || failed >= 0 ? fail(s, failed == in ? from : to) : OK;
	if (out >= 0 && close(out) != 0 && rc == OK)
		rc = fail(s, to);
	(void)close(in);
	return rc;
}

/* The WAL first: the journal then has every batch that the copied tables lack. */
static int copy_logs(struct snapshot *s)
{
	struct journal_round before = journal_round_of(s->from), after;
	int rc = OK;

	for (int part = PART_WAL; part < PARTS && rc == OK; part++)
		rc = copy_part(s, part);
	after = journal_round_of(s->from);
	return rc == OK && memcmp(&before, &after, sizeof after) != 0 ? E_AGAIN
								      : rc;
}

static int copy_store(struct snapshot *s)
{
	const struct wal_round round = wal_round_of(s->from);
	int rc = copy_part(s, PART_FILE);

	if (rc != OK)
		return rc;
	rc = E_AGAIN;
	for (int i = 0;
	     i < TRIES && rc == E_AGAIN && is_same_round(s->from, &round); i++)
		rc = copy_logs(s);
	return rc == OK && !is_same_round(s->from, &round) ? E_AGAIN : rc;
}

int sqlite_snapshot(const char *from, const char *to, struct buf *error)
{
	struct snapshot s = { from, to, error };
	int directory = open_directory(from), rc = E_AGAIN;

	/* The lock only saves retries, so the copy does without it if it must. */
	if (directory >= 0)
		(void)flock(directory, LOCK_SH);
	for (int i = 0; i < TRIES && rc == E_AGAIN; i++)
		rc = copy_store(&s);
	if (directory >= 0)
		(void)close(directory);
	if (rc == E_AGAIN)
		buf_printf(
			error,
			"%s: the store changes faster than it can be copied; "
			"use a faster target, or try again under less load",
			from);
	return rc;
}
