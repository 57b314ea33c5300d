#include "proxy/xid/xid_state.h"

static void copy_xid(char to[XID_LEN_MAX + 1], struct bytes xid)
{
	REQUIRE(xid.len <= XID_LEN_MAX);
	if (xid.len > 0)
		memcpy(to, xid.data, xid.len);
	to[xid.len] = '\0';
}

/* An xid goes into messages and logs, so it must be printable as well. */
static bool is_xid(struct bytes value)
{
	struct bytes coordinator;
	uint64_t number;

	for (size_t i = 0; i < value.len; i++)
		if (value.data[i] <= ' ' || value.data[i] > '~')
			return false;
	return xid_parse(value, &coordinator, &number) == OK;
}

static void make_unsaid(struct xid_state *s)
{
	if (s->pinned)
		return;
	s->said = false;
	s->once = false;
	s->unbound = s->queues = false;
	s->outside_of[0] = '\0';
	s->xid[0] = '\0';
}

void xid_state_init(struct xid_state *s, bool require_xid, const char *pinned)
{
	*s = (struct xid_state){ .strict = require_xid };
	if (!pinned)
		return;
	s->said = true;
	s->pinned = true;
	copy_xid(s->xid, bytes_of(pinned));
}

static int check_value(const struct xid_state *s, struct bytes value,
		       struct buf *why)
{
	if (value.len > 0 && !is_xid(value)) {
		buf_put_text(why,
			     "treaty_xid must be an xid (host:port:number), "
			     "or '' for no global transaction");
		return E_INVALID;
	}
	if (s->pinned && !bytes_equal(value, bytes_of(s->xid))) {
		buf_printf(why,
			   "this connection belongs to global transaction %s "
			   "of `treaty run` and cannot leave it",
			   s->xid);
		return E_STATE;
	}
	return OK;
}

int xid_state_set(struct xid_state *s, struct bytes value, bool once,
		  struct buf *why)
{
	int rc = check_value(s, value, why);

	if (rc != OK) {
		xid_state_set_failed(s);
		return rc;
	}
	s->said = true;
	s->strict = true;
	s->once = once;
	s->preludes = 0;
	s->unbound = s->queues = false;
	s->outside_of[0] = '\0';
	copy_xid(s->xid, value);
	return OK;
}

/* The client meant to join, so its next write must not run unprotected. */
void xid_state_set_failed(struct xid_state *s)
{
	s->strict = true;
	make_unsaid(s);
}

void xid_state_reset(struct xid_state *s)
{
	make_unsaid(s);
}

const char *xid_state_current(const struct xid_state *s)
{
	REQUIRE(s->said || (!*s->xid && !s->pinned));
	return *s->xid ? s->xid : NULL;
}

bool xid_state_may_write(const struct xid_state *s)
{
	return s->said || !s->strict;
}

void xid_state_transaction_ended(struct xid_state *s)
{
	if (s->once)
		make_unsaid(s);
}

void xid_state_prelude_ended(struct xid_state *s, unsigned kind)
{
	REQUIRE(kind < 8);
	if (s->preludes & 1u << kind)
		xid_state_transaction_ended(s);
	s->preludes |= 1u << kind;
}
