#include "tc/store/remote/remote_kind.h"

#include <poll.h>

/* ---- where ---- */

int farplace_init(struct far_place *p, const struct mem *mem,
		  const struct store_place *place, struct buf *error)
{
	bool secret = place->password && place->password[0];
	int rc;

	*p = (struct far_place){ .mem = mem,
				 .timeout_ms = place->timeout_ms,
				 .seen = place->seen,
				 .accepted = place->accepted };
	rc = farkind_find(place->url, &p->kind, error);
	if (rc == OK)
		rc = p->kind->read_url(p, place->url, error);
	if (rc == OK && secret)
		p->password = mem_text(mem, bytes_of(place->password));
	if (rc == OK &&
	    (!p->url || !p->schema || !p->name || (secret && !p->password)))
		rc = E_NOMEM;
	if (rc != OK)
		farplace_fini(p);
	return rc;
}

void farplace_fini(struct far_place *p)
{
	if (!p->mem)
		return;
	if (p->password)
		explicit_bzero(p->password, strlen(p->password));
	mem_free(p->mem, p->password);
	mem_free(p->mem, p->url);
	mem_free(p->mem, p->schema);
	mem_free(p->mem, p->name);
	*p = (struct far_place){ 0 };
}

/* ---- errors ---- */

int farlink_refuse(struct far_link *l, int err, const char *doing,
		   const char *text, const char *advice)
{
	int len = (int)strcspn(text, "\n");

	buf_clear(&l->error);
	buf_printf(&l->error, "%s: %s: %.*s%s", l->place->name, doing, len,
		   text, advice);
	return err;
}

const char *farlink_error(struct far_link *l)
{
	return l->error.error ? "out of memory" : buf_text(&l->error);
}

/* ---- a session ---- */

void farlink_init(struct far_link *l, const struct far_place *place,
		  int stop_fd)
{
	*l = (struct far_link){ .place = place,
				.stop_fd = stop_fd,
				.timeout_ms = place->timeout_ms };
	buf_init(&l->error, place->mem);
}

void farlink_close(struct far_link *l)
{
	if (l->session)
		l->place->kind->close(l->session);
	l->session = NULL;
	l->kept = false;
}

void farlink_fini(struct far_link *l)
{
	if (!l->place)
		return;
	farlink_close(l);
	buf_fini(&l->error);
}

bool farlink_rest(const struct far_link *l, uint64_t ms)
{
	struct pollfd stop = { l->stop_fd, POLLIN, 0 };

	return poll(&stop, 1, (int)ms) > 0;
}

int farlink_run(struct far_link *l, const char *doing,
		struct far_statement *statements, size_t n)
{
	int rc = OK;

	l->why = FAR_OTHER;
	l->warned = l->over = false;
	if (!l->session)
		rc = l->place->kind->open(l);
	if (rc == OK)
		rc = l->place->kind->run(l, doing, statements, n);
	if (rc == OK)
		return OK;
	farstatements_clear(statements, n);
	if (rc == E_CLOSED || l->over)
		farlink_close(l);
	return rc;
}

/* ---- results ---- */

uint64_t far_number(const struct far_result *r, int row, int column)
{
	return r->kind->number(far_bytes(r, row, column));
}

struct bytes far_bytes(const struct far_result *r, int row, int column)
{
	REQUIRE(row < r->n);
	return r->kind->value(r, row, column);
}

void farresult_clear(struct far_result *r)
{
	if (r->native)
		r->kind->clear(r->native);
	*r = (struct far_result){ 0 };
}

void farstatements_clear(struct far_statement *statements, size_t n)
{
	for (size_t i = 0; i < n; i++)
		farresult_clear(&statements[i].result);
}
