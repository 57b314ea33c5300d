#include "tests/conformance/play.h"

#include "tests/random/calls.h"

#include <mysql.h>
#include <stdio.h>
#include <stdlib.h>

/* ---- what a statement gave, as text ---- */

static void put_value(struct buf *out, bool null, struct bytes data)
{
	buf_put_char(out, '|');
	if (null)
		buf_put_text(out, "NULL");
	else
		buf_put(out, data);
}

/* SQLite gives the connection's last insert id with every statement. */
static void put_counts(struct buf *out, const char *sql, uint64_t affected,
		       uint64_t id)
{
	buf_printf(out, "%llu rows", (unsigned long long)affected);
	if (strncmp(sql, "INSERT", 6) == 0 || strncmp(sql, "REPLACE", 7) == 0)
		buf_printf(out, ", id %llu", (unsigned long long)id);
	buf_put_char(out, '\n');
}

static void put_twin(struct buf *out, const char *sql,
		     const struct db_result *r)
{
	put_counts(out, sql, r->affected, r->last_insert_id);
	for (size_t c = 0; c < r->n_columns; c++)
		put_value(out, false, r->columns[c].name);
	for (size_t i = 0; i < r->n_rows; i++) {
		buf_put_char(out, '\n');
		for (size_t c = 0; c < r->n_columns; c++) {
			struct value v = db_value(r, i, c);

			put_value(out, v.type == VALUE_NULL, v.data);
		}
	}
	buf_put_char(out, '\n');
}

static void put_ours(struct buf *out, const char *sql,
		     const struct treaty_result *r)
{
	put_counts(out, sql, treaty_result_affected(r),
		   treaty_result_insert_id(r));
	for (size_t c = 0; c < treaty_result_columns(r); c++)
		put_value(out, false, bytes_of(treaty_result_name(r, c)));
	for (size_t i = 0; i < treaty_result_rows(r); i++) {
		buf_put_char(out, '\n');
		for (size_t c = 0; c < treaty_result_columns(r); c++) {
			struct treaty_value v = treaty_result_value(r, i, c);

			put_value(out, v.type == TREATY_NULL,
				  (struct bytes){ v.data, v.len });
		}
	}
	buf_put_char(out, '\n');
}

/* ---- running, past Treaty and through it ---- */

static struct value param_of(const struct conf_case *c, size_t i)
{
	return (struct value){ (enum value_type)c->params[i].type,
			       { c->params[i].data, c->params[i].len } };
}

struct run {
	const struct conf_case *c;
	struct buf gave;
	struct buf said; /* the message of a failure */
	int rc;
	char sqlstate[6];
	bool unprepared; /* the server would not prepare it */
};

#define MYSQL_CANNOT_PREPARE 1295

/* With the proxy both sides use the client library's own calls. */
static int client_one(struct ground *g, void *conn, struct run *run,
		      const char *sql)
{
	const bool several = run->c->together && g->dialect == DIALECT_MYSQL;
	struct call call = { .dialect = g->dialect,
			     .prepared = g->prepared && !run->c->together,
			     .exact = true,
			     .copy_row = run->c->copy_row };
	struct bound b = { .sql = sql, .n = run->c->n_params };
	struct answer a;
	int rc;

	for (size_t i = 0; i < b.n; i++)
		b.params[i] = param_of(run->c, i);
	if (several)
		REQUIRE(!mysql_set_server_option(
			conn, MYSQL_OPTION_MULTI_STATEMENTS_ON));
	answer_init(&a);
	call_native(&call, conn, &b, &a);
	if (a.unprepared && a.native == MYSQL_CANNOT_PREPARE) {
		answer_fini(&a);
		answer_init(&a);
		call.prepared = false;
		call_native(&call, conn, &b, &a);
	}
	if (several)
		REQUIRE(!mysql_set_server_option(
			conn, MYSQL_OPTION_MULTI_STATEMENTS_OFF));
	buf_printf(&run->gave, "%llu rows, state %s %d\n",
		   (unsigned long long)a.affected, a.sqlstate, a.native);
	buf_put(&run->gave, buf_bytes(&a.rows));
	/* Without libpq's decoration. */
	if (a.rc != OK) {
		const char *said = buf_text(&a.said);

		said += strncmp(said, "ERROR:  ", 8) == 0 ? 8 : 0;
		buf_printf(&run->said, "%.*s", (int)strcspn(said, "\n"), said);
	}
	run->unprepared = a.unprepared;
	memcpy(run->sqlstate, a.sqlstate, sizeof run->sqlstate);
	rc = a.rc == OK ? OK : proxied_code(a.sqlstate, buf_text(&a.said));
	answer_fini(&a);
	return rc;
}

static int twin_one(struct ground *g, struct run *run, const char *sql)
{
	struct value params[CASE_PARAMS];
	struct db_stmt stmt = { .sql = bytes_of(sql),
				.params = params,
				.n_params = run->c->n_params };
	struct db_result r;
	struct arena arena;
	int rc;

	if (g->proxied)
		return client_one(g, g->twin_native, run, sql);
	for (size_t i = 0; i < run->c->n_params; i++)
		params[i] = param_of(run->c, i);
	arena_init(&arena, &mem_heap, 0);
	rc = db_exec(g->twin, &stmt, &arena, &r);
	if (rc == OK) {
		put_twin(&run->gave, sql, &r);
	} else {
		buf_put_text(&run->said, db_error(g->twin)->message);
		memcpy(run->sqlstate, db_error(g->twin)->sqlstate,
		       sizeof run->sqlstate);
	}
	arena_fini(&arena);
	return rc;
}

static void twin_leave(struct ground *g, struct buf *why)
{
	if (g->proxied ? !proxied_rollback(g->dialect, g->twin_native)
		       : db_rollback(g->twin) != OK)
		buf_printf(why, "    twin: %s\n", db_error(g->twin)->message);
}

/* Of a text with several statements `last` is the last, whose result it gives. */
static int hand_text(struct ground *g, struct run *run, const char *sql,
		     const char *last)
{
	struct treaty_result *r = NULL;
	int rc = treaty_at_exec(g->at, sql, run->c->params, run->c->n_params,
				&r);

	if (rc == TREATY_OK) {
		put_ours(&run->gave, last, r);
	} else {
		buf_put_text(&run->said, treaty_at_error(g->at)->message);
		(void)snprintf(run->sqlstate, sizeof run->sqlstate, "%s",
			       treaty_at_error(g->at)->sqlstate);
	}
	treaty_result_free(r);
	return rc;
}

static int hand_one(struct ground *g, struct run *run, const char *sql)
{
	return g->proxied ? client_one(g, g->hand, run, sql)
			  : hand_text(g, run, sql, sql);
}

static void run_case(struct ground *g, struct run *run,
		     int (*one)(struct ground *, struct run *, const char *))
{
	bool whole = run->c->together && one == hand_one;
	char *copy = mem_text(&mem_heap, bytes_of(run->c->sql)), *rest = copy;
	const char *sql, *last = "";

	REQUIRE(copy);
	ground_even(g);
	if (!run->c->steps || (g->proxied && run->c->together)) {
		run->rc = one(g, run, run->c->sql);
	} else {
		size_t n = strlen(copy);

		if (n && copy[n - 1] == ';')
			copy[n - 1] = '\0';
		while (run->rc == OK && (sql = next_statement(&rest))) {
			last = sql;
			if (run->c->together)
				buf_clear(&run->gave);
			if (!whole)
				run->rc = one(g, run, sql);
		}
		if (whole)
			run->rc = hand_text(g, run, run->c->sql, last);
	}
	mem_free(&mem_heap, copy);
}

static void run_init(struct run *run, const struct conf_case *c)
{
	*run = (struct run){ .c = c };
	buf_init(&run->gave, &mem_heap);
	buf_init(&run->said, &mem_heap);
}

static void run_fini(struct run *run)
{
	buf_fini(&run->gave);
	buf_fini(&run->said);
}

/* ---- one global transaction ---- */

static void hand_leave(struct ground *g, struct buf *why)
{
	if (!g->proxied && treaty_at_rollback(g->at) != TREATY_OK)
		buf_printf(why, "    local rollback: %s\n",
			   treaty_at_error(g->at)->message);
	if (g->proxied && !proxied_rollback(g->dialect, g->hand))
		buf_put_text(why, "    the local rollback failed\n");
}

static void hand_set_xid(struct ground *g, const char *xid, struct buf *why)
{
	if (g->proxied && !proxied_set(g->dialect, g->hand, "treaty_xid", xid))
		buf_put_text(why, "    SET treaty_xid failed\n");
}

/* Ends the transaction; the outcome must be complete when it returns. */
static bool end(struct ground *g, struct treaty_tx *tx, bool commit,
		struct buf *why)
{
	int wanted =
		commit ? TREATY_STATUS_COMMITTED : TREATY_STATUS_ROLLBACKED;
	int rc, status;

	hand_leave(g, why);
	rc = commit ? treaty_commit(tx) : treaty_rollback(tx, "conformance");
	status = treaty_tx_status(tx);
	if (rc != TREATY_OK || status != wanted)
		buf_printf(why, "    %s: %s, the transaction is %s\n",
			   commit ? "commit" : "rollback",
			   rc ? treaty_last_error() : "ok",
			   treaty_status_name(status));
	(void)treaty_release(tx);
	return rc == TREATY_OK && status == wanted;
}

static void compare(struct ground *g, const struct buf *wanted,
		    const char *when, struct buf *why)
{
	struct buf now;

	buf_init(&now, &mem_heap);
	ground_look(g, &now);
	if (!bytes_equal(buf_bytes(&now), buf_bytes(wanted))) {
		buf_printf(why, "    content differs %s\n", when);
		ground_difference(wanted, &now, why);
	}
	buf_fini(&now);
}

static struct treaty_tx *begin(struct ground *g, struct buf *why)
{
	struct treaty_tx *tx = NULL;

	if (treaty_begin(g->treaty, "conformance", 60000, &tx) != TREATY_OK)
		buf_printf(why, "    begin: %s\n", treaty_last_error());
	else
		hand_set_xid(g, treaty_xid(tx), why);
	return tx;
}

/* What went wrong in phase two is in the coordinator's log only. */
static void put_log(struct ground *g, struct buf *why)
{
	char line[2000], last[2000] = "";
	FILE *f = fopen(g->treatyd.log, "r");

	while (f && fgets(line, sizeof line, f))
		if (strstr(line, "branch"))
			memcpy(last, line, sizeof last);
	if (f)
		(void)fclose(f);
	buf_printf(why, "    %s\n", last);
}

static void end_and_see(struct ground *g, struct treaty_tx *tx, bool commit,
			const struct buf *wanted, struct buf *why)
{
	bool ended = end(g, tx, commit, why);

	if (!ended)
		put_log(g, why);
	if (wanted)
		compare(g, wanted,
			commit ? "after the global commit"
			       : "after the global rollback",
			why);
	if (!ended && !ground_renew(g))
		buf_put_text(why, "    the ground cannot be renewed\n");
}

/* ---- protected and passed ---- */

static int by_text(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

static void put_sorted(struct buf *out, const struct buf *in)
{
	char *copy = mem_text(&mem_heap, buf_bytes(in)), *rest = NULL;
	const char *lines[1000];
	size_t n = 0;

	for (char *line = strtok_r(copy, "\n", &rest);
	     line && n < ARRAY_LEN(lines); line = strtok_r(NULL, "\n", &rest))
		lines[n++] = line;
	qsort(lines, n, sizeof *lines, by_text);
	for (size_t i = 0; i < n; i++)
		buf_printf(out, "%s\n", lines[i]);
	mem_free(&mem_heap, copy);
}

/* Without ORDER BY rows come in any order. */
static bool same_rows(const struct conf_case *c, const struct buf *a,
		      const struct buf *b)
{
	struct buf x, y;
	bool same = bytes_equal(buf_bytes(a), buf_bytes(b));

	if (same || strstr(c->sql, "ORDER BY"))
		return same;
	buf_init(&x, &mem_heap);
	buf_init(&y, &mem_heap);
	put_sorted(&x, a);
	put_sorted(&y, b);
	same = bytes_equal(buf_bytes(&x), buf_bytes(&y));
	buf_fini(&x);
	buf_fini(&y);
	return same;
}

static void check_given(const struct run *run, const struct run *twin,
			struct buf *why)
{
	struct run *a = (struct run *)(uintptr_t)run;
	struct run *b = (struct run *)(uintptr_t)twin;
	/* EXPLAIN ANALYZE prints times, but what it writes is compared. */
	const bool timed =
		run->c->lifted && strncmp(run->c->sql, "EXPLAIN", 7) == 0;

	if (run->rc != OK)
		buf_printf(why, "    refused or failed: %s\n",
			   buf_text(&a->said));
	else if (!run->c->is_volatile && !timed &&
		 !same_rows(run->c, &run->gave, &twin->gave))
		buf_printf(why, "    gave\n%s    and not\n%s",
			   buf_text(&a->gave), buf_text(&b->gave));
}

/* Through Treaty, against what the twin did. */
static void play_rolled_back(struct ground *g, const struct run *twin,
			     struct buf *why)
{
	struct treaty_tx *tx = begin(g, why);
	struct run run;

	if (!tx)
		return;
	run_init(&run, twin->c);
	run_case(g, &run, hand_one);
	check_given(&run, twin, why);
	end_and_see(g, tx, false, twin->c->counts ? NULL : &g->pristine, why);
	run_fini(&run);
}

static void play_committed(struct ground *g, const struct run *twin,
			   const struct buf *after, struct buf *why)
{
	struct treaty_tx *tx = begin(g, why);
	struct run run;

	if (!tx)
		return;
	run_init(&run, twin->c);
	run_case(g, &run, hand_one);
	check_given(&run, twin, why);
	end_and_see(g, tx, run.rc == OK,
		    run.rc != OK         ? &g->pristine
		    : run.c->is_volatile ? NULL
					 : after,
		    why);
	run_fini(&run);
}

static void check_changes(struct ground *g, const struct conf_case *c,
			  const struct buf *after, struct buf *why)
{
	bool same = bytes_equal(buf_bytes(after), buf_bytes(&g->pristine));
	bool wanted = c->expect == EXPECT_PASSED || c->nothing;

	if (c->kind && strcmp(c->kind, "select for update") == 0)
		wanted = true;
	if (same != wanted && !c->lifted)
		buf_printf(why, "    the statement itself changes %s\n",
			   same ? "nothing" : "something");
}

static void play_running(struct ground *g, const struct conf_case *c,
			 struct buf *why)
{
	struct buf after;
	struct run twin;

	run_init(&twin, c);
	buf_init(&after, &mem_heap);
	run_case(g, &twin, twin_one);
	if (twin.rc == OK) {
		ground_look(g, &after);
		check_changes(g, c, &after, why);
	} else {
		buf_printf(why, "    the database refuses it: %s\n",
			   buf_text(&twin.said));
		twin_leave(g, why);
	}
	if (!ground_reset(g, twin.rc == OK ? &after : NULL))
		buf_put_text(why, "    not reset\n");
	if (why->len == 0)
		play_rolled_back(g, &twin, why);
	if (why->len == 0 && ground_reset(g, c->counts ? NULL : &g->pristine))
		play_committed(g, &twin, &after, why);
	if (!ground_reset(g, why->len || c->is_volatile ? NULL : &after))
		buf_put_text(why, "    not reset\n");
	buf_fini(&after);
	run_fini(&twin);
}

/* ---- refused and failed ---- */

/* The page of statements prints the reason, so it must be the whole message.
 * Only the place in the text, which the parser adds, is not compared. */
static bool is_whole_reason(const struct ground *g, const char *said,
			    const char *because)
{
	const char *call = strstr(because, "treaty_at_");
	size_t n = strlen(because);

	if (!call)
		call = strstr(because, "with a Treaty call");
	/* The proxy gives other advice from there on. */
	if (g->proxied && call)
		return strncmp(said, because, (size_t)(call - because)) == 0 &&
		       (strstr(said, "the proxy's setting trust_") ||
			strstr(said, "while an xid is set")) &&
		       !strstr(said, "treaty_at_");
	return strncmp(said, because, n) == 0 &&
	       (said[n] == '\0' || strncmp(said + n, " (line ", 7) == 0);
}

/* The server has refused it before the proxy was asked to run it. */
static void check_twin_cannot_prepare(struct ground *g, struct run *run,
				      struct buf *why)
{
	struct run twin;

	run_init(&twin, run->c);
	run_case(g, &twin, twin_one);
	twin_leave(g, why);
	if (!twin.unprepared ||
	    !bytes_equal(buf_bytes(&twin.said), buf_bytes(&run->said)))
		buf_printf(why, "    only the proxy cannot prepare it: %s\n",
			   buf_text(&run->said));
	run_fini(&twin);
}

static void play_refused(struct ground *g, const struct conf_case *c,
			 struct buf *why)
{
	struct treaty_tx *tx = begin(g, why);
	struct run run;

	if (!tx)
		return;
	run_init(&run, c);
	run_case(g, &run, hand_one);
	if (run.unprepared && run.rc != TREATY_E_UNSUPPORTED)
		check_twin_cannot_prepare(g, &run, why);
	else if (run.rc != TREATY_E_UNSUPPORTED)
		buf_printf(why, "    not refused but \"%s\": %s\n",
			   treaty_error_text(run.rc), buf_text(&run.said));
	/* treaty_at_exec() reports a SQLSTATE only for the database's errors. */
	else if (g->captured && run.sqlstate[0] &&
		 strcmp(run.sqlstate, "0A000") != 0)
		buf_printf(why, "    refused with the state \"%s\": %s\n",
			   run.sqlstate, buf_text(&run.said));
	else if (!g->captured &&
		 !is_whole_reason(g, buf_text(&run.said), c->because))
		buf_printf(why, "    refused for another reason: %s\n",
			   buf_text(&run.said));
	if (!c->steps)
		compare(g, &g->pristine, "after the refusal", why);
	end_and_see(g, tx, false, &g->pristine, why);
	if (!ground_reset(g, why->len ? NULL : &g->pristine))
		buf_put_text(why, "    not reset\n");
	run_fini(&run);
}

/* The same results before the same error, and the same rows stay committed. */
static void check_same_failure(struct ground *g, struct run *run,
			       struct run *twin, const struct buf *after,
			       struct buf *why)
{
	if (!same_rows(run->c, &run->gave, &twin->gave))
		buf_printf(why, "    gave\n%s%s\n    and not\n%s%s\n",
			   buf_text(&run->gave), buf_text(&run->said),
			   buf_text(&twin->gave), buf_text(&twin->said));
	hand_leave(g, why);
	compare(g, after, "after the failure", why);
}

static void play_failed(struct ground *g, const struct conf_case *c,
			struct buf *why)
{
	struct treaty_tx *tx;
	struct run twin, run;
	struct buf after;

	buf_init(&after, &mem_heap);
	run_init(&twin, c);
	run_init(&run, c);
	run_case(g, &twin, twin_one);
	twin_leave(g, why);
	if (twin.rc == OK)
		buf_put_text(why, "    the database takes it\n");
	ground_look(g, &after);
	if (!ground_reset(g, &after))
		buf_put_text(why, "    not reset\n");
	tx = begin(g, why);
	if (tx) {
		run_case(g, &run, hand_one);
		/* The server's own 0A000 has the code of a refusal. */
		if (run.rc == OK ||
		    (run.rc == TREATY_E_UNSUPPORTED &&
		     !(c->lifted && bytes_equal(buf_bytes(&run.said),
						buf_bytes(&twin.said)))))
			buf_printf(why, "    did not fail but \"%s\": %s\n",
				   treaty_error_text(run.rc),
				   buf_text(&run.said));
		else if (g->captured &&
			 strcmp(run.sqlstate, twin.sqlstate) != 0)
			buf_printf(why,
				   "    failed with \"%s\" and not %s: %s\n",
				   run.sqlstate, twin.sqlstate,
				   buf_text(&run.said));
		if (g->proxied)
			check_same_failure(g, &run, &twin, &after, why);
		end_and_see(g, tx, false, &g->pristine, why);
	}
	if (!ground_reset(g, why->len ? NULL : &g->pristine))
		buf_put_text(why, "    not reset\n");
	buf_fini(&after);
	run_fini(&twin);
	run_fini(&run);
}

/* ---- what the parser refuses, under capture ---- */

/* Capture gives each statement in autocommit a transaction block. Returns the SQLSTATE of
 * a statement that notices ("" for success), or NULL. */
static const char *state_in_block(const struct conf_case *c)
{
	if (strncmp(c->sql, "VACUUM", 6) == 0)
		return "25001";
	return strncmp(c->sql, "DECLARE ", 8) == 0 ? "" : NULL;
}

static enum expect play_in_block(struct ground *g, const struct conf_case *c,
				 struct buf *why)
{
	const char *state = state_in_block(c);
	struct treaty_tx *tx = begin(g, why);
	struct run run;

	if (!tx)
		return EXPECT_FAILED;
	run_init(&run, c);
	run_case(g, &run, hand_one);
	if (strcmp(run.sqlstate, state) != 0 || (run.rc == OK) != !*state)
		buf_printf(why,
			   "    gave the state \"%s\" and not \"%s\": %s\n",
			   run.sqlstate, state, buf_text(&run.said));
	end_and_see(g, tx, false, &g->pristine, why);
	run_fini(&run);
	return *state ? EXPECT_FAILED : EXPECT_PASSED;
}

/* What the case does without Treaty. */
static enum expect twin_verdict(struct ground *g, const struct conf_case *c,
				struct buf *why)
{
	enum expect verdict;
	struct buf after;
	struct run twin;

	run_init(&twin, c);
	buf_init(&after, &mem_heap);
	run_case(g, &twin, twin_one);
	twin_leave(g, why);
	ground_look(g, &after);
	verdict = twin.rc != OK ? EXPECT_FAILED
		  : bytes_equal(buf_bytes(&after), buf_bytes(&g->pristine))
			  ? EXPECT_PASSED
			  : EXPECT_PROTECTED;
	if (!ground_reset(g, &after))
		buf_put_text(why, "    not reset\n");
	buf_fini(&after);
	run_fini(&twin);
	return verdict;
}

/* ---- around a case ---- */

/* The same on both sides, outside of a global transaction. */
static void run_beside(struct ground *g, const struct conf_case *c,
		       const char *sql, struct buf *why)
{
	const struct conf_case bare = { .name = c->name };
	struct run run;

	if (!sql)
		return;
	run_init(&run, &bare);
	hand_set_xid(g, "", why);
	if (hand_one(g, &run, sql) != OK || twin_one(g, &run, sql) != OK)
		buf_printf(why, "    beside: %s\n", buf_text(&run.said));
	run_fini(&run);
}

enum expect play(struct ground *g, const struct conf_case *written,
		 struct buf *why)
{
	struct conf_case here = *written, *c = &here;

	c->lifted = g->captured && c->expect == EXPECT_REFUSED &&
		    !captured_refusal(c->sql, g->proxied);
	c->counts &= !g->captured;
	run_beside(g, c, c->before, why);
	if (c->lifted && !state_in_block(c))
		c->expect = twin_verdict(g, c, why);
	if (c->lifted && state_in_block(c)) {
		c->expect = play_in_block(g, c, why);
	} else if (why->len == 0) {
		switch (c->expect) {
		case EXPECT_PROTECTED:
		case EXPECT_PASSED:
			play_running(g, c, why);
			break;
		case EXPECT_REFUSED:
			play_refused(g, c, why);
			break;
		case EXPECT_FAILED:
			play_failed(g, c, why);
			break;
		}
	}
	run_beside(g, c, c->after, why);
	return c->expect;
}
