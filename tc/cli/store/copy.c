#include "tc/cli/store/copy.h"

#include "base/json.h"
#include "tc/cli/commands.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/secret.h"
#include "tc/cli/token.h"
#include "tc/store/remote/store_group.h"
#include "tc/store/remote/store_remote.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

/*
 * treaty store copy: moves a store into a new one, between files and databases, and seals
 * the source. treaty store unseal: reverts that.
 */

#define TIMEOUT_MS 30000
#define NODE       "treaty store copy"

struct side {
	struct cli *cli;
	const char *where; /* as given */
	const char *password;
	struct store *store;
	const char *coordinator; /* the name in its xids; "": it does not say */
	/* A file */
	struct buf folder;
	int lock;
	/* A database */
	struct store_group *group;
	uint64_t epoch;
};

struct copy_run {
	struct side from, to;
	struct progress bar;
	struct store_copied copied;
};

/* How much of a place to show: a URL's parameters may hold a key's passphrase. */
static int shown_length(const char *where)
{
	return (int)(is_database(where) ? strcspn(where, "?") : strlen(where));
}

static int refuse_location(const char *where, const char *why)
{
	complain("%.*s: %s", shown_length(where), where, why);
	return EXIT_REFUSED;
}

/* ---- a folder with a file ---- */

static const char *in_folder(struct side *s, const char *name)
{
	return cli_format(s->cli, "%s/%s", buf_text(&s->folder), name);
}

/* The lock that treatyd holds as long as it runs (tc/host/data_dir.h). */
static int lock_folder(struct side *s, bool make)
{
	const char *path = in_folder(s, "lock");

	if (make && mkdir(s->where, 0700) != 0 && errno != EEXIST)
		return refuse_location(s->where, strerror(errno));
	s->lock = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (s->lock < 0)
		return refuse_location(path, strerror(errno));
	if (flock(s->lock, LOCK_EX | LOCK_NB) != 0)
		return refuse_location(
			s->where, "a treatyd is running there; stop it first");
	return EXIT_OK;
}

int open_local_store(struct store **out, const char *path, bool any_state)
{
	struct store_sqlite_options options;

	store_sqlite_defaults(&options);
	options.path = path;
	options.any_state = any_state;
	/* What is too much or too old the next treatyd drops, as configured. */
	options.archive_max = options.history_max = options.audit_max =
		SIZE_MAX;
	options.history_per_gtx_max = SIZE_MAX;
	return store_sqlite_new(out, &mem_heap, &options);
}

static int open_folder(struct side *s, bool make)
{
	const char *path, *name;
	int rc;

	buf_put_text(&s->folder, s->where);
	path = in_folder(s, "treaty.db");
	if (!make && access(path, F_OK) != 0) {
		complain("%s: %s", path, strerror(errno));
		return EXIT_NOT_FOUND;
	}
	rc = lock_folder(s, make);
	if (rc != EXIT_OK)
		return rc;
	name = text_in_file(s->cli, in_folder(s, "coordinator"));
	s->coordinator = name ? name : "";
	if (open_local_store(&s->store, path, true) == OK)
		return EXIT_OK;
	complain("out of memory");
	return EXIT_FAILED;
}

/* ---- a database ---- */

static int take_group(struct side *s, const struct store_place *place,
		      struct buf *error)
{
	struct group_view view = { .epoch = 0 };
	int rc = store_group_open(&s->group, &mem_heap, place, error);

	if (rc != OK) {
		complain("%s", buf_text(error));
		return EXIT_USAGE;
	}
	rc = store_group_query(s->group, &view);
	if (rc == OK && view.session) {
		complain("%.*s: a coordinator is using this store (%.*s); stop "
			 "all nodes of its cluster first",
			 shown_length(s->where), s->where, (int)view.leader.len,
			 (const char *)view.leader.data);
		return EXIT_REFUSED;
	}
	s->coordinator = arena_text(&s->cli->arena, view.coordinator);
	if (rc == OK)
		rc = store_group_take(s->group, view.epoch, view.batch,
				      BYTES(NODE), &s->epoch);
	if (rc == E_CONFLICT)
		return refuse_location(
			s->where,
			"a coordinator has just taken over this store; "
			"stop all nodes of its cluster first");
	if (rc == OK && s->coordinator)
		return EXIT_OK;
	complain("%s", store_group_error(s->group));
	return EXIT_FAILED;
}

static int open_database(struct side *s, const char *coordinator)
{
	struct store_remote_options options = {
		.place = { .url = s->where,
			   .password = s->password,
			   .timeout_ms = TIMEOUT_MS,
			   .any_state = true },
		.node = NODE,
		.window_ms = 2000,
		.archive_max = SIZE_MAX,
		.archive_keep_ms = UINT64_MAX,
		.history_max = SIZE_MAX,
		.history_per_gtx_max = INT64_MAX,
		.history_keep_ms = UINT64_MAX,
		.audit_max = SIZE_MAX,
		.audit_keep_ms = UINT64_MAX,
	};
	struct buf error;
	int rc;

	buf_init(&error, &s->cli->arena.as_mem);
	rc = take_group(s, &options.place, &error);
	if (rc != EXIT_OK)
		return rc;
	options.epoch = s->epoch;
	options.coordinator = coordinator;
	if (store_remote_new(&s->store, &mem_heap, &options, &error) == OK)
		return EXIT_OK;
	complain("%s", buf_text(&error));
	return EXIT_FAILED;
}

/* ---- both ---- */

bool is_database(const char *where)
{
	return strstr(where, "://") != NULL;
}

static void side_init(struct side *s, struct cli *c, const char *where,
		      const char *password)
{
	*s = (struct side){ .cli = c,
			    .where = where,
			    .password = password,
			    .coordinator = "",
			    .lock = -1 };
	buf_init(&s->folder, &c->arena.as_mem);
}

/* Whoever comes next need not wait for us. */
static void side_close(struct side *s)
{
	store_close(s->store);
	if (s->epoch > 0 &&
	    store_group_release(s->group, s->epoch, BYTES("")) != OK)
		(void)refuse_location(s->where, store_group_error(s->group));
	store_group_close(s->group);
	if (s->lock >= 0)
		(void)close(s->lock);
}

static bool tick(void *ctx, const struct store_copied *copied)
{
	struct copy_run *x = ctx;

	progress_at(&x->bar, copied->rows + copied->archived + copied->history +
				     copied->audits + copied->keys);
	return true;
}

static void print_copy_summary(const struct copy_run *x)
{
	const struct store_copied *n = &x->copied;
	struct cli *c = x->from.cli;
	const char *name = x->from.coordinator;
	struct json j;

	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		json_number(&j, "rows", n->rows);
		json_number(&j, "finished", n->archived);
		json_number(&j, "history", n->history);
		json_number(&j, "audits", n->audits);
		json_number(&j, "keys", n->keys);
		json_text(&j, "coordinator", bytes_of(name));
		json_end(&j);
		buf_put_char(&c->out, '\n');
		return;
	}
	buf_printf(&c->out,
		   "copied %llu live rows, %llu completed transactions, %llu "
		   "history lines, %llu audit log entries, %llu keys\n"
		   "The old store is sealed, so that no two coordinators drive "
		   "the same transactions. Start treatyd with the new one.\n",
		   (unsigned long long)n->rows, (unsigned long long)n->archived,
		   (unsigned long long)n->history,
		   (unsigned long long)n->audits, (unsigned long long)n->keys);
	if (name[0])
		buf_printf(&c->out, "Set coordinator = %s\n", name);
	else
		buf_put_text(&c->out,
			     "Keep the coordinator setting unchanged.\n");
}

/* The name that xids begin with is beside the file, and there before the first row. Whoever
 * has another one goes on with it: under a new name it would find nothing that it began. */
static int name_folder(struct side *to, const char *coordinator)
{
	if (is_database(to->where) || !coordinator[0] ||
	    strcmp(coordinator, to->coordinator) == 0)
		return EXIT_OK;
	if (!to->coordinator[0])
		return write_private(to->cli, in_folder(to, "coordinator"),
				     bytes_of(coordinator));
	complain("%s: this directory belongs to the coordinator %s; use a new "
		 "one",
		 to->where, to->coordinator);
	return EXIT_REFUSED;
}

/* The new store was not empty. */
static void forget_name(struct side *to)
{
	if (!is_database(to->where) && !to->coordinator[0])
		(void)unlink(in_folder(to, "coordinator"));
}

static int copy_store(struct copy_run *x)
{
	const char *location = x->to.where;
	char path[PATH_MAX];
	struct buf error;
	int rc = name_folder(&x->to, x->from.coordinator);

	if (rc != EXIT_OK)
		return rc;
	buf_init(&error, &x->from.cli->arena.as_mem);
	progress_begin(&x->bar, x->from.cli, "copying", 0);
	if (!is_database(location) && realpath(location, path))
		location = path;
	rc = store_move(x->from.store, x->to.store, location, &mem_heap, tick,
			x, &x->copied, &error);
	progress_end(&x->bar);
	if (rc == OK) {
		print_copy_summary(x);
		return EXIT_OK;
	}
	complain("%s", buf_text(&error));
	if (x->copied.complete) {
		complain(
			"the move is unfinished, and the old store may already be sealed: repeat this command");
		return rc == E_STATE ? EXIT_REFUSED : EXIT_FAILED;
	}
	if (rc == E_STATE) {
		forget_name(&x->to);
		return EXIT_REFUSED;
	}
	complain("%.*s is incomplete: remove it before you try again",
		 shown_length(x->to.where), x->to.where);
	return EXIT_FAILED;
}

bool read_store_password(struct cli *c, const char *file, const char **password)
{
	*password = file ? text_in_file(c, file) : NULL;
	if (file && !*password)
		complain("%s: the file is unreadable or empty", file);
	return !file || *password;
}

static int open_existing(struct side *s)
{
	return is_database(s->where) ? open_database(s, "")
				     : open_folder(s, false);
}

static int unseal(struct side *sealed, struct side *abandoned)
{
	struct cli *c = sealed->cli;
	struct buf error;
	int rc;

	buf_init(&error, &c->arena.as_mem);
	rc = store_unseal(sealed->store, abandoned->store, &error);
	if (rc != OK) {
		complain("%s", buf_text(&error));
		return rc == E_STATE ? EXIT_REFUSED : EXIT_FAILED;
	}
	if (c->json)
		buf_put_text(&c->out, "{\"unsealed\":true}\n");
	else
		buf_printf(&c->out, "The store is unsealed. %s\n",
			   abandoned->store
				   ? "Its copy can no longer run; remove it."
				   : "Never start treatyd with its copy.");
	return EXIT_OK;
}

int command_store_unseal(struct cli *c, const struct args *a)
{
	const bool force = args_flag(a, "force");
	const char *password;
	struct side sealed, abandoned;
	int rc;

	if (force == (a->n_words == 2)) {
		complain(
			"name the copy, so that it can be checked and disabled; or, if it no longer exists, pass --force instead");
		return EXIT_USAGE;
	}
	if (!read_store_password(c, args_text(a, "password-file"), &password))
		return EXIT_USAGE;
	side_init(&sealed, c, a->words[0], password);
	side_init(&abandoned, c, force ? "" : a->words[1], password);
	rc = open_existing(&sealed);
	if (rc == EXIT_OK && !force)
		rc = open_existing(&abandoned);
	if (rc == EXIT_OK)
		rc = unseal(&sealed, &abandoned);
	side_close(&abandoned);
	side_close(&sealed);
	return rc;
}

int command_store_copy(struct cli *c, const struct args *a)
{
	const char *password = NULL;
	struct copy_run x = { .copied = { 0 } };
	int rc;

	if (!read_store_password(c, args_text(a, "password-file"), &password))
		return EXIT_USAGE;
	side_init(&x.from, c, a->words[0], password);
	side_init(&x.to, c, a->words[1], password);
	rc = open_existing(&x.from);
	if (rc == EXIT_OK)
		rc = is_database(x.to.where)
			     ? open_database(&x.to, x.from.coordinator)
			     : open_folder(&x.to, true);
	if (rc == EXIT_OK)
		rc = copy_store(&x);
	side_close(&x.to);
	side_close(&x.from);
	return rc;
}

/* ---- for backup and restore (backup.c) ---- */

static int open_snapshot(struct side *s)
{
	const struct store_remote_options options = {
		.place = { .url = s->where,
			   .password = s->password,
			   .timeout_ms = TIMEOUT_MS },
		.snapshot = true,
		.node = NODE,
		.coordinator = "",
	};
	struct group_view view = { .epoch = 0 };
	struct buf error;

	buf_init(&error, &s->cli->arena.as_mem);
	if (store_group_open(&s->group, &mem_heap, &options.place, &error) !=
		    OK ||
	    store_remote_new(&s->store, &mem_heap, &options, &error) != OK) {
		complain("%s", error.len ? buf_text(&error) : "out of memory");
		return EXIT_USAGE;
	}
	if (store_group_query(s->group, &view) != OK) {
		complain("%s", store_group_error(s->group));
		return EXIT_FAILED;
	}
	if (view.epoch == 0) {
		complain("no coordinator has a store in this database");
		return EXIT_NOT_FOUND;
	}
	s->coordinator = arena_text(&s->cli->arena, view.coordinator);
	return EXIT_OK;
}

/* `file` is the side that is not open yet. */
static int copy_with_file(struct copy_run *x, struct side *file)
{
	struct buf error;
	int rc = open_local_store(&file->store, file->where, true);

	buf_init(&error, &file->cli->arena.as_mem);
	progress_begin(&x->bar, file->cli, "copying", 0);
	if (rc == OK)
		rc = store_copy(x->from.store, x->to.store, &mem_heap, tick, x,
				&x->copied, &error);
	progress_end(&x->bar);
	if (rc == OK)
		return EXIT_OK;
	complain("%s", error.len ? buf_text(&error) : "out of memory");
	return rc == E_STATE || rc == E_INVALID ? EXIT_REFUSED : EXIT_FAILED;
}

int copy_from_snapshot(struct cli *c, const char *url, const char *password,
		       const char *path, const char **coordinator)
{
	struct copy_run x = { .copied = { 0 } };
	int rc;

	side_init(&x.from, c, url, password);
	side_init(&x.to, c, path, NULL);
	rc = open_snapshot(&x.from);
	if (rc == EXIT_OK)
		rc = copy_with_file(&x, &x.to);
	if (rc == EXIT_OK)
		*coordinator = x.from.coordinator;
	side_close(&x.from);
	side_close(&x.to);
	return rc;
}

int copy_into_database(struct cli *c, const char *path, const char *coordinator,
		       const char *url, const char *password)
{
	struct copy_run x = { .copied = { 0 } };
	int rc;

	side_init(&x.from, c, path, NULL);
	side_init(&x.to, c, url, password);
	rc = open_database(&x.to, coordinator);
	if (rc == EXIT_OK)
		rc = copy_with_file(&x, &x.from);
	if (rc == EXIT_FAILED && x.copied.rows > 0)
		complain(
			"the restored store is incomplete: remove its tables before you try again");
	side_close(&x.to);
	side_close(&x.from);
	return rc;
}
