#include "tc/door/keeping.h"

#include "base/credential.h"
#include "base/instant.h"
#include "tc/core/parts/document.h"

static const enum row_table tables[BOOK_KINDS] = {
	[BOOK_USER] = ROW_USER,
	[BOOK_TOKEN] = ROW_TOKEN,
	[BOOK_KEY] = ROW_APP_KEY,
};

static enum row_table table_of(enum book_kind kind)
{
	REQUIRE((unsigned)kind < BOOK_KINDS);
	return tables[kind];
}

int keep_kind(enum row_table table, enum book_kind *kind)
{
	for (int k = 0; k < BOOK_KINDS; k++) {
		if (tables[k] == table) {
			*kind = (enum book_kind)k;
			return OK;
		}
	}
	return E_NOTFOUND;
}

/* What makes the row readable for whoever looks into the store. */
static struct bytes name_of(const struct book_entry *e)
{
	switch (e->kind) {
	case BOOK_USER:
		return e->user.name;
	case BOOK_TOKEN:
		return e->token.label;
	default:
		return e->key.application;
	}
}

static struct effect audit_effect(const struct door_port *port,
				  const struct audit *audit)
{
	struct effect fx = { .type = FX_AUDIT,
			     .forced = true,
			     .audit = *audit };

	fx.audit.wall_ms = port->wall_ms(port->ctx);
	return fx;
}

/* ---- what the audit log says of an entry ---- */

void keep_put_scopes(struct json *j, unsigned scopes)
{
	json_array(j, "scopes");
	for (unsigned s = 1; s <= SCOPES_ALL; s <<= 1)
		if (scopes & s)
			json_text(j, NULL, bytes_of(scope_name(s)));
	json_end(j);
}

static void put_expiry(struct json *j, uint64_t wall_ms)
{
	json_raw(j, "expires_at", wall_ms ? BYTES("\"") : BYTES("null"));
	if (wall_ms) {
		instant_put(j->out, wall_ms);
		buf_put_char(j->out, '"');
	}
}

/* Opens an object with what the entry permits. It names each member, so no secret gets in. */
static void open_access(struct json *j, const char *side,
			const struct book_entry *e)
{
	json_object(j, side);
	switch (e->kind) {
	case BOOK_USER:
		json_text(j, "role", bytes_of(role_name((int)e->user.role)));
		json_bool(j, "disabled", e->user.disabled);
		json_bool(j, "must_change", e->user.must_change);
		break;
	case BOOK_TOKEN:
		json_id(j, "id", e->id);
		keep_put_scopes(j, e->token.scopes);
		put_expiry(j, e->token.expires_wall_ms);
		break;
	default:
		json_array(j, "resources");
		for (size_t i = 0; i < e->key.n_rules; i++)
			json_masked(j, NULL, e->key.rules[i]);
		if (e->key.n_rules == 0)
			json_text(j, NULL, BYTES("*"));
		json_end(j);
		json_bool(j, "own_transactions", e->key.own_only);
		if (e->key.backoffice)
			json_bool(j, "backoffice", true);
		put_expiry(j, e->key.expires_wall_ms);
	}
}

/* Begins the detail with the caller's members, and the entry as it is. `old` may be NULL. */
static void begin_detail(struct json *j, struct buf *out,
			 const struct audit *audit,
			 const struct book_entry *old)
{
	buf_init(out, &mem_heap);
	json_reopen(j, out, audit->detail);
	if (old) {
		open_access(j, "before", old);
		json_end(j);
	}
}

/* The book has changed by now, so without memory the caller's detail has to do. */
static int keep_with_detail(const struct door_port *port, struct effect fx[2],
			    const struct audit *audit, struct json *j)
{
	json_end(j);
	fx[1] = audit_effect(port, audit);
	if (buf_error(j->out) == OK)
		fx[1].audit.detail = buf_bytes(j->out);
	return port->keep(port->ctx, fx, 2);
}

/* ---- storing ---- */

#define HANGS_MS 3000

/* Better a clear word at once, while nothing has changed yet, than to wait for an
 * answer that may not come. */
static bool store_hangs(const struct door_port *port)
{
	const struct store *s = port->store ? port->store(port->ctx) : NULL;

	return s && store_waits_ms(s) > HANGS_MS;
}

int keep_audit(const struct door_port *port, const struct audit *audit)
{
	struct effect fx = audit_effect(port, audit);

	if (store_hangs(port))
		return E_CLOSED;
	return port->keep(port->ctx, &fx, 1);
}

/*
 * The book first: it can refuse, also for want of memory, and what is stored
 * could not be taken back. Who learns of it before it is durable can do nothing
 * with that which is durable earlier; and after a failed keep nobody is answered any
 * more.
 */
int keep_entry(const struct door_port *port, enum book_kind kind, uint64_t id,
	       struct bytes body, const struct audit *audit, uint64_t *id_out)
{
	struct effect fx[2] = { { .type = FX_PUT, .forced = audit != NULL } };
	struct book *book = port->auth->book;
	const struct book_entry *e = id ? book_find(book, kind, id) : NULL;
	struct buf detail;
	struct json j;
	int rc;

	if (store_hangs(port))
		return E_CLOSED;
	if (id == 0)
		id = book_next_id(book);
	if (audit)
		begin_detail(&j, &detail, audit, e);
	rc = book_put(book, kind, id, body);
	if (rc == OK) {
		e = book_find(book, kind, id);
		fx[0].row = (struct row){ .table = table_of(kind),
					  .id = id,
					  .name = name_of(e),
					  .body = body };
		if (id_out)
			*id_out = id;
	}
	if (!audit)
		return rc == OK ? port->keep(port->ctx, fx, 1) : rc;
	if (rc == OK) {
		open_access(&j, "after", e);
		json_end(&j);
		rc = keep_with_detail(port, fx, audit, &j);
	}
	buf_fini(&detail);
	return rc;
}

int keep_drop(const struct door_port *port, enum book_kind kind, uint64_t id,
	      const struct audit *audit)
{
	struct effect fx[2] = { { .type = FX_DELETE, .forced = true } };
	struct book *book = port->auth->book;
	struct buf detail;
	struct json j;
	int rc;

	if (store_hangs(port))
		return E_CLOSED;
	begin_detail(&j, &detail, audit, book_find(book, kind, id));
	fx[0].row = (struct row){ .table = table_of(kind), .id = id };
	rc = book_drop(book, kind, id);
	if (rc == OK)
		rc = keep_with_detail(port, fx, audit, &j);
	buf_fini(&detail);
	return rc;
}
