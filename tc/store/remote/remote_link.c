#include "tc/store/remote/remote_kind.h"

#include <poll.h>

/* ---- the location ---- */

int remote_place_init(struct remote_place *p, const struct mem *mem,
		      const struct store_place *place, struct buf *error)
{
	bool secret = place->password && place->password[0];
	int rc;

	*p = (struct remote_place){ .mem = mem,
				    .timeout_ms = place->timeout_ms,
				    .seen = place->seen,
				    .guard = place->guard,
				    .any_state = place->any_state,
				    .accepted = place->accepted,
				    .read_secret = place->read_secret };
	rc = remote_kind_find(place->url, &p->kind, error);
	if (rc == OK)
		rc = p->kind->read_url(p, place->url, error);
	if (rc == OK && secret)
		p->password = mem_text(mem, bytes_of(place->password));
	if (rc == OK) {
		p->last_host = mem_alloc(mem, sizeof *p->last_host);
		rc = p->last_host ? OK : E_NOMEM;
	}
	if (rc == OK && place->password_file) {
		p->password_file =
			mem_text(mem, bytes_of(place->password_file));
		rc = p->password_file ? OK : E_NOMEM;
	}
	if (rc == OK &&
	    (!p->url || !p->schema || !p->name || (secret && !p->password)))
		rc = E_NOMEM;
	if (rc != OK)
		remote_place_fini(p);
	return rc;
}

void remote_place_fini(struct remote_place *p)
{
	if (!p->mem)
		return;
	if (p->password)
		explicit_bzero(p->password, strlen(p->password));
	mem_free(p->mem, p->password);
	mem_free(p->mem, p->password_file);
	mem_free(p->mem, (void *)p->last_host);
	mem_free(p->mem, p->url);
	mem_free(p->mem, p->schema);
	mem_free(p->mem, p->name);
	*p = (struct remote_place){ 0 };
}

/* ---- errors ---- */

int remote_link_refuse(struct remote_link *l, int err, const char *doing,
		       const char *text, const char *advice)
{
	int len = (int)strcspn(text, "\n");

	buf_clear(&l->error);
	buf_printf(&l->error, "%s: %s: %.*s%s", l->place->name, doing, len,
		   text, advice);
	return err;
}

const char *remote_link_error(struct remote_link *l)
{
	return l->error.error ? "out of memory" : buf_text(&l->error);
}

/* ---- the connection ---- */

void remote_link_init(struct remote_link *l, const struct remote_place *place,
		      int stop_fd)
{
	*l = (struct remote_link){ .place = place,
				   .stop_fd = stop_fd,
				   .timeout_ms = place->timeout_ms };
	buf_init(&l->error, place->mem);
}

void remote_link_close(struct remote_link *l)
{
	if (l->session)
		l->place->kind->close(l->session);
	l->session = NULL;
	l->kept = false;
}

void remote_link_fini(struct remote_link *l)
{
	if (!l->place)
		return;
	remote_link_close(l);
	buf_fini(&l->error);
}

bool remote_link_rest(const struct remote_link *l, uint64_t ms)
{
	struct pollfd stop = { l->stop_fd, POLLIN, 0 };

	return poll(&stop, 1, (int)ms) > 0;
}

/* Connects with the password that the file holds now, so that a rotation needs no
 * restart. */
static int open_with_password(struct remote_link *l)
{
	const struct remote_place *p = l->place;
	const char *password = p->password;
	struct buf secret, unreadable;
	int rc;

	buf_init(&secret, p->mem);
	buf_init(&unreadable, p->mem);
	if (p->password_file &&
	    p->read_secret(&secret, p->password_file, &unreadable) == OK) {
		const char *text = buf_text(&secret);

		if (buf_error(&secret) == OK)
			password = text[0] ? text : NULL;
	}
	rc = p->kind->open(l, password);
	if (rc != OK && unreadable.len > 0)
		buf_printf(&l->error,
			   "; the password from the start was used, because "
			   "store_password_file is unusable: %s",
			   buf_text(&unreadable));
	if (secret.len > 0)
		explicit_bzero(secret.data, secret.len);
	buf_fini(&secret);
	buf_fini(&unreadable);
	return rc;
}

int remote_link_run(struct remote_link *l, const char *doing,
		    struct remote_statement *statements, size_t n)
{
	int rc = OK;

	l->why = REMOTE_OTHER;
	l->warned = l->over = false;
	if (!l->session && l->one_transaction)
		return remote_link_refuse(
			l, E_IO, doing,
			"the connection was lost, and with it the snapshot",
			"");
	if (!l->session)
		rc = open_with_password(l);
	if (rc == OK)
		rc = l->place->kind->run(l, doing, statements, n);
	if (rc == OK)
		return OK;
	remote_statements_clear(statements, n);
	if (rc == E_CLOSED || l->over)
		remote_link_close(l);
	return rc;
}

/* ---- results ---- */

uint64_t remote_number(const struct remote_result *r, int row, int column)
{
	return r->kind->number(remote_bytes(r, row, column));
}

struct bytes remote_bytes(const struct remote_result *r, int row, int column)
{
	REQUIRE(row < r->n);
	return r->kind->value(r, row, column);
}

void remote_result_clear(struct remote_result *r)
{
	if (r->native)
		r->kind->clear(r->native);
	*r = (struct remote_result){ 0 };
}

void remote_statements_clear(struct remote_statement *statements, size_t n)
{
	for (size_t i = 0; i < n; i++)
		remote_result_clear(&statements[i].result);
}
