/* Recovery of the remote store: loads the tables' rows, and the pending batches over
 * them. */
#include "tc/store/remote/remote_impl.h"

#include "base/log.h"
#include "tc/store/batch.h"
#include "tc/store/remote/remote_identity.h"

#define ROWS_AT_ONCE    5000
#define BATCHES_AT_ONCE 256
#define TAKE_TRIES      5

/* ---- taking it over ---- */

/* A different coordinator name would make every stored xid unknown. */
static int check_name(struct store_remote *s, struct bytes stored)
{
	if (stored.len == 0 || s->coordinator[0] == '\0' ||
	    bytes_equal(stored, bytes_of(s->coordinator)))
		return OK;
	return store_refuse(&s->base, E_INVALID,
			    "%s: it belongs to coordinator %.*s, but this node "
			    "is configured as %s; set coordinator = %.*s on "
			    "every node of the cluster",
			    s->place.name, (int)stored.len, stored.data,
			    s->coordinator, (int)stored.len, stored.data);
}

/* The leader finds out with its next batch. Retries, because a batch of a leader that has
 * just exited may arrive between the query and the takeover. */
static int take_over(struct store_remote *s, struct remote_state *state)
{
	struct remote_state seen;
	struct remote_result found;
	int rc = E_CONFLICT;

	for (int i = 0; i < TAKE_TRIES && rc == E_CONFLICT; i++) {
		rc = remote_group_query(&s->reader.link, &seen, &found);
		remote_result_clear(&found);
		if (rc == OK)
			rc = remote_group_take(&s->reader.link, &seen,
					       bytes_of(s->node), state);
	}
	if (rc == E_CONFLICT)
		return store_refuse(
			&s->base, rc,
			"%s: another coordinator is using this store",
			s->place.name);
	return rc == OK ? OK : remote_store_refuse(s, &s->reader.link, rc);
}

/* After a database failover that lost our epoch, another node may have taken one with the
 * same number. */
static bool is_ours(struct store_remote *s, const struct remote_state *state)
{
	const struct high_water_batch seen = high_water_last(s->place.seen);

	return seen.epoch != state->epoch || seen.mark == state->mark;
}

/* Records this store's session as the leader of the epoch, and reads where the log and
 * the tables stand. */
static int register_leader_session(struct store_remote *s,
				   struct remote_state *state,
				   uint64_t *checkpointed)
{
	struct remote_args args = { 0 };
	struct remote_statement st = { .sql = s->place.kind->sql->enter,
				       .args = &args };
	int rc;

	remote_args_number(&args, state->epoch);
	remote_args_bytes(&args, bytes_of(s->coordinator));
	rc = remote_link_run(&s->reader.link, "beginning to load", &st, 1);
	if (rc != OK)
		return remote_store_refuse(s, &s->reader.link, rc);
	if (st.result.n == 1)
		state->mark = remote_number(&st.result, 0, 0);
	if (st.result.n == 1 && is_ours(s, state)) {
		state->batch = remote_number(&st.result, 0, 1);
		*checkpointed = remote_number(&st.result, 0, 2);
		s->checkpointer.audit = remote_number(&st.result, 0, 4);
		rc = check_name(s, remote_bytes(&st.result, 0, 3));
	} else {
		rc = store_refuse(&s->base, E_STATE,
				  "%s: another coordinator took over",
				  s->place.name);
	}
	remote_statements_clear(&st, 1);
	return rc;
}

/* ---- pending batches ---- */

static int refuse_damaged_batch(struct store_remote *s, uint64_t number)
{
	return store_refuse(&s->base, E_CORRUPT,
			    "%s: batch %llu is missing or damaged in the table "
			    "treaty_turn; restore a backup",
			    s->place.name, (unsigned long long)number);
}

/* Reads the batch that begins at row *i, and advances *i past it. */
static int take_batch(struct store_remote *s, const struct remote_result *r,
		      int *i, uint64_t number)
{
	uint64_t wall_ms = remote_number(r, *i, 1),
		 checksum = remote_number(r, *i, 2);
	struct batch *b = batch_new(s->base.mem, number, wall_ms,
				    remote_bytes(r, *i, 3).len);
	int rc = OK, first = *i;

	for (; b && *i < r->n && remote_number(r, *i, 0) == number; ++*i)
		buf_put(&b->bytes, remote_bytes(r, *i, 3));
	if (!b || buf_error(&b->bytes) != OK)
		rc = store_refuse(&s->base, E_NOMEM, "out of memory");
	else if (*i == first ||
		 checksum != remote_batch_checksum(number, batch_body(b)))
		rc = refuse_damaged_batch(s, number);
	if (rc == OK)
		window_add(s->checkpointer.base.ahead, b);
	else
		batch_free(b);
	return rc;
}

/* Loads the batches after `from`, up to `to`, into the window. */
static int load_batches(struct store_remote *s, uint64_t from, uint64_t to)
{
	int rc = OK;

	/* No later batch would ever be checkpointed. */
	if (from > to)
		return store_refuse(
			&s->base, E_CORRUPT,
			"%s: the tables have batch %llu, but treaty_group ends at batch %llu; they are from different times: restore a backup",
			s->place.name, (unsigned long long)from,
			(unsigned long long)to);
	while (from < to && rc == OK) {
		struct remote_args args = { 0 };
		struct remote_statement st = {
			.sql = s->place.kind->sql->batches, .args = &args
		};

		remote_args_number(&args, from);
		remote_args_number(&args, BATCHES_AT_ONCE);
		rc = remote_link_run(&s->reader.link, "reading pending batches",
				     &st, 1);
		if (rc != OK)
			return remote_store_refuse(s, &s->reader.link, rc);
		if (st.result.n == 0)
			rc = refuse_damaged_batch(s, from + 1);
		for (int i = 0; i < st.result.n && from < to && rc == OK;)
			rc = take_batch(s, &st.result, &i, ++from);
		remote_statements_clear(&st, 1);
	}
	if (rc == OK && window_index(s->checkpointer.base.ahead) != OK)
		rc = refuse_damaged_batch(s, to);
	return rc;
}

/* ---- rows ---- */

struct loading {
	struct store_remote *s;
	int (*each)(void *ctx, const struct row *row);
	void *ctx;
	uint64_t table; /* of the last row */
	struct remote_digest stored, found;
};

/* Reassembles a long row from its pieces into `whole`. Its own row has no texts, and so a
 * wrong checksum. Without pieces the row is left as it is. */
static int find_long(struct store_remote *s, struct row *row, struct buf *whole)
{
	const uint64_t numbers[] = { (uint64_t)row->table, row->id };
	struct remote_query *q =
		remote_reader_submit(&s->reader, "reading a long row",
				     s->place.kind->sql->row_long, numbers, 2);
	struct effect fx;
	struct reader r;
	uint64_t line;
	int rc = OK;

	if (!q)
		return store_refuse(&s->base, E_NOMEM, "out of memory");
	(void)remote_query_wait(q, WORKER_FOREVER); /* the link times out */
	if (q->rc != OK)
		rc = remote_store_refuse_query(s, q);
	for (int i = 0; rc == OK && i < q->result.n; i++)
		buf_put(whole, remote_bytes(&q->result, i, 0));
	remote_query_free(q);
	if (rc == OK && buf_error(whole) != OK)
		rc = store_refuse(&s->base, E_NOMEM, "out of memory");
	r = reader_of(buf_bytes(whole));
	if (rc == OK && batch_next(&r, &fx, &line) && fx.type == FX_PUT)
		*row = fx.row;
	return rc;
}

static int take_row(struct loading *ld, const struct remote_result *r, int i)
{
	struct store_remote *s = ld->s;
	struct row row = {
		.id = remote_number(r, i, 1),
		.gtx = remote_number(r, i, 2),
		.status = (int)remote_number(r, i, 3),
		.name = remote_bytes(r, i, 4),
		.body = remote_bytes(r, i, 6),
	};
	struct buf whole;
	int rc = OK;

	ld->table = remote_number(r, i, 0);
	row.table =
		ld->table < ROW_TABLES ? (enum row_table)ld->table : ROW_META;
	buf_init(&whole, s->base.mem);
	if (row.body.len == 0 && s->place.kind->sql->row_long &&
	    remote_number(r, i, 5) != row_checksum(&row))
		rc = find_long(s, &row, &whole);
	if (rc == OK && (ld->table >= ROW_TABLES ||
			 remote_number(r, i, 5) != row_checksum(&row)))
		rc = store_refuse(
			&s->base, E_CORRUPT,
			"%s: row %llu of table %llu in treaty_row is damaged "
			"(its checksum is wrong); restore a backup",
			s->place.name, (unsigned long long)row.id,
			(unsigned long long)ld->table);
	if (rc == OK) {
		s->checkpointer.top[row.table] = row.id;
		ld->found.sum += remote_number(r, i, 5);
		/* A pending change overrides the row. */
		if (!window_row(s->checkpointer.base.ahead, row.table, row.id))
			rc = ld->each(ld->ctx, &row);
	}
	buf_fini(&whole);
	return rc;
}

/* Queries the rows after that one. NULL: out of memory. */
static struct remote_query *query_rows(struct store_remote *s, uint64_t table,
				       uint64_t id)
{
	const uint64_t numbers[] = { table, id, ROWS_AT_ONCE };

	return remote_reader_submit(&s->reader, "reading its rows",
				    s->place.kind->sql->rows, numbers, 3);
}

/* Submits the query for the next page (*next, or NULL) before it loads this one, so that
 * the database works meanwhile. */
static int load_portion(struct loading *ld, const struct remote_query *q,
			struct remote_query **next)
{
	const struct remote_result *r = &q->result;
	int rc = OK;

	*next = NULL;
	if (q->rc != OK)
		return remote_store_refuse_query(ld->s, q);
	if (r->n == ROWS_AT_ONCE) {
		*next = query_rows(ld->s, remote_number(r, r->n - 1, 0),
				   remote_number(r, r->n - 1, 1));
		if (!*next)
			return store_refuse(&ld->s->base, E_NOMEM,
					    "out of memory");
	}
	for (int i = 0; i < r->n && rc == OK; i++)
		rc = take_row(ld, r, i);
	return rc;
}

static int load_portions(struct loading *ld)
{
	struct remote_query *q = query_rows(ld->s, 0, 0), *next;
	int rc = OK;

	if (!q)
		return store_refuse(&ld->s->base, E_NOMEM, "out of memory");
	for (; q; q = next) {
		(void)remote_query_wait(
			q, WORKER_FOREVER); /* the link times out */
		rc = load_portion(ld, q, &next);
		remote_query_free(q);
		if (rc != OK && next) {
			remote_query_free(next);
			next = NULL;
		}
	}
	return rc;
}

/* ---- identity and digest (remote_identity.h) ---- */

static int load_identity(struct loading *ld)
{
	struct store_remote *s = ld->s;
	int rc = remote_identity_read(&s->reader.link, &s->base.identity,
				      &ld->stored);

	return rc == OK ? OK : remote_store_refuse(s, &s->reader.link, rc);
}

static int check_digest(struct loading *ld)
{
	const struct remote_digest *stored = &ld->stored, *found = &ld->found;

	if (stored->mark != found->mark ||
	    (stored->sum == found->sum && stored->batch == found->batch))
		return OK;
	return store_refuse(
		&ld->s->base, E_CORRUPT,
		"%s: rows are missing from treaty_row, or old ones came back (the sum of all checksums is wrong): the table was edited, or restored in part; put the rows back or restore a backup, see docs/operate/backup.md",
		ld->s->place.name);
}

/* The checkpointer has not started, so its link is free. */
static int renew_digest(struct loading *ld, uint64_t epoch)
{
	struct remote_link *link = &ld->s->checkpointer.link;
	int rc;

	if (ld->stored.mark == ld->found.mark)
		return OK;
	rc = remote_digest_write(link, epoch, &ld->found);
	return rc == OK ? OK : remote_store_refuse(ld->s, link, rc);
}

/* A load takes many statements. A node that takes over meanwhile checkpoints and deletes
 * batches, so the load may have seen gaps or a mix of two states, which are not damage.
 * `rc` is the load's result. */
static int check_still_ours(struct store_remote *s,
			    const struct remote_state *ours, int rc)
{
	struct remote_result found;
	struct remote_state now;
	struct remote_link link;
	int looked;

	remote_link_init(&link, &s->place, s->stop_fd);
	looked = remote_group_query(&link, &now, &found);
	remote_result_clear(&found);
	if (looked != OK)
		rc = remote_store_refuse(s, &link, looked);
	else if (now.epoch != ours->epoch)
		rc = store_refuse(&s->base, E_STATE,
				  "%s: another coordinator took over while "
				  "this one was loading",
				  s->place.name);
	remote_link_fini(&link);
	return rc;
}

/* With asynchronous replication a failover can lose acknowledged batches. */
static void warn_if_asynchronous(struct store_remote *s)
{
	enum group_copies copies;

	if (s->place.kind->copies(&s->reader.link, &copies) == OK &&
	    copies == COPIES_LATER)
		LOG_WARN("the store's replication is asynchronous, so a "
			 "database failover may lose acknowledged decisions; "
			 "see docs/operate/high-availability.md",
			 LOG_S("store", s->place.name));
}

static int no_thread(struct store_remote *s)
{
	return store_refuse(&s->base, E_NOMEM,
			    "cannot start a thread; check the resource limits "
			    "of this user and service");
}

int remote_store_load(struct store *base,
		      int (*each)(void *ctx, const struct row *row), void *ctx,
		      uint64_t *epoch)
{
	struct store_remote *s = CONTAINER_OF(base, struct store_remote, base);
	struct loading ld = { .s = s, .each = each, .ctx = ctx };
	struct remote_state state = { .epoch = s->options.epoch };
	uint64_t checkpointed = 0;
	int rc = OK;

	REQUIRE(!s->epoch);
	if (state.epoch == 0)
		rc = take_over(s, &state);
	if (rc == OK)
		rc = remote_load_keys(s);
	if (rc == OK)
		rc = remote_load_index(s);
	if (rc == OK)
		rc = register_leader_session(s, &state, &checkpointed);
	if (rc == OK)
		rc = load_identity(&ld);
	ld.found.mark = state.mark;
	ld.found.batch = checkpointed;
	if (rc == OK && remote_writer_start(&s->writer, &s->place, s->stop_fd,
					    &state) != OK)
		rc = no_thread(s);
	if (rc == OK)
		rc = load_batches(s, checkpointed, state.batch);
	if (rc == OK && s->place.kind->check_settings)
		s->place.kind->check_settings(&s->reader.link);
	if (rc == OK)
		warn_if_asynchronous(s);
	if (rc == OK && store_worker_start(&s->reader.worker) != OK)
		rc = no_thread(s);
	if (rc == OK)
		rc = load_portions(&ld);
	if (rc == OK)
		rc = check_digest(&ld);
	if (rc == OK)
		rc = window_each_row(s->checkpointer.base.ahead, each, ctx);
	if (rc == OK || rc == E_CORRUPT)
		rc = check_still_ours(s, &state, rc);
	if (rc == OK)
		rc = renew_digest(&ld, state.epoch);
	if (rc == OK && remote_checkpointer_start(&s->checkpointer, state.epoch,
						  checkpointed) != OK)
		rc = no_thread(s);
	base->failed = rc;
	if (rc != OK)
		return rc;
	s->sequences = batch_sequences_for(
		state.epoch, window_last_audit(s->checkpointer.base.ahead,
					       s->checkpointer.audit));
	s->epoch = *epoch = state.epoch;
	s->mark = state.mark;
	base->fd = s->writer.worker.fd;
	base->answers_fd = s->reader.worker.fd;
	return OK;
}

/* ---- a snapshot, beside the leader ---- */

/* A missing table would abort PostgreSQL's transaction, so those that version 0.2.0 lacks are
 * looked for before it begins. */
static int begin_snapshot(struct loading *ld, struct remote_state *state)
{
	struct store_remote *s = ld->s;
	struct remote_link *link = &s->reader.link;
	struct remote_statement st[] = {
		{ .sql = s->place.kind->sql->snapshot },
		{ .sql = "SELECT turn FROM treaty_moved" }
	};
	struct remote_result found = { 0 };
	int rc = load_identity(ld);
	int keys = rc == OK ? remote_load_keys(s) : rc;

	if (keys != OK && keys != E_NOTFOUND)
		return keys;
	link->one_transaction = true;
	rc = remote_link_run(link, "taking a snapshot", st, ARRAY_LEN(st));
	if (rc == OK && st[1].result.n == 1)
		ld->found.batch = remote_number(&st[1].result, 0, 0);
	remote_statements_clear(st, ARRAY_LEN(st));
	if (rc == OK)
		rc = remote_group_query(link, state, &found);
	remote_result_clear(&found);
	if (rc != OK)
		return remote_store_refuse(s, link, rc);
	if (state->epoch == 0)
		return store_refuse(&s->base, E_NOTFOUND,
				    "%s: there is no store", s->place.name);
	ld->found.mark = state->mark;
	if (s->base.identity.id)
		rc = load_identity(ld);
	return rc == OK && keys == OK ? remote_load_keys(s) : rc;
}

int remote_store_load_snapshot(struct store *base,
			       int (*each)(void *ctx, const struct row *row),
			       void *ctx, uint64_t *epoch)
{
	struct store_remote *s = CONTAINER_OF(base, struct store_remote, base);
	struct loading ld = { .s = s, .each = each, .ctx = ctx };
	struct remote_state state = { .epoch = 0 };
	int rc = begin_snapshot(&ld, &state);

	if (rc == OK)
		rc = load_batches(s, ld.found.batch, state.batch);
	if (rc == OK && store_worker_start(&s->reader.worker) != OK)
		rc = no_thread(s);
	if (rc == OK)
		rc = load_portions(&ld);
	if (rc == OK)
		rc = check_digest(&ld);
	if (rc == OK)
		rc = window_each_row(s->checkpointer.base.ahead, each, ctx);
	base->failed = rc;
	if (rc == OK)
		s->epoch = *epoch = state.epoch;
	return rc;
}
