#include "tc/core/parts/prepared.h"

#include "base/decimal.h"
#include "base/instant.h"
#include "base/json.h"
#include "base/wire/xa_gid.h"
#include "base/xid.h"

/* libtreaty's application data is "xa1 SESSION …". */
bool prepared_is_libtreaty(struct bytes data)
{
	return bytes_has_prefix(data, BYTES("xa1 "));
}

/* Running out of memory sticks in *out. */
static bool make_gid(struct buf *out, const struct prepared_view *v,
		     struct xa_gid *gid)
{
	struct buf xid;
	int rc;

	if (!prepared_is_libtreaty(v->data))
		return false;
	buf_init(&xid, out->mem);
	xid_format(&xid, v->coordinator, v->gtx);
	rc = buf_error(&xid);
	if (rc == OK)
		rc = xa_gid_make(gid, buf_bytes(&xid), v->branch,
				 decimal_prefix((struct bytes){
					 v->data.data + 4, v->data.len - 4 }));
	buf_fini(&xid);
	if (rc == E_NOMEM)
		out->error = E_NOMEM;
	return rc == OK;
}

/* MySQL's session id has the server's start time in its upper half; PostgreSQL's is a pid. */
static bool is_mysql(const struct xa_gid *gid)
{
	return gid->session > UINT32_MAX;
}

/* As an SQL literal. XA RECOVER shows the two parts as text, so hex is the last resort. */
static void put_literal(struct buf *out, const struct xa_gid *gid)
{
	static const char plain[] =
		"abcdefghijklmnopqrstuvwxyz"
		"ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.:-_[]";

	if (!is_mysql(gid)) {
		buf_put_char(out, '\'');
		xa_gid_put_text(out, gid);
		buf_put_char(out, '\'');
	} else if (gid->gtrid[strspn(gid->gtrid, plain)] == '\0') {
		buf_printf(out, "'%s','%s',%d", gid->gtrid, gid->bqual,
			   XA_FORMAT);
	} else {
		xa_gid_put_parts(out, gid);
	}
}

bool prepared_put_name(struct buf *out, const struct prepared_view *v)
{
	struct xa_gid gid;

	if (!make_gid(out, v, &gid))
		return false;
	put_literal(out, &gid);
	return true;
}

bool prepared_put_statement(struct buf *out, const struct prepared_view *v)
{
	struct xa_gid gid;

	if (!v->decided || !make_gid(out, v, &gid))
		return false;
	buf_printf(out, is_mysql(&gid) ? "XA %s " : "%s PREPARED ",
		   v->commits ? "COMMIT" : "ROLLBACK");
	put_literal(out, &gid);
	return true;
}

void prepared_put_json(struct json *j, const struct prepared_view *v)
{
	struct buf text;

	if (!v->is)
		return;
	buf_init(&text, j->out->mem);
	json_object(j, "prepared");
	json_text_or_null(j, "decision",
			  bytes_of(!v->decided  ? ""
				   : v->commits ? "commit"
						: "rollback"));
	(void)prepared_put_name(&text, v);
	json_text_or_null(j, "name", buf_bytes(&text));
	text.len = 0; /* an error stays */
	(void)prepared_put_statement(&text, v);
	json_text_or_null(j, "statement", buf_bytes(&text));
	if (v->forgotten_wall_ms > 0) {
		text.len = 0;
		instant_put(&text, v->forgotten_wall_ms);
		json_text(j, "remembered_until", buf_bytes(&text));
	}
	json_end(j);
	if (buf_error(&text) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&text);
}

void prepared_put_resource(struct buf *out, struct bytes database)
{
	buf_put_text(out, XA_PREFIX);
	buf_put(out, database);
}

uint64_t prepared_wait_ends_ms(uint64_t decided_ms)
{
	return decided_ms + XA_COMMIT_WAIT_MS;
}
