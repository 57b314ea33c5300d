#include "tc/host/secret/provision.h"

#include "base/json.h"
#include "base/log.h"
#include "tc/auth/auth.h"
#include "tc/door/keeping.h"
#include "tc/door/keyless.h"
#include "tc/host/secret/secret_file.h"

#include <dirent.h>
#include <errno.h>

#define CREATOR BYTES("treatyd")

enum provision_action { PROVISION_CHECK, PROVISION_STORE, PROVISION_WARN };

struct provision_run {
	enum provision_action action;
	const struct door_port *port; /* NULL with PROVISION_CHECK */
	struct book *seen;            /* the files so far, to find conflicts */
	struct buf *error;
};

/* One file. The entry points into `secret`, the file's name and its text. */
struct provided_credential {
	struct book_entry entry;
	uint8_t secret[SECRET_LEN]; /* of a key; of a token, its hash */
};

static bool cut_suffix(struct bytes *name, struct bytes suffix)
{
	if (name->len <= suffix.len ||
	    memcmp(name->data + name->len - suffix.len, suffix.data,
		   suffix.len) != 0)
		return false;
	name->len -= suffix.len;
	return true;
}

/* Returns the text before the separator, trimmed, and leaves the rest. */
static struct bytes next_field(struct bytes *rest, char separator)
{
	const uint8_t *end = memchr(rest->data, separator, rest->len);
	struct bytes field = { rest->data,
			       end ? (size_t)(end - rest->data) : rest->len };

	rest->data += field.len + (end != NULL);
	rest->len -= field.len + (end != NULL);
	while (field.len > 0 && (*field.data == ' ' || *field.data == '\t')) {
		field.data++;
		field.len--;
	}
	return secret_trim(field);
}

/* The parsers return NULL, or what is wrong with the file. */

static const char *parse_token_file(struct provided_credential *c,
				    struct bytes stem, struct bytes text)
{
	struct api_token_record *r = &c->entry.token;
	const uint8_t *dot = memrchr(stem.data, '.', stem.len);
	const size_t n = dot ? (size_t)(dot - stem.data) : 0;

	r->label = (struct bytes){ stem.data, n };
	r->hash = (struct bytes){ c->secret, SECRET_LEN };
	r->created_by = CREATOR;
	if (!dot || api_token_label_check(r->label, NULL) != OK ||
	    scope_parse((struct bytes){ dot + 1, stem.len - n - 1 },
			&r->scopes) != OK)
		return "name it LABEL.SCOPE.token, with the scope " SCOPE_NAMES;
	if (api_token_parse(text, c->secret) != OK)
		return "a token is tty_ and 32 random bytes in base64url without padding";
	return NULL;
}

static const char *parse_key_file(struct provided_credential *c,
				  struct bytes stem, struct bytes text)
{
	struct app_key_record *r = &c->entry.key;
	struct bytes secret = { 0 };

	r->application = stem;
	r->secret = (struct bytes){ c->secret, SECRET_LEN };
	r->created_by = CREATOR;
	while (text.len > 0) {
		struct bytes line = next_field(&text, '\n');
		struct bytes name = next_field(&line, '=');
		struct bytes value = next_field(&line, '\n');

		if (bytes_equal(name, BYTES("application")))
			r->application = value;
		else if (bytes_equal(name, BYTES("key_id")))
			r->key_id = value;
		else if (bytes_equal(name, BYTES("secret")))
			secret = value;
		else if (name.len > 0 && name.data[0] != '#')
			return "a key file has only the lines application, key_id and secret";
	}
	if (r->key_id.len == 0 || secret_of_text(c->secret, secret) != OK)
		return "it needs the lines key_id = NAME and secret = 32 random bytes in base64url without padding";
	return NULL;
}

static bool is_in_book(const struct book *book, const struct book_entry *e)
{
	const struct book_entry *found;

	if (e->kind == BOOK_TOKEN)
		return book_token(book, e->token.hash.data) != NULL;
	found = book_key(book, e->key.application, e->key.key_id);
	return found && secret_equal(found->key.secret, e->key.secret);
}

static int store_credential(const struct door_port *port,
			    const struct book_entry *e, struct bytes row)
{
	const bool token = e->kind == BOOK_TOKEN;
	struct audit audit = { .actor = CREATOR,
			       .action = bytes_of(token ? "token_create"
							: "key_create"),
			       .reason = BYTES("from credentials_dir") };
	struct buf detail;
	struct json j;
	int rc;

	buf_init(&detail, &mem_heap);
	json_init(&j, &detail);
	json_object(&j, NULL);
	if (token) {
		json_text(&j, "whom", e->token.label);
	} else {
		json_text(&j, "application", e->key.application);
		json_text(&j, "key_id", e->key.key_id);
	}
	json_end(&j);
	audit.detail = buf_bytes(&detail);
	rc = buf_error(&detail);
	if (rc == OK)
		rc = keep_entry(port, e->kind, 0, row, &audit, NULL);
	if (rc == OK && !token)
		keyless_note_key(port, e->key.application, false);
	buf_fini(&detail);
	return rc;
}

/* Returns NULL, or why the credential cannot be stored. */
static const char *apply_credential(const struct provision_run *run,
				    struct book_entry *e, const char *path)
{
	const struct door_port *port = run->port;
	const uint64_t now_ms = port ? port->wall_ms(port->ctx) : 0;
	struct buf row;
	int rc;

	if (port && is_in_book(port->auth->book, e))
		return NULL;
	if (run->action == PROVISION_WARN) {
		LOG_WARN(
			"a credential file is ignored, because the store already has users; use treaty token create or treaty key create",
			LOG_S("file", path));
		return NULL;
	}
	buf_init(&row, &mem_heap);
	if (e->kind == BOOK_TOKEN) {
		e->token.created_wall_ms = now_ms;
		api_token_record_put(&row, &e->token);
	} else {
		e->key.created_wall_ms = now_ms;
		app_key_record_put(&row, &e->key);
	}
	rc = buf_error(&row);
	if (rc == OK)
		rc = port ? store_credential(port, e, buf_bytes(&row))
			  : book_put(run->seen, e->kind,
				     book_next_id(run->seen), buf_bytes(&row));
	secret_wipe(row.data, row.len);
	buf_fini(&row);
	switch (rc) {
	case OK:
		return NULL;
	case E_CONFLICT:
		return "another file or a stored credential has the same token or key_id";
	case E_LIMIT:
		return "an application can have at most two keys";
	case E_CORRUPT:
		return "its application or key_id is too long, or is not plain text";
	default:
		return "it cannot be stored: out of memory, or the store does not respond";
	}
}

static int provision_file(const struct provision_run *run, const char *dir,
			  struct bytes name)
{
	struct provided_credential c = { .entry.kind = BOOK_TOKEN };
	const char *wrong = NULL;
	struct bytes stem = name;
	struct buf path, text;
	int rc;

	if (cut_suffix(&stem, BYTES(".key")))
		c.entry = (struct book_entry){ .kind = BOOK_KEY,
					       .key = { .n_rules = 0 } };
	else if (!cut_suffix(&stem, BYTES(".token")))
		return OK;
	buf_init(&path, &mem_heap);
	buf_init(&text, &mem_heap);
	buf_printf(&path, "%s/%.*s", dir, (int)name.len,
		   (const char *)name.data);
	rc = buf_error(&path);
	if (rc == OK)
		rc = secret_file_read(&text, buf_text(&path), run->error);
	if (rc == OK)
		wrong = c.entry.kind == BOOK_KEY
				? parse_key_file(&c, stem, buf_bytes(&text))
				: parse_token_file(&c, stem, buf_bytes(&text));
	if (rc == OK && !wrong)
		wrong = apply_credential(run, &c.entry, buf_text(&path));
	if (wrong) {
		buf_printf(run->error, "%s: %s", buf_text(&path), wrong);
		rc = E_INVALID;
	}
	secret_wipe(&c, sizeof c);
	secret_wipe(text.data, text.len);
	buf_fini(&text);
	buf_fini(&path);
	return rc;
}

static int provision_directory(const struct provision_run *run, const char *dir)
{
	const struct dirent *entry;
	int rc = OK;
	DIR *d;

	if (dir[0] == '\0')
		return OK;
	buf_clear(run->error);
	buf_put_text(run->error, "credentials_dir ");
	d = opendir(dir);
	if (!d) {
		buf_printf(run->error, "%s: %s", dir, strerror(errno));
		return E_IO;
	}
	while (rc == OK && (entry = readdir(d)))
		rc = provision_file(run, dir, bytes_of(entry->d_name));
	(void)closedir(d);
	if (rc == OK)
		buf_clear(run->error);
	return rc;
}

int provision_check(const char *dir, struct buf *error)
{
	struct provision_run run = { .action = PROVISION_CHECK,
				     .error = error };
	struct auth_config config;
	int rc = secret_init();

	auth_config_default(&config);
	if (rc == OK)
		rc = book_new(&run.seen, &mem_heap, config.entries_max, 0);
	if (rc == OK)
		rc = provision_directory(&run, dir);
	book_free(run.seen);
	return rc;
}

int provision_store(const struct door_port *port, const char *dir,
		    struct buf *error)
{
	const struct provision_run run = { PROVISION_STORE, port, NULL, error };
	int rc = provision_check(dir, error);

	return rc == OK ? provision_directory(&run, dir) : rc;
}

void provision_warn_of_ignored(const struct door_port *port, const char *dir)
{
	struct buf error;
	const struct provision_run run = { PROVISION_WARN, port, NULL, &error };

	buf_init(&error, &mem_heap);
	if (provision_directory(&run, dir) != OK)
		LOG_WARN("a credential file is ignored, and is not valid",
			 LOG_S("error", buf_text(&error)));
	buf_fini(&error);
}
