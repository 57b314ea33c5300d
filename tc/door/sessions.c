#include "tc/door/sessions.h"

#include "base/log.h"
#include "base/tagged.h"

#define VERSION 1

/* A row's id is FIRST_ROW plus the session's. */
#define FIRST_ROW (UINT64_C(1) << 60)
#define ROWS      (UINT64_C(1) << 48)

/* `treaty store dump` reads the tag 1 of every meta row as a number. */
enum session_tag {
	SESSION_EPOCH = 1,
	SESSION_HASH = 2,
	SESSION_USER = 3,
	SESSION_OPENED = 4,
	SESSION_USED = 5,
	SESSION_ROLE = 6,   /* only of an OIDC user */
	SESSION_POLICY = 7, /* likewise: auth.oidc_policy */
};

struct session_record {
	struct bytes hash, user, policy;
	uint64_t epoch, role, opened_wall_ms, used_wall_ms;
};

/* ---- loading ---- */

static bool read_session_field(struct session_record *r, const struct tagged *t)
{
	switch (t->tag) {
	case SESSION_EPOCH:
		return tagged_number(t, UINT64_MAX, &r->epoch);
	case SESSION_HASH:
		r->hash = t->bytes;
		return true;
	case SESSION_USER:
		r->user = t->bytes;
		return true;
	case SESSION_OPENED:
		return tagged_number(t, UINT64_MAX, &r->opened_wall_ms);
	case SESSION_USED:
		return tagged_number(t, UINT64_MAX, &r->used_wall_ms);
	case SESSION_ROLE:
		return tagged_number(t, ROLES - 1, &r->role);
	case SESSION_POLICY:
		r->policy = t->bytes;
		return true;
	default: /* of a later version */
		return true;
	}
}

static bool read_session(struct session_record *r, struct bytes body)
{
	struct reader reader;
	struct tagged t;

	if (tagged_open(&reader, body, VERSION) != OK)
		return false;
	while (tagged_next(&reader, &t))
		if (!read_session_field(r, &t))
			return false;
	return !reader.failed && r->hash.len == SECRET_LEN && r->user.len > 0;
}

/* The result may wrap around, which leaves differences correct. */
static uint64_t monotonic_of(const struct door_port *port, uint64_t wall_ms)
{
	uint64_t wall_now = port->wall_ms(port->ctx);

	return port->now_ms(port->ctx) -
	       (wall_now > wall_ms ? wall_now - wall_ms : 0);
}

int sessions_load(const struct door_port *port, const struct row *row)
{
	static const uint8_t no_hash[SECRET_LEN];
	struct auth *auth = port->auth;
	struct login_view v = { .id = row->id - FIRST_ROW,
				.hash = { no_hash, SECRET_LEN } };
	struct session_record r = { .epoch = 0 };

	if (!auth || row->table != ROW_META || v.id >= ROWS)
		return E_NOTFOUND;
	/* An unreadable session costs a login; it must not prevent the start. */
	if (!read_session(&r, row->body) ||
	    (r.role != ROLE_NONE &&
	     !bytes_equal(r.policy,
			  (struct bytes){ auth->oidc_policy, SECRET_LEN })))
		return login_restore(auth->logins, &v, false);
	if (auth->epoch == 0 || r.epoch < auth->epoch)
		auth->epoch = r.epoch;
	v.hash = r.hash;
	v.user = r.user;
	v.role = (enum role)r.role;
	v.opened_ms = monotonic_of(port, r.opened_wall_ms);
	v.used_ms = monotonic_of(port, r.used_wall_ms);
	return login_restore(auth->logins, &v, true);
}

void sessions_loaded(const struct door_port *port, uint64_t epoch)
{
	struct auth *auth = port->auth;

	if (!auth)
		return;
	if (login_sweep(auth->logins, port->now_ms(port->ctx)) > 0 &&
	    auth->epoch + 1 != epoch) {
		LOG_INFO("login sessions ended: the previous leader did not "
			 "maintain them",
			 LOG_U("sessions_epoch", auth->epoch),
			 LOG_U("epoch", epoch));
		login_close_all(auth->logins);
	}
	auth->epoch = epoch;
	sessions_store(port);
}

/* ---- storing ---- */

static void write_session(struct buf *out, const struct door_port *port,
			  const struct login_view *v)
{
	uint64_t offset = port->wall_ms(port->ctx) - port->now_ms(port->ctx);

	tagged_begin(out, VERSION);
	tagged_put_number(out, SESSION_EPOCH, port->auth->epoch);
	tagged_put_bytes(out, SESSION_HASH, v->hash);
	tagged_put_bytes(out, SESSION_USER, v->user);
	tagged_put_number(out, SESSION_OPENED, v->opened_ms + offset);
	tagged_put_number(out, SESSION_USED, v->used_ms + offset);
	tagged_put_number(out, SESSION_ROLE, (uint64_t)v->role);
	if (v->role != ROLE_NONE)
		tagged_put_bytes(
			out, SESSION_POLICY,
			(struct bytes){ port->auth->oidc_policy, SECRET_LEN });
}

void sessions_store(const struct door_port *port)
{
	enum login_change change;
	struct login_view v;
	struct buf body;

	buf_init(&body, &mem_heap);
	while ((change = login_next_change(port->auth->logins, &v)) !=
	       LOGIN_NO_CHANGE) {
		struct effect fx = { .type = FX_DELETE,
				     .row = { .table = ROW_META,
					      .id = FIRST_ROW + v.id } };

		buf_clear(&body);
		if (change == LOGIN_WRITE)
			write_session(&body, port, &v);
		/* Without memory the row is deleted, and the session ends with this leader. */
		if (change == LOGIN_WRITE && buf_error(&body) == OK) {
			fx.type = FX_PUT;
			fx.row.body = buf_bytes(&body);
		}
		if (port->keep(port->ctx, &fx, 1) != OK)
			break; /* treatyd is exiting, and confirms nothing more */
	}
	buf_fini(&body);
}

size_t sessions_end(const struct door_port *port, struct bytes user,
		    struct bytes but_cookie)
{
	size_t n = login_close_user(port->auth->logins, user, but_cookie);

	sessions_store(port);
	return n;
}
