#include "tests/random/proxy_side.h"

#include "tests/random/calls.h"

#include <libpq-fe.h>
#include <mysql.h>
#include <stdio.h>

static void connect_hands(struct proxy_side *s)
{
	char stranger[400];

	(void)snprintf(stranger, sizeof stranger, "%.*s/elsewhere",
		       (int)(strrchr(s->dsn, '/') - s->dsn), s->dsn);
	for (int i = 0; i < CASE_HANDS; i++)
		s->hands[i] = proxied_connect(
			&s->proxy, s->dialect,
			i == CASE_STRANGER && s->dialect == DIALECT_MYSQL
				? stranger
				: s->dsn);
	if (s->dialect == DIALECT_POSTGRES) {
		PGresult *r =
			PQexec(s->hands[CASE_STRANGER], "SET ROLE stranger");

		REQUIRE(PQresultStatus(r) == PGRES_COMMAND_OK);
		PQclear(r);
	}
}

static void close_hands(struct proxy_side *s)
{
	for (int i = 0; i < CASE_HANDS; i++) {
		if (s->dialect == DIALECT_POSTGRES)
			PQfinish(s->hands[i]);
		else
			mysql_close(s->hands[i]);
	}
}

void proxy_side_open_coordinator(struct proxy_side *s)
{
	struct treaty_options o;

	*s = (struct proxy_side){ .dsn = NULL };
	buf_init(&s->undone, &mem_heap);
	REQUIRE(treatyd_start(&s->treatyd, "--lazy=1ms", NULL));
	treaty_options_init(&o, sizeof o);
	o.address = s->treatyd.agents;
	o.application = "random";
	o.commit_wait_ms = o.rollback_wait_ms = 20000;
	REQUIRE(treaty_open(&s->treaty, &o) == TREATY_OK);
}

void proxy_side_open(struct proxy_side *s, enum dialect dialect,
		     const char *dsn)
{
	/* Nobody gives up a lock while another one waits. */
	const char *const flags[] = { "--lock-wait=1ms", "--retries=1",
				      "--retry-for=1ms",
				      "--weak-durability=yes", NULL };

	proxy_side_open_coordinator(s);
	s->dialect = dialect;
	s->dsn = dsn;
	REQUIRE(proxied_start(&s->proxy, &s->treatyd, dsn,
			      dialect == DIALECT_MYSQL ? "elsewhere" : NULL,
			      flags));
	connect_hands(s);
}

void proxy_side_close(struct proxy_side *s)
{
	if (s->dsn)
		close_hands(s);
	(void)treaty_close(s->treaty);
	REQUIRE(proxied_stop(&s->proxy));
	treatyd_remove(&s->treatyd);
	buf_fini(&s->undone);
}

void proxy_side_reconnect(struct proxy_side *s)
{
	close_hands(s);
	connect_hands(s);
}

struct treaty_tx *proxy_side_begin(struct proxy_side *s)
{
	struct treaty_tx *tx;

	REQUIRE(treaty_begin(s->treaty, "random", 600000, &tx) == TREATY_OK);
	return treaty_unbind(s->treaty);
}

bool proxy_side_end(struct proxy_side *s, struct treaty_tx *tx, bool commit,
		    struct buf *why)
{
	int rc = commit ? treaty_commit(tx) : treaty_rollback(tx, "random");
	int status = treaty_tx_status(tx);
	bool ended = rc == TREATY_OK &&
		     status == (commit ? TREATY_STATUS_COMMITTED
				       : TREATY_STATUS_ROLLBACKED);

	if (!ended)
		buf_printf(why, "the %s of %s leaves it %s: %s\n",
			   commit ? "commit" : "rollback", treaty_xid(tx),
			   treaty_status_name(status),
			   rc == TREATY_OK ? "" : treaty_last_error());
	if (!commit)
		buf_printf(&s->undone, ", '%s'", treaty_xid(tx));
	(void)treaty_release(tx);
	return ended;
}

void proxy_side_ask(struct proxy_side *s, const struct case_step *step,
		    struct treaty_tx *tx, const struct bound *b,
		    struct answer *out)
{
	const struct call call = { .dialect = s->dialect,
				   .prepared = step->call == CALL_PREPARED,
				   .exact = step->ordered };
	void *hand = s->hands[step->who];

	if (!step->keeps_xid)
		REQUIRE(proxied_set(s->dialect, hand,
				    step->block % 2 ? "treaty_xid_once"
						    : "treaty_xid",
				    treaty_xid(tx)));
	call_native(&call, hand, b, out);
	if (out->rc != OK)
		out->rc = proxied_code(out->sqlstate, buf_text(&out->said));
}

void proxy_side_fit_case(struct random_case *c)
{
	for (size_t i = 0; i < c->n_steps; i++)
		if (c->steps[i].call == CALL_NEUTRAL)
			c->steps[i].call = (c->number + i) % 2 ? CALL_PREPARED
							       : CALL_NATIVE;
}
