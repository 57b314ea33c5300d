#include "tc/host/binding.h"

#include "base/log.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#define FILE_NAME "store-id"
#define LOCAL     "sqlite"

static int refuse_data_dir(const struct binding *b, struct buf *error,
			   const char *fmt, ...) PRINTF_LIKE(3, 4);

static int refuse_data_dir(const struct binding *b, struct buf *error,
			   const char *fmt, ...)
{
	va_list args;

	buf_clear(error);
	buf_printf(error, "%s: ", b->config->data_dir);
	va_start(args, fmt);
	buf_vprintf(error, fmt, args);
	va_end(args);
	return E_INVALID;
}

static bool has_file(const struct binding *b, const char *name)
{
	char path[PATH_MAX];
	struct stat st;

	(void)snprintf(path, sizeof path, "%s/%s", b->config->data_dir, name);
	return stat(path, &st) == 0 && st.st_size > 0;
}

/* ---- the file ---- */

/* Reads "NAME NUMBER\n". Returns the next line, or NULL. */
static const char *parse_number(const char *at, const char *name, int base,
				uint64_t *out)
{
	char *end;

	if (!at || strncmp(at, name, strlen(name)) != 0)
		return NULL;
	at += strlen(name);
	*out = strtoull(at, &end, base);
	return end > at && *end == '\n' ? end + 1 : NULL;
}

static int read_binding(struct binding *b, struct buf *error)
{
	struct buf text;
	const char *at;
	int rc;

	buf_init(&text, b->dir->mem);
	rc = data_dir_read(b->dir, FILE_NAME, &text);
	at = parse_number(buf_text(&text), "id ", 16, &b->id);
	at = parse_number(at, "generation ", 10, &b->generation);
	if (rc == OK && at && b->id != 0 && strncmp(at, "store ", 6) == 0) {
		store_location(b->location,
			       (struct bytes){ (const uint8_t *)at + 6,
					       strcspn(at + 6, "\n") });
		b->remote = strcmp(b->location, LOCAL) != 0;
	} else if (rc != E_NOTFOUND) {
		(void)refuse_data_dir(
			b, error,
			"the file `" FILE_NAME
			"`, which names this directory's store, is unreadable or damaged; check its owner and mode, or make sure that the setting store is right and remove the file");
		rc = rc == OK ? E_CORRUPT : rc;
	}
	buf_fini(&text);
	return rc == E_NOTFOUND ? OK : rc;
}

int binding_keep(struct binding *b, const struct store_identity *identity,
		 struct buf *error)
{
	char location[STORE_LOCATION_MAX], text[STORE_LOCATION_MAX + 80];
	struct buf old;
	bool same;

	store_location(location, bytes_of(b->config->store_url));
	(void)snprintf(text, sizeof text,
		       "id %016llx\ngeneration %llu\nstore %s\n",
		       (unsigned long long)identity->id,
		       (unsigned long long)identity->generation, location);
	buf_init(&old, b->dir->mem);
	same = data_dir_read(b->dir, FILE_NAME, &old) == OK &&
	       strcmp(buf_text(&old), text) == 0;
	buf_fini(&old);
	if (same)
		return OK;
	if (strcmp(location, LOCAL) == 0)
		data_dir_remove(b->dir, "seen");
	if (data_dir_write(b->dir, FILE_NAME, bytes_of(text)) != OK) {
		(void)refuse_data_dir(b, error,
				      "cannot write the file `" FILE_NAME
				      "`; check that the disk isn't full");
		return E_IO;
	}
	b->id = identity->id;
	b->generation = identity->generation;
	memcpy(b->location, location, sizeof location);
	LOG_INFO("the data directory is bound to its store",
		 LOG_S("store", location),
		 LOG_U("generation", identity->generation));
	return OK;
}

/* ---- checks ---- */

static int check_same_store(const struct binding *b,
			    const struct store_identity *found,
			    struct buf *error)
{
	const char *what = "an outdated copy of it";
	char location[STORE_LOCATION_MAX];

	if (b->id == 0 ||
	    (found->id == b->id && found->generation >= b->generation))
		return OK;
	if (found->id != b->id)
		what = found->id ? "another store" : "no store, or another one";
	store_location(location, bytes_of(b->config->store_url));
	return refuse_data_dir(
		b, error,
		"this data directory belongs to store %016llx, last seen at store = %s, but store = %s holds %s; correct the setting or put the right store back. To use this one deliberately, %s",
		(unsigned long long)b->id, b->location, location, what,
		strcmp(location, LOCAL) == 0
			? "remove the file `" FILE_NAME "`"
			: "give this node an empty data directory");
}

/* `peeked` is the result of store_sqlite_peek(). */
static int check_local(const struct binding *b, int peeked,
		       const struct store_identity *file, struct buf *error)
{
	if (peeked == E_IO)
		return OK; /* the load says what is wrong with it */
	if (file->generation > b->generation && (!b->id || file->id == b->id))
		return OK; /* the store was moved or restored here */
	if (b->remote || has_file(b, "seen"))
		return refuse_data_dir(
			b, error,
			"this data directory belongs to a node of a cluster with a remote store%s%s, but the setting store is missing or says sqlite; set it again, or use an empty data directory for an independent coordinator%s",
			b->remote ? " at " : "", b->remote ? b->location : "",
			peeked == OK
				? ". Only if its treaty.db is the current store, because version 0.2.0 copied it back, remove the files `seen` and `" FILE_NAME
				  "`"
				: "");
	/* In its first run 0.2.0 may keep even the tables in the WAL. */
	if (peeked != OK &&
	    (b->id || (peeked == E_STATE && has_file(b, "coordinator"))))
		return refuse_data_dir(
			b, error,
			"treaty.db is missing or empty, although a coordinator has run here; put all files of the store (treaty.db*) back together, or restore a backup. For a new store, use an empty data directory");
	return check_same_store(b, file, error);
}

/* The directory has had no remote store so far. */
static int check_first_remote(struct binding *b, int peeked,
			      const struct store_identity *file,
			      struct buf *error)
{
	if (peeked == E_NOTFOUND || peeked == E_STATE ||
	    file->state == STORE_INCOMPLETE)
		return OK;
	if (file->state != STORE_SEALED)
		return refuse_data_dir(
			b, error,
			"the setting store names a database, but this data directory has a local store, whose transactions would be abandoned; stop treatyd and move it with `treaty store copy %s URL`, or remove the setting. If the database already holds it (copied by version 0.2.0, or restored), or it is not needed, move treaty.db* and `" FILE_NAME
			"` out of the directory",
			b->config->data_dir);
	b->id = file->id;
	b->generation = file->moved_generation;
	memcpy(b->location, file->moved_to, sizeof b->location);
	return OK;
}

static int guard_check(struct store_guard *g, struct store_identity *identity,
		       struct buf *error)
{
	struct binding *b = CONTAINER_OF(g, struct binding, guard);
	int rc;

	/* A store restored from a dump of 0.2.0 has no identity, and neither has a lost one.
	 * The high-water mark refuses both, until an operator accepts the loss. */
	if (identity->id == 0 && (high_water_last(b->seen).epoch > 0 ||
				  b->config->store_accept_loss)) {
		identity->id = b->id;
		identity->generation = b->generation;
		return OK;
	}
	rc = check_same_store(b, identity, error);
	if (rc != OK || b->id == 0 || identity->generation == b->generation)
		return rc;
	/* A copy numbers its epochs and batches anew. */
	if (high_water_reset(b->seen) != OK) {
		(void)refuse_data_dir(b, error, "cannot write the file `seen`");
		return E_IO;
	}
	return binding_keep(b, identity, error);
}

static int guard_bind(struct store_guard *g,
		      const struct store_identity *identity, struct buf *error)
{
	return binding_keep(CONTAINER_OF(g, struct binding, guard), identity,
			    error);
}

int binding_open(struct binding *b, const struct config *config,
		 struct data_dir *dir, struct buf *error)
{
	const bool local = strcmp(config->store_url, LOCAL) == 0;
	const char *path = buf_text(&dir->store);
	struct store_identity file;
	int rc, peeked;

	*b = (struct binding){ .guard = { guard_check, guard_bind },
			       .config = config,
			       .dir = dir };
	rc = read_binding(b, error);
	if (rc != OK || (!local && b->remote))
		return rc;
	/* Version 0.2.0 ran here as a node, after any binding to a local store. It may have left
	 * the source of its copy behind, unsealed. */
	if (!local && has_file(b, "seen")) {
		b->id = b->generation = 0;
		return OK;
	}
	peeked = store_sqlite_peek(path, &file);
	if (!local)
		return check_first_remote(b, peeked, &file, error);
	rc = store_identity_check(&file, path, error);
	return rc == OK ? check_local(b, peeked, &file, error) : rc;
}
