#include "base/os/clock.h"
#include "tc/cli/commands.h"

#include "base/json.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/store/copy.h"
#include "tc/cli/token.h"
#include "tc/store/sqlite/sqlite_snapshot.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * treaty store backup and restore.
 *
 * A backup is a data directory: a local store in one file, on hold (tc/core/hold.h), and the
 * coordinator's name. So a restore into a directory is a backup of the backup, and a restore
 * into a database copies such a directory. Neither writes to its source.
 *
 * An interrupted run leaves nothing that treatyd would start on. A new directory gets its name
 * last, and treaty.db is a line of text until the verified, held store replaces it.
 */

#define LOAD_TRIES 3 /* see sqlite_snapshot() */
#define PARTIAL    "partial.db"
#define INCOMPLETE                                                             \
	"An interrupted `treaty store backup` or `restore` left this "         \
	"directory. Remove it.\n"

struct backup {
	struct cli *cli;
	const char *from, *password;
	bool restoring;
	const char *dir; /* where the files are written; NULL: nowhere yet */
	bool temporary;  /* .dir is ours */
	int lock;
	const char *coordinator; /* "": not known */
	uint64_t began_wall_ms;
	/* What the copy has */
	uint64_t active;
	bool held;
};

static const char *join_path(struct cli *c, const char *first,
			     const char *between, const char *second)
{
	return cli_format(c, "%s%s%s", first, between, second);
}

static const char *file_of(const struct backup *b, const char *name)
{
	return join_path(b->cli, b->dir, "/", name);
}

static int fail_on(const char *path)
{
	complain("%s: %s", path, strerror(errno));
	return EXIT_FAILED;
}

static int sync_path(const char *path)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	int rc = fd >= 0 && fsync(fd) == 0 ? EXIT_OK : fail_on(path);

	if (fd >= 0)
		(void)close(fd);
	return rc;
}

/* ---- the directory ---- */

static bool is_empty(const char *path)
{
	static const char *const harmless[] = { ".", "..", "lock",
						"lost+found" };
	DIR *dir = opendir(path);
	const struct dirent *entry;
	bool empty = dir != NULL;

	while (empty && (entry = readdir(dir))) {
		empty = false;
		for (size_t i = 0; i < ARRAY_LEN(harmless); i++)
			empty |= strcmp(entry->d_name, harmless[i]) == 0;
	}
	if (dir)
		(void)closedir(dir);
	return empty;
}

static int make_temporary(struct backup *b, const char *prefix)
{
	char *name = arena_text(
		&b->cli->arena,
		bytes_of(join_path(b->cli, prefix, ".", "partial-XXXXXX")));

	if (!mkdtemp(name))
		return fail_on(prefix);
	b->dir = name;
	b->temporary = true;
	return EXIT_OK;
}

/* An existing directory may be a mount point, so it is filled in place, under the lock that
 * treatyd takes (tc/host/data_dir.h). */
static int claim_directory(struct backup *b, const char *to)
{
	if (access(to, F_OK) != 0)
		return make_temporary(b, to);
	if (is_empty(to))
		b->lock = open(join_path(b->cli, to, "/", "lock"),
			       O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (b->lock < 0 || flock(b->lock, LOCK_EX | LOCK_NB) != 0 ||
	    !is_empty(to)) {
		complain(
			"%s is not an empty, writable directory, and nothing is "
			"overwritten; name a new one",
			to);
		return EXIT_REFUSED;
	}
	b->dir = to;
	return chmod(to, 0700) == 0 ? EXIT_OK : fail_on(to);
}

static void discard(struct backup *b)
{
	if (!b->dir)
		return;
	sqlite_remove_files(file_of(b, PARTIAL));
	(void)unlink(file_of(b, "coordinator"));
	sqlite_remove_files(file_of(b, "treaty.db"));
	if (b->temporary)
		(void)rmdir(b->dir);
}

/* Root often restores into a directory of treatyd's user. */
static int give_to_owner(const struct backup *b)
{
	static const char *const names[] = { PARTIAL, "coordinator", "lock" };
	struct stat st;

	if (geteuid() != 0 || stat(b->dir, &st) != 0)
		return EXIT_OK;
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (lchown(file_of(b, names[i]), st.st_uid, st.st_gid) != 0 &&
		    errno != ENOENT)
			return fail_on(file_of(b, names[i]));
	return EXIT_OK;
}

static int publish(struct backup *b, const char *to)
{
	char *parent = arena_text(&b->cli->arena, bytes_of(to));
	int rc = EXIT_OK;

	if (b->coordinator[0])
		rc = write_private(
			b->cli, file_of(b, "coordinator"),
			bytes_of(join_path(b->cli, b->coordinator, "\n", "")));
	if (rc == EXIT_OK)
		rc = give_to_owner(b);
	if (rc == EXIT_OK)
		rc = sync_path(file_of(b, PARTIAL));
	if (rc == EXIT_OK)
		rc = sync_path(b->dir);
	if (rc == EXIT_OK &&
	    rename(file_of(b, PARTIAL), file_of(b, "treaty.db")) != 0)
		rc = fail_on(b->dir);
	if (rc == EXIT_OK)
		rc = sync_path(b->dir);
	if (rc != EXIT_OK || !b->temporary)
		return rc;
	return rename(b->dir, to) == 0 ? sync_path(dirname(parent))
				       : fail_on(to);
}

/* ---- the store ---- */

static int note_row(void *ctx, const struct row *row)
{
	struct backup *b = ctx;

	b->active += row->table == ROW_GTX;
	b->held |= row->table == ROW_META && row->id == META_HOLD;
	return OK;
}

/* Loads the copy, which verifies it, and puts it on hold. A source that was itself on hold
 * keeps its row, whose time says from when on decisions are missing. */
static int verify_and_hold(struct backup *b, struct buf *error)
{
	struct effect hold = { .type = FX_PUT };
	struct store_identity next;
	struct store *store;
	struct buf body;
	uint64_t epoch;
	int rc = open_local_store(&store, file_of(b, PARTIAL), false);

	buf_init(&body, &b->cli->arena.as_mem);
	hold.row = core_hold_row(&body, b->restoring ? 0 : b->began_wall_ms);
	if (rc != OK)
		return rc;
	b->active = 0;
	b->held = false;
	rc = buf_error(&body);
	if (rc == OK)
		rc = store_load(store, note_row, b, &epoch);
	if (rc == OK)
		rc = store_verify_keys(store);
	if (rc == OK && !b->held)
		rc = store_apply(store, &hold, 1, epoch, true);
	if (rc == OK) {
		next = store_identity_successor(store_identity(store));
		rc = store_relabel(store, &next);
	}
	if (rc != OK)
		buf_printf(error, "the copy is unusable: %s",
			   store_error(store));
	store_close(store);
	if (rc != OK || sqlite_is_one_file(file_of(b, PARTIAL)))
		return rc;
	buf_printf(error,
		   "%s: the copy could not be completed; check that the disk "
		   "isn't full",
		   b->dir);
	return E_IO;
}

static int copy_directory(struct backup *b, struct buf *error)
{
	const char *file = join_path(b->cli, b->from, "/", "treaty.db");
	int rc = E_CORRUPT;

	b->coordinator = text_in_file(
		b->cli, join_path(b->cli, b->from, "/", "coordinator"));
	if (!b->coordinator)
		b->coordinator = "";
	/* A treaty.db there would be from before the move. */
	if (access(join_path(b->cli, b->from, "/", "seen"), F_OK) == 0) {
		buf_printf(error,
			   "%s belongs to a node with a remote store; name "
			   "that store's URL instead",
			   b->from);
		return E_INVALID;
	}
	for (int i = 0; i < LOAD_TRIES && rc == E_CORRUPT; i++) {
		buf_clear(error);
		rc = sqlite_snapshot(file, file_of(b, PARTIAL), error);
		if (rc == OK)
			rc = verify_and_hold(b, error);
	}
	return rc;
}

/* Leaves the held store in PARTIAL. */
static int take_backup(struct backup *b)
{
	struct buf error;
	int rc = write_private(b->cli, file_of(b, "treaty.db"),
			       BYTES(INCOMPLETE));

	if (rc == EXIT_OK && is_database(b->from))
		rc = copy_from_snapshot(b->cli, b->from, b->password,
					file_of(b, PARTIAL), &b->coordinator);
	if (rc != EXIT_OK)
		return rc;
	buf_init(&error, &b->cli->arena.as_mem);
	rc = is_database(b->from) ? verify_and_hold(b, &error)
				  : copy_directory(b, &error);
	if (rc == OK)
		return EXIT_OK;
	complain("%s", error.len ? buf_text(&error) : "out of memory");
	return rc == E_NOTFOUND                     ? EXIT_NOT_FOUND
	       : rc == E_INVALID || rc == E_VERSION ? EXIT_REFUSED
						    : EXIT_FAILED;
}

/* ---- the commands ---- */

static void print_backup_summary(const struct backup *b)
{
	struct cli *c = b->cli;
	struct json j;

	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		json_number(&j, "active", b->active);
		json_text(&j, "coordinator", bytes_of(b->coordinator));
		json_end(&j);
		buf_put_char(&c->out, '\n');
		return;
	}
	buf_printf(&c->out, "%s the store; active transactions: %llu\n",
		   b->restoring ? "restored" : "backed up",
		   (unsigned long long)b->active);
	if (!b->restoring)
		return;
	buf_put_text(&c->out,
		     "treatyd will start on hold: see treaty hold, and "
		     "docs/operate/backup.md.\n");
	if (b->coordinator[0])
		buf_printf(&c->out, "Set coordinator = %s\n", b->coordinator);
}

static int into_directory(struct backup *b, const char *to)
{
	int rc = claim_directory(b, to);

	if (rc == EXIT_OK)
		rc = take_backup(b);
	if (rc == EXIT_OK)
		rc = publish(b, to);
	if (rc != EXIT_OK)
		discard(b);
	if (b->lock >= 0)
		(void)close(b->lock);
	return rc;
}

static int into_database(struct backup *b, const char *url)
{
	const char *folder = getenv("TMPDIR");
	int rc = make_temporary(
		b, join_path(b->cli, folder && *folder ? folder : "/var/tmp",
			     "/", "treaty-restore"));

	if (rc == EXIT_OK)
		rc = take_backup(b);
	if (rc == EXIT_OK)
		rc = copy_into_database(b->cli, file_of(b, PARTIAL),
					b->coordinator, url, b->password);
	discard(b);
	return rc;
}

static int back_up(struct cli *c, bool restoring, const struct args *a)
{
	struct backup b = { .cli = c, .restoring = restoring, .lock = -1 };
	struct bytes to;
	int rc;

	if (is_database(a->words[restoring ? 0 : 1])) {
		complain("a backup is a directory, not a URL");
		return EXIT_USAGE;
	}
	if (!read_store_password(c, args_text(a, "password-file"), &b.password))
		return EXIT_USAGE;
	(void)umask(077); /* the store has keys and password hashes */
	b.began_wall_ms = clock_wall_ms();
	b.from = a->words[0];
	to = bytes_of(a->words[1]);
	while (to.len > 1 && to.data[to.len - 1] == '/')
		to.len--;
	if (is_database(a->words[1]))
		rc = into_database(&b, a->words[1]);
	else
		rc = into_directory(&b, arena_text(&c->arena, to));
	if (rc == EXIT_OK)
		print_backup_summary(&b);
	return rc;
}

int command_store_backup(struct cli *c, const struct args *a)
{
	return back_up(c, false, a);
}

int command_store_restore(struct cli *c, const struct args *a)
{
	return back_up(c, true, a);
}
