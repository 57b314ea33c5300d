#include "rm-agent/at/postgres/one_trip.h"

#include "rm-agent/at/image/undeclared.h"
#include "rm-agent/at/image/unproven.h"
#include "rm-agent/at/postgres/audit.h"
#include "rm-agent/at/postgres/one_trip_sql.h"
#include "rm-agent/at/session/branch_sql.h"
#include "rm-agent/db/pg/pg.h"
#include "rm-agent/db/value_rule.h"

/* What is sent, in this order. */
enum { BEGIN, REMEMBER, STATEMENT, DEFERRED, UNDO, COMMIT };

int treaty_at_one_trip(struct treaty_at *at, bool on)
{
	if (!at)
		return agent_fail(E_INVALID,
				  "treaty_at_one_trip: no connection");
	if (on && !at->backend->write_in_one_trip)
		return at_fail(
			at, E_UNSUPPORTED,
			"treaty_at_one_trip() is for PostgreSQL; leave the call out");
	at->one_trip = on;
	return OK;
}

/* ---- which statements ---- */

static bool is_utf8(struct pg_db *p, const char *setting)
{
	return bytes_equal(bytes_of(p->transport->parameter(p, setting)),
			   BYTES("UTF8"));
}

static bool connection_fits(struct treaty_at *at)
{
	struct pg_db *p = pg_of(at->db);

	return p->transport->version(p) >= 110000 && /* sha256() */
	       is_utf8(p, "server_encoding") && is_utf8(p, "client_encoding") &&
	       db_state(at->db) == DB_IDLE && !at->link.seata &&
	       at_resource_has_home(at->resource) &&
	       !at_resource_guard(at->resource);
}

static bool may_change(const struct work *w, const size_t *columns, size_t n)
{
	for (size_t i = 0; i < n; i++) {
		const struct column *c = &w->target->table->columns[columns[i]];

		if (c->generated ||
		    work_assigns(w, w->st->assigns, w->st->n_assigns, c->name))
			return true;
	}
	return false;
}

/* Only one that has gone the usual way before, which refuses what is to be refused. */
static bool table_fits(struct work *w)
{
	const struct sql_table *named = &w->st->target;
	struct treaty_at *at = w->at;
	const struct catalog_table *c;

	if (!targets_has(&at->targets, named->schema.text, named->name.text) ||
	    targets_get(&at->targets, at->db, named->schema.text,
			named->name.text, &w->target) != OK)
		return false;
	c = &w->target->cat;
	if (!w->target->checked || c->on_update != CATALOG_OK || c->sets ||
	    c->temporary || c->keyless || c->row_security || c->n_derived > 0 ||
	    unproven_may_refuse(w) || undeclared_checks_images(w) ||
	    (c->partitioned && /* pg_partition_tree() */
	     pg_of(at->db)->transport->version(pg_of(at->db)) < 120000) ||
	    may_change(w, c->table->key, c->table->n_key))
		return false;
	for (size_t i = 0; i < c->n_uniques; i++)
		if (may_change(w, c->uniques[i].columns, c->uniques[i].n))
			return false;
	for (size_t i = 0; i < c->n_links; i++)
		if (may_change(w, c->links[i].ours, c->links[i].n))
			return false;
	for (size_t i = 0; i < c->n_rules; i++)
		for (size_t k = 0; k < c->rules[i].n; k++)
			if (may_change(w, &c->rules[i].parts[k].column, 1))
				return false;
	return one_trip_sql(
		w->target,
		at_resource_sql(at->resource)->text[UNDO_LOG_INSERT_MADE]);
}

static bool value_of(const struct work *w, const struct sql_expr *e,
		     const struct column *c, struct value *out)
{
	const struct at_run *run = w->run;
	size_t number;

	*out = (struct value){ c->class, e->text };
	if (e->simple == SQL_NUMBER || e->simple == SQL_STRING)
		return one_trip_is_exact(
			c, e->text,
			e->simple == SQL_NUMBER ? BYTES("bigint") : BYTES(""));
	if (e->simple != SQL_PARAM)
		return false;
	number = w->st->params[e->param].number;
	/* Where it stands as well, it may get a type that compares otherwise. */
	for (size_t i = 0; i < w->st->n_params; i++)
		if (i != e->param && w->st->params[i].number == number)
			return false;
	if (number == 0 || number > run->n_params ||
	    run->params[number - 1].type == VALUE_NULL ||
	    run->params[number - 1].type == VALUE_BYTES)
		return false;
	out->data = run->params[number - 1].data;
	if (!run->types)
		return one_trip_is_exact(c, out->data, BYTES(""));
	/* One without a name may be any of the application's own. */
	return run->types[number - 1].len > 0 &&
	       one_trip_is_exact(c, out->data, run->types[number - 1]);
}

/* A row that has nothing but the key which the condition names; or NULL. */
static const struct value *named_row(const struct work *w)
{
	const struct table *t = w->target->table;
	struct value *row = arena_array(w->arena, t->n_columns, sizeof *row);

	for (size_t k = 0; row && k < t->n_key; k++) {
		const struct column *c = &t->columns[t->key[k]];
		bool found = false;

		for (size_t i = 0; !found && i < w->st->n_equals; i++) {
			const struct sql_equal *e = &w->st->equals[i];

			found = bytes_equal(e->column.name.text, c->name) &&
				value_of(w, &e->value, c, &row[t->key[k]]);
		}
		if (!found)
			return NULL;
	}
	return row;
}

/* ---- the trip ---- */

/* False: no memory. */
static bool line_up(struct work *w, const struct value *row)
{
	const struct record *r = &w->at->local.record;
	const struct target *t = w->target;
	const size_t n_key = t->table->n_key;
	struct value *v = arena_array(w->arena, TRIP_KEY + n_key, sizeof *v);
	struct bytes coordinator;
	const struct value branch = value_of_number(w->arena, r->branch);
	struct buf opening, audit;
	uint64_t number;

	REQUIRE(xid_parse(r->xid, &coordinator, &number) == OK);
	buf_init(&opening, &w->arena->as_mem);
	record_put_opening(&opening, r);
	buf_init(&audit, &w->arena->as_mem);
	audit_put_except_target(&audit, w);
	if (!v || buf_error(&audit) != OK || !branch.data.data ||
	    buf_error(&opening) != OK)
		return false;
	v[0] = (struct value){ VALUE_TEXT, r->xid };
	v[1] = (struct value){ VALUE_TEXT, coordinator };
	v[2] = branch;
	v[TRIP_OPENING] = (struct value){ VALUE_TEXT, buf_bytes(&opening) };
	v[TRIP_AUDIT] = (struct value){ VALUE_TEXT, buf_bytes(&audit) };
	v[TRIP_PROBE] = (struct value){ VALUE_TEXT, t->cat.probe };
	for (size_t k = 0; k < n_key; k++)
		v[TRIP_KEY + k] = row[t->table->key[k]];
	w->ahead = (struct at_ahead){
		.stmts[BEGIN] = { .sql = BYTES("BEGIN") },
		.stmts[REMEMBER] = { .sql = t->remember_sql,
				     .params = &v[TRIP_KEY],
				     .n_params = n_key,
				     .keep = true },
		.stmts[DEFERRED] = { .sql = BYTES(AUDIT_FIRE_DEFERRED),
				     .keep = true },
		.stmts[UNDO] = { .sql = t->undo_sql,
				 .params = v,
				 .n_params = TRIP_KEY + n_key,
				 .keep = true },
		.stmts[COMMIT] = { .sql = BYTES("COMMIT") },
		.n = STATEMENT,
		.n_behind = COMMIT - STATEMENT,
	};
	return true;
}

static int run_pipelined(struct work *w)
{
	struct treaty_at *at = w->at;
	int rc;

	local_move(at, LOCAL_EV_START);
	w->run->request.ahead = &w->ahead;
	rc = w->run->run(w->run, BYTES(""), false, w->arena, &w->done);
	w->run->request.ahead = NULL;
	w->ran = true;
	if (rc == OK)
		return OK;
	w->class = db_error(at->db)->class;
	/* The driver refuses bad data before it sends anything. */
	if ((w->class != DB_DATA || w->ahead.done > 0) &&
	    db_commit_is_unclear(at->db))
		return local_unknown(at);
	if (w->run->result.native)
		return rc;
	if ((w->ahead.done == STATEMENT && rc != E_AGAIN) ||
	    w->class == DB_CANCELLED)
		return at_fail_db(at, rc, "running the statement");
	/* The usual way finds out what is the matter, and says it. */
	w->run->drop(w->run);
	w->ran = false;
	at->stats.retries++;
	return E_AGAIN;
}

int one_trip_write(struct work *w, struct agent_conflict *conflict)
{
	const struct sql_statement *st = w->st;
	struct treaty_at *at = w->at;
	const struct value *row;
	uint64_t branch = 0;
	int rc;

	w->arena = &at->local.arena;
	if (st->kind != SQL_UPDATE || st->with.len || st->from.span.len ||
	    st->returning.len || !w->run->shape.takes_ahead ||
	    !at->link.began(w->tx) || !connection_fits(at) || !table_fits(w))
		return E_AGAIN;
	/* Its other reads could not be checked before the COMMIT. */
	if (at->wait_keys &&
	    (st->n_reads > 0 || at->trust.reads != FUNCTION_READS_NOTHING))
		return E_AGAIN;
	row = named_row(w);
	image_init(&w->before, w->arena, w->target->table);
	if (!row || local_enter(at, w->tx) != OK ||
	    image_add(&w->before, row, NULL) != OK ||
	    record_add(&at->local.record, ITEM_UPDATE, &w->before,
		       &w->before) != OK ||
	    branch_sql_note(at, st, w->target->table, 0) != OK)
		return E_AGAIN;
	rc = local_register(at, w->tx, 0, &branch, conflict);
	if (rc == OK)
		rc = line_up(w, row) ? run_pipelined(w) : E_AGAIN;
	if (rc == OK && w->done.matched > 0)
		at->stats.branches++;
	else if (branch && rc != E_UNKNOWN)
		at->link.failed(at->link.ctx, w->tx, branch);
	local_abandon(at); /* what has failed is still open */
	return rc;
}
