#include "tc/host/source.h"

#include "tc/host/secret/secret_file.h"
#include "tc/store/remote/store_remote.h"

static int read_password(struct buf *out, const struct config *config,
			 struct buf *error)
{
	int rc;

	if (config->store_password_file[0] == '\0')
		return OK;
	buf_put_text(error, "store_password_file: ");
	rc = secret_file_read(out, config->store_password_file, error);
	if (rc == OK)
		buf_clear(error);
	return rc;
}

static struct store_place place_of_store(const struct config *config,
					 struct buf *password)
{
	return (struct store_place){
		.url = config->store_url,
		.password = buf_text(password),
		.timeout_ms = config->store_timeout_ms,
		.password_file = config->store_password_file[0]
					 ? config->store_password_file
					 : NULL,
		.read_secret = secret_file_read,
		.accepted = config->store_accept_loss
	};
}

static void wipe_password(struct buf *password)
{
	if (password->len > 0)
		explicit_bzero(password->data, password->len);
	buf_fini(password);
}

static int check_binding(const struct config *config, struct buf *error)
{
	struct binding binding;
	struct data_dir dir;
	int rc = data_dir_init(&dir, &mem_heap, config->data_dir);

	if (rc == OK)
		rc = binding_open(&binding, config, &dir, error);
	data_dir_close(&dir);
	return rc;
}

int source_check(const struct config *config, struct buf *error)
{
	struct store_group *group = NULL;
	struct store_place place;
	enum store_kind kind;
	struct buf password;
	int rc = store_kind(config->store_url, &kind, error);

	if (rc == OK)
		rc = check_binding(config, error);
	if (rc != OK || kind == STORE_SQLITE)
		return rc;
	buf_init(&password, &mem_heap);
	rc = read_password(&password, config, error);
	place = place_of_store(config, &password);
	if (rc == OK)
		rc = store_group_open(&group, &mem_heap, &place, error);
	store_group_close(group);
	wipe_password(&password);
	return rc;
}

/* Which turn it saw, unless just that loss was accepted. */
static int open_seen(struct source *s, struct data_dir *dir, struct buf *error)
{
	uint64_t accepted = s->config->store_accept_loss;
	struct buf path;
	int rc;

	buf_init(&path, s->mem);
	buf_printf(&path, "%s/seen", buf_text(&dir->path));
	rc = buf_error(&path);
	if (rc == OK)
		rc = high_water_open(&s->place.seen, s->mem, buf_text(&path),
				     error);
	buf_fini(&path);
	s->binding.seen = s->place.seen;
	s->place.guard = &s->binding.guard;
	if (rc != OK || accepted == 0 ||
	    high_water_last(s->place.seen).batch != accepted)
		return rc;
	LOG_WARN("an operator accepted that the store lost batches",
		 LOG_U("last", accepted));
	rc = high_water_reset(s->place.seen);
	if (rc != OK)
		buf_put_text(error, "the file `seen` in the data directory "
				    "cannot be written");
	return rc;
}

int source_open(struct source *s, const struct mem *mem,
		const struct config *config, struct data_dir *dir,
		struct buf *error)
{
	int rc;

	*s = (struct source){ .mem = mem,
			      .config = config,
			      .path = buf_text(&dir->store) };
	buf_init(&s->password, mem);
	rc = store_kind(config->store_url, &s->kind, error);
	if (rc == OK)
		rc = binding_open(&s->binding, config, dir, error);
	if (rc != OK || s->kind == STORE_SQLITE)
		return rc;
	rc = read_password(&s->password, config, error);
	s->place = place_of_store(config, &s->password);
	return rc == OK ? open_seen(s, dir, error) : rc;
}

void source_close(struct source *s)
{
	if (!s->mem)
		return;
	high_water_close(s->place.seen);
	wipe_password(&s->password);
	*s = (struct source){ 0 };
}

int source_group(const struct source *s, struct store_group **out,
		 struct buf *error)
{
	return store_group_open(out, s->mem, &s->place, error);
}

int source_store(const struct source *s, struct store **out, uint64_t epoch,
		 const char *node, const char *coordinator, struct buf *error)
{
	struct store_sqlite_options file = s->config->store;
	const struct store_remote_options shared = {
		.place = s->place,
		.epoch = epoch,
		.node = node,
		.coordinator = coordinator,
		.window_ms = file.window_ms,
		.archive_max = file.archive_max,
		.archive_keep_ms = file.archive_keep_ms,
		.history_max = file.history_max,
		.history_per_gtx_max = file.history_per_gtx_max,
		.history_keep_ms = file.history_keep_ms,
		.audit_max = file.audit_max,
		.audit_keep_ms = file.audit_keep_ms,
	};

	if (s->kind == STORE_REMOTE)
		return store_remote_new(out, s->mem, &shared, error);
	file.path = s->path;
	return store_sqlite_new(out, s->mem, &file);
}
