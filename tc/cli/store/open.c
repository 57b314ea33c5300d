#include "tc/cli/store/open.h"

#include "tc/cli/say.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

static int no_store(void)
{
	complain("no store given: pass a FILE or --data-dir DIR, or set "
		 "TREATY_DATA_DIR");
	return EXIT_USAGE;
}

static int find_path(struct offline *o, const char *where, const char *data_dir)
{
	const char *dir = data_dir ? data_dir : getenv("TREATY_DATA_DIR");
	struct stat st;

	if (where && data_dir) {
		complain("pass --data-dir DIR or a FILE, not both");
		return EXIT_USAGE;
	}
	/* A folder is what people name; so is the file in it. */
	if (where && stat(where, &st) == 0 && S_ISDIR(st.st_mode))
		dir = where;
	else if (where)
		dir = NULL;
	else if (!dir || !*dir)
		return no_store();
	if (dir)
		buf_printf(&o->path, "%s/treaty.db", dir);
	else
		buf_put_text(&o->path, where);
	return EXIT_OK;
}

/* The lock that treatyd holds as long as it runs (tc/host/data_dir.h). */
static int take_lock(struct offline *o, bool make)
{
	char *copy = arena_text(&o->cli->arena, buf_bytes(&o->path));
	const char *path = cli_format(o->cli, "%s/lock", dirname(copy));

	o->lock = open(path, O_RDWR | O_CLOEXEC | (make ? O_CREAT : 0), 0600);
	if (o->lock >= 0 && flock(o->lock, LOCK_EX | LOCK_NB) != 0) {
		complain("a treatyd is using %s; stop it first, or use a copy "
			 "of its directory",
			 buf_text(&o->path));
		return EXIT_REFUSED;
	}
	if (o->lock < 0 && make) {
		complain("%s: %s", path, strerror(errno));
		return EXIT_FAILED;
	}
	return EXIT_OK;
}

static int exit_of(int err)
{
	switch (err) {
	case OK:
		return EXIT_OK;
	case E_NOTFOUND:
		return EXIT_NOT_FOUND;
	case E_CONFLICT:
	case E_VERSION:
		return EXIT_REFUSED;
	default:
		return EXIT_FAILED;
	}
}

int offline_complain(const struct offline *o, int err)
{
	complain("%s", store_reader_error(o->reader));
	return exit_of(err);
}

int offline_open(struct offline *o, struct cli *c, const char *where,
		 const char *data_dir, bool lock)
{
	struct buf error;
	int rc;

	*o = (struct offline){ .cli = c, .lock = -1 };
	buf_init(&o->path, &c->arena.as_mem);
	buf_init(&error, &c->arena.as_mem);
	rc = find_path(o, where, data_dir);
	if (rc == EXIT_OK && access(buf_text(&o->path), F_OK) == 0)
		rc = take_lock(o, lock);
	if (rc != EXIT_OK)
		return rc;
	rc = store_reader_open(&o->reader, &mem_heap, buf_text(&o->path),
			       &error);
	if (rc != OK) {
		complain("%s", buf_text(&error));
		return exit_of(rc);
	}
	rc = store_reader_size(o->reader, &o->size);
	return rc == OK ? EXIT_OK : offline_complain(o, rc);
}

void offline_close(struct offline *o)
{
	store_reader_close(o->reader);
	if (o->lock >= 0)
		(void)close(o->lock);
}
