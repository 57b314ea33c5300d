#include "tc/store/remote/remote_group.h"

#include "tc/store/remote/store_group_impl.h"

#include <sys/random.h>

#define TRIES 3 /* to take over from a session that holds the row */

/* ---- looking ---- */

int fargroup_lost(struct far_link *l, struct bytes who, uint64_t turn,
		  uint64_t has)
{
	unsigned long long last = turn, there = has;

	buf_clear(&l->error);
	buf_printf(
		&l->error,
		"%s: turns are missing: %.*s saw turn %llu, and there it "
		"ends with %llu. Probably a replica was promoted that did not "
		"have them yet, or a backup was restored. Bring the database "
		"back that has them. If it is gone for good: what was promised "
		"in them is not known any more, and to go on all the same start "
		"treatyd once with --store-accept-loss=%llu",
		l->place->name, (int)who.len, who.data, last, there, last);
	return E_CORRUPT;
}

/* What this node had seen when it asked is there, and becomes what the store says
 * now. (Another thread may have seen more since.) */
static int compare(struct far_link *l, const struct seen_turn *seen,
		   const struct far_state *state, uint64_t mark, uint64_t reach)
{
	const struct seen_turn now = { state->epoch, state->mark, state->turn };

	if (seen->epoch > 0 && (mark != seen->mark || reach < seen->turn))
		return fargroup_lost(l, BYTES("this node"), seen->turn,
				     reach < seen->turn ? reach : 0);
	(void)seen_raise(l->place->seen, &now);
	return OK;
}

static int no_tables(struct far_link *l, const struct seen_turn *seen)
{
	const struct far_state none = { 0 };

	return compare(l, seen, &none, 0, 0);
}

int fargroup_look(struct far_link *l, struct far_state *state,
		  struct far_result *found)
{
	const struct seen_turn seen = seen_last(l->place->seen);
	struct far_args args = { 0 };
	struct far_statement s = { .sql = l->place->kind->sql->look,
				   .args = &args };
	int rc;

	*found = (struct far_result){ 0 };
	*state = (struct far_state){ 0 };
	farargs_number(&args, seen.epoch);
	rc = farlink_run(l, "looking who leads", &s, 1);
	if (l->why == FAR_NO_TABLES)
		return no_tables(l, &seen);
	if (rc != OK)
		return rc;
	if (s.result.n == 0) { /* they are being made */
		farstatements_clear(&s, 1);
		return no_tables(l, &seen);
	}
	if (far_number(&s.result, 0, 0) > STORE_FAR_FORMAT) {
		buf_clear(&l->error);
		buf_printf(&l->error,
			   "%s: a newer treatyd made its tables; update this "
			   "one",
			   l->place->name);
		farstatements_clear(&s, 1);
		return E_VERSION;
	}
	state->epoch = far_number(&s.result, 0, 1);
	state->mark = far_number(&s.result, 0, 2);
	state->turn = far_number(&s.result, 0, 3);
	rc = compare(l, &seen, state, far_number(&s.result, 0, 4),
		     far_number(&s.result, 0, 5));
	*found = s.result;
	if (rc != OK) {
		farstatements_clear(&s, 1);
		*found = (struct far_result){ 0 };
	}
	return rc;
}

/* ---- taking over ---- */

static int try_take(struct far_link *l, const struct far_state *seen,
		    struct bytes node, struct far_state *taken)
{
	struct far_args args = { 0 };
	struct far_statement s = { .sql = l->place->kind->sql->take,
				   .args = &args };
	int rc;

	farargs_number(&args, seen->epoch);
	farargs_number(&args, seen->turn);
	farargs_number(&args, taken->mark);
	farargs_bytes(&args, node);
	rc = farlink_run(l, "taking over", &s, 1);
	if (rc == OK && s.result.changed == 0)
		rc = E_CONFLICT;
	farstatements_clear(&s, 1);
	return rc;
}

int fargroup_take(struct far_link *l, const struct far_state *seen,
		  struct bytes node, struct far_state *taken)
{
	struct far_state next = { seen->epoch + 1, 0, seen->turn };
	struct seen_turn now;
	int rc = OK;

	while (getrandom(&next.mark, sizeof next.mark, 0) !=
	       (ssize_t)sizeof next.mark)
		;
	*taken = next; /* also if the answer is lost */
	if (seen->epoch == 0)
		rc = l->place->kind->make_tables(l);
	if (rc != OK)
		return rc;
	rc = try_take(l, seen, node, taken);
	/* A turn that was sent half, by a leader that stands still, keeps its
	 * row. */
	for (int i = 1; i < TRIES && l->why == FAR_LOCKED; i++) {
		rc = l->place->kind->end_sessions(l, seen->epoch);
		if (rc == OK)
			rc = try_take(l, seen, node, taken);
	}
	if (rc != OK)
		return rc;
	now = (struct seen_turn){ next.epoch, next.mark, next.turn };
	(void)seen_raise(l->place->seen, &now);
	return OK;
}

/* ---- struct store_group_ops ---- */

struct far_group {
	struct store_group base;
	struct far_place place;
	struct far_link link;
	struct far_result found; /* what the last look gave away */
	uint64_t our_mark; /* of the epoch that it took, or may have taken */
};

static struct far_group *self(struct store_group *g)
{
	return CONTAINER_OF(g, struct far_group, base);
}

static const struct far_sql *sql_of(struct store_group *g)
{
	return self(g)->place.kind->sql;
}

/* What callers hear, with the story. */
static int tell(struct far_group *g, int rc)
{
	if (rc == OK || rc == E_CONFLICT || rc == E_NOTFOUND)
		return rc;
	buf_clear(&g->base.error);
	buf_put_text(&g->base.error, farlink_error(&g->link));
	(void)buf_text(&g->base.error);
	return rc == E_CLOSED || rc == E_AGAIN ? E_IO : rc;
}

static int look(struct store_group *base, struct group_view *out)
{
	struct far_group *g = self(base);
	struct far_state state;
	int rc;

	farresult_clear(&g->found);
	rc = fargroup_look(&g->link, &state, &g->found);
	if (rc != OK)
		return tell(g, rc);
	*out = (struct group_view){ .epoch = state.epoch, .turn = state.turn };
	if (g->found.n == 0)
		return OK;
	out->coordinator = far_bytes(&g->found, 0, LOOK_COORDINATOR);
	out->leader = far_bytes(&g->found, 0, LOOK_LEADER);
	out->agents = far_bytes(&g->found, 0, LOOK_AGENTS);
	out->http = far_bytes(&g->found, 0, LOOK_HTTP);
	out->session = far_number(&g->found, 0, LOOK_SESSION) != 0;
	out->released = far_number(&g->found, 0, LOOK_RELEASED) != 0;
	out->next = far_bytes(&g->found, 0, LOOK_NEXT);
	out->lease_ms = far_number(&g->found, 0, LOOK_LEASE);
	out->ours = state.epoch > 0 && state.mark == g->our_mark;
	return OK;
}

/* One statement that changes something, or `none`. */
static int change(struct far_group *g, const char *doing, const char *sql,
		  const struct far_args *args, int none)
{
	struct far_statement s = { .sql = sql, .args = args };
	int rc = farlink_run(&g->link, doing, &s, 1);

	if (rc == OK && s.result.changed == 0)
		rc = none;
	farstatements_clear(&s, 1);
	return tell(g, rc);
}

static int release(struct store_group *base, uint64_t epoch, struct bytes next)
{
	struct far_args args = { 0 };

	farargs_number(&args, epoch);
	farargs_bytes(&args, next);
	farargs_number(&args, self(base)->our_mark);
	return change(self(base), "giving the group up", sql_of(base)->release,
		      &args, E_CONFLICT);
}

static int put_node(struct store_group *base, const struct group_node *node)
{
	uint64_t seen = seen_last(self(base)->place.seen).turn;
	struct far_args args = { 0 };

	farargs_bytes(&args, node->name);
	farargs_bytes(&args, node->agents);
	farargs_bytes(&args, node->http);
	farargs_bytes(&args, node->version);
	farargs_bytes(&args, node->state);
	farargs_number(&args, seen > node->seen_turn ? seen : node->seen_turn);
	farargs_number(&args, node->lease_ms);
	return change(self(base), "telling of this node",
		      sql_of(base)->put_node, &args, E_IO);
}

static int drop_node(struct store_group *base, struct bytes name)
{
	struct far_args args = { 0 };

	farargs_bytes(&args, name);
	return change(self(base), "removing a node", sql_of(base)->drop_node,
		      &args, E_NOTFOUND);
}

/* Of those that saw more than there is, who saw the most. */
static int find_witness(const struct far_result *nodes, uint64_t turn)
{
	int found = -1;

	for (int i = 0; i < nodes->n; i++) {
		uint64_t seen = far_number(nodes, i, 5);

		if (seen > turn &&
		    (found < 0 || seen > far_number(nodes, found, 5)))
			found = i;
	}
	return found;
}

/* An operator's word counts more than that of any node. */
static int drop_witnesses(struct far_group *g, const struct far_result *nodes,
			  uint64_t turn)
{
	int rc = OK;

	for (int i = 0; rc == OK && i < nodes->n; i++)
		if (far_number(nodes, i, 5) > turn)
			rc = drop_node(&g->base, far_bytes(nodes, i, 0));
	return rc == E_NOTFOUND ? OK : rc;
}

/* Who misses turns says so in the store before it ends (watch_warn()). A later turn
 * than ours may also mean that somebody is at work. */
static int ask_nodes(struct far_group *g, uint64_t turn)
{
	struct far_statement s = { .sql = g->place.kind->sql->nodes };
	int rc = farlink_run(&g->link, "asking what its nodes saw", &s, 1);
	int witness = rc == OK ? find_witness(&s.result, turn) : -1;
	struct far_state now;

	if (witness >= 0) {
		uint64_t seen = far_number(&s.result, witness, 5);

		farresult_clear(&g->found);
		rc = fargroup_look(&g->link, &now, &g->found);
		if (rc == OK && now.turn != turn)
			rc = E_CONFLICT;
		else if (rc == OK && seen == g->place.accepted)
			rc = drop_witnesses(g, &s.result, turn);
		else if (rc == OK)
			rc = fargroup_lost(&g->link,
					   far_bytes(&s.result, witness, 0),
					   seen, turn);
	}
	farstatements_clear(&s, 1);
	return rc;
}

static int take(struct store_group *base, uint64_t epoch, uint64_t turn,
		struct bytes node, uint64_t *taken)
{
	struct far_group *g = self(base);
	const struct far_state seen = { epoch, 0, turn };
	struct far_state next;
	int rc = epoch > 0 ? ask_nodes(g, turn) : OK;

	if (rc != OK)
		return tell(g, rc);
	rc = fargroup_take(&g->link, &seen, node, &next);
	if (rc != E_CONFLICT)
		g->our_mark = next.mark;
	if (rc == OK)
		*taken = next.epoch;
	return tell(g, rc);
}

static int nodes(struct store_group *base,
		 void (*each)(void *ctx, const struct group_node *), void *ctx)
{
	struct far_group *g = self(base);
	struct far_statement s = { .sql = sql_of(base)->nodes };
	int rc = farlink_run(&g->link, "reading its nodes", &s, 1);

	for (int i = 0; rc == OK && i < s.result.n; i++) {
		const struct group_node node = {
			.name = far_bytes(&s.result, i, 0),
			.agents = far_bytes(&s.result, i, 1),
			.http = far_bytes(&s.result, i, 2),
			.version = far_bytes(&s.result, i, 3),
			.state = far_bytes(&s.result, i, 4),
			.seen_turn = far_number(&s.result, i, 5),
			.lease_ms = far_number(&s.result, i, 6),
			.silent_ms = far_number(&s.result, i, 7),
		};

		each(ctx, &node);
	}
	farstatements_clear(&s, 1);
	return tell(g, rc);
}

static int copies(struct store_group *base, enum group_copies *out)
{
	struct far_group *g = self(base);

	return tell(g, g->place.kind->copies(&g->link, out));
}

static void close_group(struct store_group *base)
{
	struct far_group *g = self(base);

	farresult_clear(&g->found);
	farlink_fini(&g->link);
	farplace_fini(&g->place);
	buf_fini(&base->error);
	mem_free(base->mem, g);
}

static const struct store_group_ops ops = {
	.look = look,
	.take = take,
	.release = release,
	.put_node = put_node,
	.nodes = nodes,
	.drop_node = drop_node,
	.copies = copies,
	.close = close_group,
};

int fargroup_open(struct store_group **out, const struct mem *mem,
		  const struct store_place *place, struct buf *error)
{
	struct far_group *g = mem_alloc(mem, sizeof *g);
	int rc;

	if (!g)
		return E_NOMEM;
	g->base.ops = &ops;
	g->base.mem = mem;
	buf_init(&g->base.error, mem);
	rc = farplace_init(&g->place, mem, place, error);
	if (rc != OK) {
		close_group(&g->base);
		return rc;
	}
	farlink_init(&g->link, &g->place, -1);
	*out = &g->base;
	return OK;
}
