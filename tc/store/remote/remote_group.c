#include "tc/store/remote/remote_group.h"

#include "base/os/clock.h"
#include "tc/store/remote/remote_identity.h"
#include "tc/store/remote/store_group_impl.h"

#include <sys/random.h>

#define TRIES 3 /* to take over from a session that locks the row */

/* ---- looking ---- */

int remote_group_lost(struct remote_link *l, struct bytes who, uint64_t batch,
		      uint64_t has)
{
	unsigned long long last = batch, there = has;

	buf_clear(&l->error);
	buf_printf(&l->error,
		   "%s: batches are missing: %.*s saw batch %llu, but "
		   "the store ends at batch %llu. Probably a lagging "
		   "replica was promoted or a backup was restored. "
		   "Bring back the database that has them. If it is "
		   "gone for good, the decisions in them are lost; to "
		   "continue anyway, start treatyd once with "
		   "--store-accept-loss=%llu",
		   l->place->name, (int)who.len, who.data, last, there, last);
	return E_CORRUPT;
}

/* Checks that the store has everything up to `seen`, and raises the high-water mark.
 * `seen` was read before the query, because another thread may have raised it since. */
static int check_seen(struct remote_link *l,
		      const struct high_water_batch *seen,
		      const struct remote_state *state, uint64_t mark,
		      uint64_t reach)
{
	const struct high_water_batch now = { state->epoch, state->mark,
					      state->batch };

	if (seen->epoch > 0 && (mark != seen->mark || reach < seen->batch))
		return remote_group_lost(l, BYTES("this node"), seen->batch,
					 reach < seen->batch ? reach : 0);
	(void)high_water_raise(l->place->seen, &now);
	return OK;
}

static int no_tables(struct remote_link *l, const struct high_water_batch *seen)
{
	const struct remote_state none = { 0 };

	return check_seen(l, seen, &none, 0, 0);
}

int remote_group_query(struct remote_link *l, struct remote_state *state,
		       struct remote_result *found)
{
	const struct high_water_batch seen = high_water_last(l->place->seen);
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = l->place->kind->sql->query_view,
				      .args = &args };
	int rc;

	*found = (struct remote_result){ 0 };
	*state = (struct remote_state){ 0 };
	remote_args_number(&args, seen.epoch);
	rc = remote_link_run(l, "reading the leader", &s, 1);
	if (l->why == REMOTE_NO_TABLES)
		return no_tables(l, &seen);
	if (rc != OK)
		return rc;
	if (s.result.n == 0) { /* the tables are being created */
		remote_statements_clear(&s, 1);
		return no_tables(l, &seen);
	}
	if (store_format_of((int64_t)remote_number(&s.result, 0, 0)) >
	    STORE_REMOTE_FORMAT) {
		buf_clear(&l->error);
		buf_printf(&l->error,
			   "%s: its tables have the schema of a later treatyd "
			   "release; upgrade this node",
			   l->place->name);
		remote_statements_clear(&s, 1);
		return E_VERSION;
	}
	state->epoch = remote_number(&s.result, 0, 1);
	state->mark = remote_number(&s.result, 0, 2);
	state->batch = remote_number(&s.result, 0, 3);
	rc = check_seen(l, &seen, state, remote_number(&s.result, 0, 4),
			remote_number(&s.result, 0, 5));
	*found = s.result;
	if (rc != OK) {
		remote_statements_clear(&s, 1);
		*found = (struct remote_result){ 0 };
	}
	return rc;
}

/* ---- taking over ---- */

static int try_take(struct remote_link *l, const struct remote_state *seen,
		    struct bytes node, struct remote_state *taken)
{
	struct remote_args args = { 0 }, carry = { 0 };
	struct remote_statement s[] = {
		{ .sql = l->place->kind->sql->take, .args = &args },
		{ .sql = l->place->kind->sql->digest_carry, .args = &carry },
	};
	int rc;

	remote_args_number(&args, seen->epoch);
	remote_args_number(&args, seen->batch);
	remote_args_number(&args, taken->mark);
	remote_args_bytes(&args, node);
	remote_args_number(&carry, seen->epoch);
	remote_args_number(&carry, taken->mark);
	rc = remote_link_run(l, "taking over", s, ARRAY_LEN(s));
	if (rc == OK && s[0].result.changed == 0)
		rc = E_CONFLICT;
	remote_statements_clear(s, ARRAY_LEN(s));
	return rc;
}

int remote_group_take(struct remote_link *l, const struct remote_state *seen,
		      struct bytes node, struct remote_state *taken)
{
	struct remote_state next = { seen->epoch + 1, 0, seen->batch };
	struct high_water_batch now;
	int rc = OK;

	while (getrandom(&next.mark, sizeof next.mark, 0) !=
	       (ssize_t)sizeof next.mark)
		;
	*taken = next; /* also if the response is lost */
	if (seen->epoch == 0)
		rc = l->place->kind->make_tables(l);
	if (rc == OK)
		rc = remote_identity_admit(l, ADMIT_TAKE);
	if (rc != OK)
		return rc;
	rc = try_take(l, seen, node, taken);
	/* A frozen leader's half-sent batch keeps the row locked. */
	for (int i = 1; i < TRIES && l->why == REMOTE_LOCKED; i++) {
		rc = l->place->kind->end_sessions(l, seen->epoch);
		if (rc == OK)
			rc = try_take(l, seen, node, taken);
	}
	if (rc != OK)
		return rc;
	now = (struct high_water_batch){ next.epoch, next.mark, next.batch };
	(void)high_water_raise(l->place->seen, &now);
	return OK;
}

/* ---- struct store_group_ops ---- */

struct remote_group {
	struct store_group base;
	struct remote_place place;
	struct remote_link link;
	struct remote_result found; /* backs the last view */
	uint64_t our_mark; /* of the epoch that it took, or may have taken */
	bool admitted;     /* the store's identity was checked … */
	uint64_t admitted_mark; /* … in this epoch */
	bool witness_dropped;   /* see drop_own_witness() */
};

static struct remote_group *self(struct store_group *g)
{
	return CONTAINER_OF(g, struct remote_group, base);
}

static const struct remote_sql *sql_of(struct store_group *g)
{
	return self(g)->place.kind->sql;
}

/* Maps a link's error to that of store_group.h, and copies its text. */
static int map_link_error(struct remote_group *g, int rc)
{
	if (rc == OK || rc == E_CONFLICT || rc == E_NOTFOUND)
		return rc;
	buf_clear(&g->base.error);
	buf_put_text(&g->base.error, remote_link_error(&g->link));
	(void)buf_text(&g->base.error);
	return rc == E_CLOSED || rc == E_AGAIN ? E_IO : rc;
}

/* Adds the server's clock and its wait for a replica to the view. A server that refuses
 * the query leaves both unknown, and the election works without them. */
static int read_status(struct remote_group *g, struct group_view *out)
{
	struct remote_status status;
	uint64_t began_ms = clock_ms();
	int rc = g->place.kind->status(&g->link, &status);
	int64_t half_trip_ms = (int64_t)(clock_ms() - began_ms) / 2 + 1;

	out->clock_error_ms = INT64_MAX / 2;
	if (rc != OK)
		return rc == E_IO ? OK : rc;
	out->replica_wait_ms = status.replica_wait_ms;
	out->put_node_waits = g->place.kind->put_node_waits;
	out->clock_offset_ms = (int64_t)status.wall_ms -
			       ((int64_t)clock_wall_ms() - half_trip_ms);
	out->clock_error_ms = half_trip_ms;
	return OK;
}

/* The identity changes only in an epoch that a tool took. The first check comes before the
 * query, because the high-water mark does not apply to a copy of the store. The node is bound
 * after it, because only that mark tells whether a node of 0.2.0 has the right store. */
static int query_and_admit(struct remote_group *g, struct remote_state *state)
{
	int rc =
		g->admitted ? OK : remote_identity_admit(&g->link, ADMIT_CHECK);

	if (rc == OK)
		rc = remote_group_query(&g->link, state, &g->found);
	if (rc == E_CORRUPT && !g->admitted)
		buf_put_text(
			&g->link.error,
			" (but first check that the setting store names the right database)");
	if (rc != OK || (g->admitted && g->admitted_mark == state->mark))
		return rc;
	rc = remote_identity_admit(&g->link, ADMIT_BIND);
	if (rc == OK) {
		g->admitted = true;
		g->admitted_mark = state->mark;
	}
	return rc;
}

static int query_view(struct store_group *base, struct group_view *out)
{
	struct remote_group *g = self(base);
	struct remote_state state;
	int rc;

	remote_result_clear(&g->found);
	rc = query_and_admit(g, &state);
	if (rc != OK)
		return map_link_error(g, rc);
	*out = (struct group_view){ .epoch = state.epoch,
				    .batch = state.batch };
	rc = read_status(g, out);
	if (rc != OK || g->found.n == 0)
		return map_link_error(g, rc);
	out->coordinator = remote_bytes(&g->found, 0, LOOK_COORDINATOR);
	out->leader = remote_bytes(&g->found, 0, LOOK_LEADER);
	out->agents = remote_bytes(&g->found, 0, LOOK_AGENTS);
	out->http = remote_bytes(&g->found, 0, LOOK_HTTP);
	out->session = remote_number(&g->found, 0, LOOK_SESSION) != 0;
	out->released = remote_number(&g->found, 0, LOOK_RELEASED) != 0;
	out->next = remote_bytes(&g->found, 0, LOOK_NEXT);
	out->lease_ms = remote_number(&g->found, 0, LOOK_LEASE);
	out->ours = state.epoch > 0 && state.mark == g->our_mark;
	return OK;
}

/* Runs one statement. Returns `none` if it changes no row. */
static int exec_update(struct remote_group *g, const char *doing,
		       const char *sql, const struct remote_args *args,
		       int none)
{
	struct remote_statement s = { .sql = sql, .args = args };
	int rc = remote_link_run(&g->link, doing, &s, 1);

	if (rc == OK && s.result.changed == 0)
		rc = none;
	remote_statements_clear(&s, 1);
	return map_link_error(g, rc);
}

static int release(struct store_group *base, uint64_t epoch, struct bytes next)
{
	struct remote_args args = { 0 };

	remote_args_number(&args, epoch);
	remote_args_bytes(&args, next);
	remote_args_number(&args, self(base)->our_mark);
	return exec_update(self(base), "resigning as leader",
			   sql_of(base)->release, &args, E_CONFLICT);
}

static int drop_node(struct store_group *base, struct bytes name)
{
	struct remote_args args = { 0 };

	remote_args_bytes(&args, name);
	return exec_update(self(base), "removing a node",
			   sql_of(base)->drop_node, &args, E_NOTFOUND);
}

/* A node may have recorded a loss after the leader's takeover removed the other witnesses.
 * Once it has accepted that loss, its row must not stop the next takeover. Without a leader
 * the row stays, for check_nodes(). */
static int drop_own_witness(struct remote_group *g, struct bytes name)
{
	struct remote_statement s = { .sql = g->place.kind->sql->nodes };
	int rc;

	if (!g->place.accepted || g->witness_dropped || g->found.n == 0 ||
	    remote_number(&g->found, 0, LOOK_SESSION) == 0)
		return OK;
	rc = map_link_error(
		g, remote_link_run(&g->link, "reading its nodes", &s, 1));
	for (int i = 0; rc == OK && i < s.result.n; i++)
		if (bytes_equal(remote_bytes(&s.result, i, 0), name) &&
		    remote_number(&s.result, i, 5) == g->place.accepted)
			rc = drop_node(&g->base, name);
	remote_statements_clear(&s, 1);
	g->witness_dropped = rc == OK || rc == E_NOTFOUND;
	return g->witness_dropped ? OK : rc;
}

static int put_node(struct store_group *base, const struct group_node *node)
{
	uint64_t seen = high_water_last(self(base)->place.seen).batch;
	struct remote_args args = { 0 };
	int rc = drop_own_witness(self(base), node->name);

	if (rc != OK)
		return rc;
	remote_args_bytes(&args, node->name);
	remote_args_bytes(&args, node->agents);
	remote_args_bytes(&args, node->http);
	remote_args_bytes(&args, node->version);
	remote_args_bytes(&args, node->state);
	remote_args_number(&args,
			   seen > node->seen_batch ? seen : node->seen_batch);
	remote_args_number(&args, node->lease_ms);
	return exec_update(self(base), "registering this node",
			   sql_of(base)->put_node, &args, E_IO);
}

/* The node that saw the highest batch beyond `batch`, or -1. */
static int find_witness(const struct remote_result *nodes, uint64_t batch)
{
	int found = -1;

	for (int i = 0; i < nodes->n; i++) {
		uint64_t seen = remote_number(nodes, i, 5);

		if (seen > batch &&
		    (found < 0 || seen > remote_number(nodes, found, 5)))
			found = i;
	}
	return found;
}

/* Removes those nodes, once an operator has accepted the loss. */
static int drop_witnesses(struct remote_group *g,
			  const struct remote_result *nodes, uint64_t batch)
{
	int rc = OK;

	for (int i = 0; rc == OK && i < nodes->n; i++)
		if (remote_number(nodes, i, 5) > batch)
			rc = drop_node(&g->base, remote_bytes(nodes, i, 0));
	return rc == E_NOTFOUND ? OK : rc;
}

/* A node that finds batches missing records that in the store before it exits
 * (election_report_lost_batches()). But a node that saw a later batch may also mean that the leader is
 * alive. */
static int check_nodes(struct remote_group *g, uint64_t batch)
{
	struct remote_statement s = { .sql = g->place.kind->sql->nodes };
	int rc = remote_link_run(&g->link, "reading the nodes' last batches",
				 &s, 1);
	int witness = rc == OK ? find_witness(&s.result, batch) : -1;
	struct remote_state now;

	if (witness >= 0) {
		uint64_t seen = remote_number(&s.result, witness, 5);

		remote_result_clear(&g->found);
		rc = remote_group_query(&g->link, &now, &g->found);
		if (rc == OK && now.batch != batch)
			rc = E_CONFLICT;
		else if (rc == OK && seen == g->place.accepted)
			rc = drop_witnesses(g, &s.result, batch);
		else if (rc == OK)
			rc = remote_group_lost(
				&g->link, remote_bytes(&s.result, witness, 0),
				seen, batch);
	}
	remote_statements_clear(&s, 1);
	return rc;
}

static int take(struct store_group *base, uint64_t epoch, uint64_t batch,
		struct bytes node, uint64_t *taken)
{
	struct remote_group *g = self(base);
	const struct remote_state seen = { epoch, 0, batch };
	struct remote_state next;
	int rc = epoch > 0 ? check_nodes(g, batch) : OK;

	if (rc != OK)
		return map_link_error(g, rc);
	rc = remote_group_take(&g->link, &seen, node, &next);
	if (rc != E_CONFLICT)
		g->our_mark = next.mark;
	if (rc == OK)
		*taken = next.epoch;
	return map_link_error(g, rc);
}

static int nodes(struct store_group *base,
		 void (*each)(void *ctx, const struct group_node *), void *ctx)
{
	struct remote_group *g = self(base);
	struct remote_statement s = { .sql = sql_of(base)->nodes };
	int rc = remote_link_run(&g->link, "reading its nodes", &s, 1);

	for (int i = 0; rc == OK && i < s.result.n; i++) {
		const struct group_node node = {
			.name = remote_bytes(&s.result, i, 0),
			.agents = remote_bytes(&s.result, i, 1),
			.http = remote_bytes(&s.result, i, 2),
			.version = remote_bytes(&s.result, i, 3),
			.state = remote_bytes(&s.result, i, 4),
			.seen_batch = remote_number(&s.result, i, 5),
			.lease_ms = remote_number(&s.result, i, 6),
			.silent_ms = remote_number(&s.result, i, 7),
		};

		each(ctx, &node);
	}
	remote_statements_clear(&s, 1);
	return map_link_error(g, rc);
}

static int copies(struct store_group *base, enum group_copies *out)
{
	struct remote_group *g = self(base);

	return map_link_error(g, g->place.kind->copies(&g->link, out));
}

static void close_group(struct store_group *base)
{
	struct remote_group *g = self(base);

	remote_result_clear(&g->found);
	remote_link_fini(&g->link);
	remote_place_fini(&g->place);
	buf_fini(&base->error);
	mem_free(base->mem, g);
}

static const struct store_group_ops ops = {
	.query_view = query_view,
	.take = take,
	.release = release,
	.put_node = put_node,
	.nodes = nodes,
	.drop_node = drop_node,
	.copies = copies,
	.close = close_group,
};

int remote_group_open(struct store_group **out, const struct mem *mem,
		      const struct store_place *place, struct buf *error)
{
	struct remote_group *g = mem_alloc(mem, sizeof *g);
	int rc;

	if (!g)
		return E_NOMEM;
	g->base.ops = &ops;
	g->base.mem = mem;
	buf_init(&g->base.error, mem);
	rc = remote_place_init(&g->place, mem, place, error);
	if (rc != OK) {
		close_group(&g->base);
		return rc;
	}
	remote_link_init(&g->link, &g->place, -1);
	*out = &g->base;
	return OK;
}
