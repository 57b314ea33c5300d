#ifndef TESTS_LIVE_SUPPORT_REMOTE_CONTRACT_H
#define TESTS_LIVE_SUPPORT_REMOTE_CONTRACT_H

/*
 * What a store on a server keeps to, whatever database that is, beside the contract of
 * every store. A test program makes the place and lists the tests:
 *
 *   void make_place(char *url, size_t size, int n) { … the n-th, empty … }
 *   void end_sessions(void) { … all that treatyd has there … }
 *   void let_a_week_pass(const char *url) { … since the nodes were heard of … }
 *   …
 *   STORE_CONTRACT(T), REMOTE_CONTRACT(T), …
 */

#include <pthread.h>

#include "tc/store/remote/high_water.h"
#include "tc/store/remote/remote_kind.h"
#include "tc/store/remote/store_remote.h"
#include "tests/fakes/store_contract.h"
#include "tests/live/support/live.h"
#include "tests/live/support/servers.h"

void make_place(char *url, size_t size, int n);
void end_sessions(void);
void let_a_week_pass(const char *url);

struct fixture {
	struct store_life life; /* first */
	char url[256];
	struct store_remote_options options;
	struct buf error;
};

static int reopen(struct store_life *l)
{
	struct fixture *f = CONTAINER_OF(l, struct fixture, life);
	struct store_remote_options *o = &f->options;

	o->window_ms = l->limits.window_ms;
	o->archive_max = l->limits.archive_max;
	o->archive_keep_ms = l->limits.archive_keep_ms;
	o->history_max = l->limits.history_max;
	o->history_per_gtx_max = l->limits.history_per_gtx_max;
	o->history_keep_ms = l->limits.history_keep_ms;
	o->audit_max = l->limits.audit_max;
	o->audit_keep_ms = l->limits.audit_keep_ms;
	store_close(l->s);
	l->s = NULL;
	buf_clear(&l->seen);
	buf_clear(&f->error);
	if (store_remote_new(&l->s, &mem_heap, o, &f->error) != OK)
		fail_msg("%s", buf_text(&f->error));
	return store_load(l->s, see, &l->seen, &l->epoch);
}

static void edit_tables(struct store_life *l, const char *local,
			const char *remote)
{
	struct fixture *f = CONTAINER_OF(l, struct fixture, life);
	struct remote_place place;
	struct remote_link link;

	(void)local;
	store_close(l->s);
	l->s = NULL;
	assert_int_equal(remote_place_init(&place, &mem_heap, &f->options.place,
					   &f->error),
			 OK);
	remote_link_init(&link, &place, -1);
	for (const char *at = remote; *at; at += *at == ';') {
		size_t len = strcspn(at, ";");
		char sql[200];
		struct remote_statement s = { .sql = sql };

		live_print(sql, sizeof sql, "%.*s", (int)len, at);
		if (remote_link_run(&link, "editing", &s, 1) != OK)
			fail_msg("%s", remote_link_error(&link));
		remote_statements_clear(&s, 1);
		at += len;
	}
	remote_link_fini(&link);
	remote_place_fini(&place);
}

static inline int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);
	static int n;

	make_place(f->url, sizeof f->url, ++n);
	buf_init(&f->life.seen, &mem_heap);
	buf_init(&f->error, &mem_heap);
	f->life.reopen = reopen;
	f->life.edit = edit_tables;
	f->life.limits = (struct store_limits){
		.window_ms = 2000,
		.archive_max = 100000,
		.archive_keep_ms = 7ull * 24 * 3600 * 1000,
		.history_max = 1000000,
		.history_per_gtx_max = 200,
		.history_keep_ms = 7ull * 24 * 3600 * 1000,
		.audit_max = 100000,
		.audit_keep_ms = 365ull * 24 * 3600 * 1000,
	};
	f->options = (struct store_remote_options){
		.place = { .url = f->url,
			   .password = "treaty",
			   .timeout_ms = 10000 },
		.node = "a",
		.coordinator = "tc:1",
	};
	*state = f;
	return 0;
}

static inline int tear_down(void **state)
{
	struct fixture *f = *state;

	store_close(f->life.s);
	buf_fini(&f->life.seen);
	buf_fini(&f->error);
	mem_free(&mem_heap, f);
	return 0;
}

/* ---- two coordinators ---- */

/* The second one takes over; nothing of the first one is written behind its back,
 * and the first one says why it has to end. */
static inline void test_the_old_coordinator_is_refused(void **state)
{
	struct fixture *f = *state;
	struct effect a = put(ROW_GTX, 1, 0, "a"), b = put(ROW_GTX, 1, 0, "b");
	struct store *old;
	uint64_t epoch;

	assert_int_equal(reopen(&f->life), OK);
	old = f->life.s;
	epoch = f->life.epoch;
	assert_int_equal(store_apply(old, &a, 1, epoch, true), OK);
	f->life.s = NULL;
	f->options.node = "b";
	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(f->life.epoch, epoch + 1);
	assert_string_equal(buf_text(&f->life.seen), "1/1/0:a;");
	assert_int_equal(store_apply(old, &b, 1, epoch, true), E_STATE);
	assert_non_null(strstr(store_error(old), "took over (b)"));
	assert_int_equal(store_apply(old, &b, 1, epoch, true), E_STATE);
	store_close(old);
	assert_int_equal(reopen(&f->life), OK);
	assert_string_equal(buf_text(&f->life.seen), "1/1/0:a;");
}

struct reading {
	struct fixture *f;
	bool overtaken; /* by another coordinator, at the first row */
	int says;       /* of that row */
};

static inline int read_slowly(void *ctx, const struct row *row)
{
	struct reading *r = ctx;

	(void)row;
	if (r->overtaken)
		assert_int_equal(reopen(&r->f->life), OK);
	return r->says;
}

/* The next one changes the tables under it, so what does not fit is no damage. */
static inline void test_who_is_overtaken_while_it_loads_is_told_so(void **state)
{
	struct fixture *f = *state;
	struct effect a = put(ROW_GTX, 1, 0, "a");

	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(store_apply(f->life.s, &a, 1, f->life.epoch, true),
			 OK);
	for (int i = 0; i < 4; i++) {
		struct reading r = { f, i < 2, i % 2 ? OK : E_CORRUPT };
		struct store *slow;
		uint64_t epoch;

		assert_int_equal(store_remote_new(&slow, &mem_heap, &f->options,
						  &f->error),
				 OK);
		assert_int_equal(store_load(slow, read_slowly, &r, &epoch),
				 r.overtaken ? E_STATE : r.says);
		if (r.overtaken)
			assert_non_null(strstr(store_error(slow), "took over"));
		store_close(slow);
	}
}

/* Its xids would be unknown. */
static inline void test_another_name_is_refused(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(reopen(&f->life), OK);
	f->options.coordinator = "other:1";
	assert_int_equal(reopen(&f->life), E_INVALID);
	assert_non_null(strstr(store_error(f->life.s), "coordinator = tc:1"));
}

static inline struct store_group *open_group(struct fixture *f)
{
	struct store_group *g;

	assert_int_equal(
		store_group_open(&g, &mem_heap, &f->options.place, &f->error),
		OK);
	return g;
}

static void see_node(void *ctx, const struct group_node *n)
{
	buf_printf(ctx, "%.*s %.*s %.*s;", (int)n->name.len, n->name.data,
		   (int)n->http.len, n->http.data, (int)n->state.len,
		   n->state.data);
	assert_true(n->silent_ms < 60000);
}

static inline struct high_water *open_file(struct fixture *f, const char *path)
{
	struct high_water *seen;

	(void)unlink(path);
	assert_int_equal(high_water_open(&seen, &mem_heap, path, &f->error),
			 OK);
	return seen;
}

/* A node that saw the last turns finds a store without them, and says so there: then
 * one that never saw them does not take it for the whole truth. */
static inline void test_what_one_node_misses_all_of_them_miss(void **state)
{
	struct fixture *f = *state;
	struct group_node node = { .name = BYTES("a") };
	struct store_group *a, *b;
	struct group_view view;
	struct high_water_batch last;
	char path[300];
	uint64_t epoch;

	live_print(path, sizeof path, "%s/seen", servers.dir);
	assert_int_equal(reopen(&f->life), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	b = open_group(f);
	f->options.place.seen = open_file(f, path);
	a = open_group(f);
	assert_int_equal(store_group_query(a, &view), OK);
	last = high_water_last(f->options.place.seen);
	last.batch += 109;
	assert_int_equal(high_water_raise(f->options.place.seen, &last), OK);
	assert_int_equal(store_group_query(a, &view), E_CORRUPT);
	assert_int_equal(store_group_put_node(a, &node), OK);
	store_group_close(a);
	high_water_close(f->options.place.seen);
	f->options.place.seen = NULL;
	/* The node comes back with an empty data directory. */
	assert_int_equal(store_group_put_node(b, &node), OK);

	for (int i = 0; i < 2; i++) { /* also after a second thought */
		assert_int_equal(store_group_query(b, &view), OK);
		assert_int_equal(store_group_take(b, view.epoch, view.batch,
						  BYTES("b"), &epoch),
				 E_CORRUPT);
		assert_non_null(
			strstr(store_group_error(b), "missing: a saw batch"));
	}
	store_group_close(b);
	f->options.place.accepted = last.batch;
	b = open_group(f);
	assert_int_equal(
		store_group_take(b, view.epoch, view.batch, BYTES("b"), &epoch),
		OK);
	store_group_close(b);
	(void)unlink(path);
}

/* As a standby does it: look, take the epoch, load. */
static inline void test_a_group_is_taken_over_by_who_saw_the_last_turn(
	void **state)
{
	struct fixture *f = *state;
	struct store_group *a = open_group(f), *b = open_group(f);
	struct group_node node = { .name = BYTES("a"),
				   .agents = BYTES("tcp://a:1"),
				   .http = BYTES("http://a:2"),
				   .version = BYTES("1"),
				   .state = BYTES("leader"),
				   .lease_ms = 7000 };
	struct group_view seen, view;
	struct effect fx = put(ROW_GTX, 1, 0, "x");
	uint64_t epoch = 0, none;

	assert_int_equal(store_group_query(a, &view), OK);
	assert_int_equal(view.epoch + view.batch, 0);
	assert_int_equal(store_group_take(a, 0, 0, node.name, &epoch), OK);
	assert_int_equal(epoch, 1);
	assert_int_equal(store_group_take(b, 0, 0, BYTES("b"), &none),
			 E_CONFLICT);
	assert_int_equal(store_group_put_node(a, &node), OK);
	f->options.epoch = epoch;
	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(f->life.epoch, epoch);
	assert_int_equal(store_group_query(b, &seen), OK);
	assert_true(seen.session && !seen.ours && !seen.released);
	assert_true(bytes_equal(seen.agents, node.agents));
	assert_int_equal(seen.lease_ms, 7000);
	assert_int_equal(store_apply(f->life.s, &fx, 1, epoch, true), OK);
	assert_int_equal(
		store_group_take(b, seen.epoch, seen.batch, BYTES("b"), &none),
		E_CONFLICT);
	assert_int_equal(store_apply(f->life.s, NULL, 0, epoch, true), OK);
	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(store_group_release(a, epoch, BYTES("b")), OK);
	assert_int_equal(store_group_query(b, &seen), OK);
	assert_true(seen.released && bytes_equal(seen.next, BYTES("b")));
	assert_int_equal(store_group_take(b, seen.epoch, seen.batch, BYTES("b"),
					  &f->options.epoch),
			 OK);
	assert_int_equal(store_group_release(a, epoch, BYTES("")), E_CONFLICT);
	assert_int_equal(store_group_release(a, f->options.epoch, BYTES("")),
			 E_CONFLICT);
	assert_int_equal(reopen(&f->life), OK);
	assert_string_equal(buf_text(&f->life.seen), "1/1/0:x;");

	node.name = BYTES("b");
	buf_clear(&f->error);
	assert_int_equal(store_group_put_node(b, &node), OK);
	node.state = BYTES("standby");
	assert_int_equal(store_group_put_node(b, &node), OK);
	assert_int_equal(store_group_nodes(b, see_node, &f->error), OK);
	assert_string_equal(buf_text(&f->error),
			    "a http://a:2 leader;b http://a:2 standby;");
	assert_int_equal(store_group_drop_node(b, BYTES("a")), OK);
	assert_int_equal(store_group_drop_node(b, BYTES("a")), E_NOTFOUND);
	store_group_close(a);
	store_group_close(b);
}

/* Machines that are called anew at each start must not fill the list. Who says that turns
 * are missing stays. */
static inline void test_who_was_silent_for_a_week_is_forgotten(void **state)
{
	struct fixture *f = *state;
	struct group_node node = { .name = BYTES("gone") };
	struct store_group *g = open_group(f);
	uint64_t epoch;

	assert_int_equal(store_group_take(g, 0, 0, BYTES("a"), &epoch), OK);
	assert_int_equal(store_group_put_node(g, &node), OK);
	node = (struct group_node){ .name = BYTES("witness"), .seen_batch = 9 };
	assert_int_equal(store_group_put_node(g, &node), OK);
	let_a_week_pass(f->url);
	node = (struct group_node){ .name = BYTES("a") };
	assert_int_equal(store_group_put_node(g, &node), OK);
	assert_int_equal(store_group_drop_node(g, BYTES("gone")), E_NOTFOUND);
	assert_int_equal(store_group_drop_node(g, BYTES("witness")), OK);
	assert_int_equal(store_group_drop_node(g, BYTES("a")), OK);
	store_group_close(g);
}

/* ---- questions that wait for the database ---- */

/* What came into the tables after they were asked is in the window until then. */
static inline void test_what_is_moved_meanwhile_is_not_missed(void **state)
{
	struct fixture *f = *state;
	struct effect ended = archive(5, 1);
	struct store_inquiry *mine = NULL;
	struct buf seen;
	struct store *s;
	int rc;

	assert_int_equal(reopen(&f->life), OK);
	s = f->life.s;
	assert_int_equal(store_apply(s, &ended, 1, f->life.epoch, true), OK);
	buf_init(&seen, &mem_heap);
	store_inquire(s, &mine, false);
	rc = store_archived(s, 0, 9, see_page, &seen);
	assert_int_equal(store_inquired(s), rc == E_AGAIN);
	for (int ms = 0; ms < 500; ms += 10) {
		(void)store_idle(s, 0);
		live_nap(10);
	}
	while (store_inquiry_waits(s, mine))
		live_nap(1);
	buf_clear(&seen);
	store_inquire(s, &mine, false);
	assert_int_equal(store_archived(s, 0, 9, see_page, &seen), OK);
	assert_false(store_inquired(s));
	assert_string_equal(buf_text(&seen), "5:order;");
	store_inquiry_end(s, &mine);
	while (store_idle(s, 1)) /* now it goes on */
		live_nap(1);
	buf_clear(&seen);
	assert_int_equal(store_archived(s, 0, 9, see_page, &seen), OK);
	assert_string_equal(buf_text(&seen), "5:order;");
	buf_fini(&seen);
}

/* Nobody asked for an hour, and the server or a firewall has ended the session. */
static inline void test_a_question_survives_its_session(void **state)
{
	struct fixture *f = *state;
	struct effect ended = archive(5, 1);
	struct buf seen;

	buf_init(&seen, &mem_heap);
	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(store_apply(f->life.s, &ended, 1, f->life.epoch, true),
			 OK);
	end_sessions();
	if (store_archived(f->life.s, 0, 9, see_page, &seen) != OK)
		fail_msg("%s", store_error(f->life.s));
	assert_string_equal(buf_text(&seen), "5:order;");
	buf_fini(&seen);
}

/* ---- what was given up, and is carried out later ---- */

static inline void test_a_late_pruning_drops_nothing_more(void **state)
{
	struct fixture *f = *state;
	struct remote_args args = { 0 };
	struct remote_statement late = { .args = &args };
	struct remote_place p;
	struct remote_link l;

	f->life.limits.archive_max = 10;
	assert_int_equal(reopen(&f->life), OK);
	for (uint64_t i = 1; i <= 20; i++) {
		struct effect ended = archive(i, i);

		assert_int_equal(
			store_apply(f->life.s, &ended, 1, f->life.epoch, true),
			OK);
	}
	settle(f->life.s);
	assert_int_equal(n_archived(f->life.s), 10);
	assert_int_equal(
		remote_place_init(&p, &mem_heap, &f->options.place, &f->error),
		OK);
	remote_link_init(&l, &p, -1);
	late.sql = p.kind->sql->prune_archive;
	remote_args_number(&args, 10); /* too many */
	remote_args_number(&args, 0);
	remote_args_number(&args, 4096);
	remote_args_number(&args, f->life.epoch);
	remote_args_number(&args, 0);
	assert_true(remote_link_run(&l, "dropping late", &late, 1) == OK ||
		    l.why == REMOTE_FENCED);
	remote_statements_clear(&late, 1);
	remote_link_fini(&l);
	remote_place_fini(&p);
	assert_int_equal(n_archived(f->life.s), 10);
}

/* The clock was wrong for a moment. */
static inline void test_only_what_is_old_leaves_the_audit_log(void **state)
{
	const uint64_t now = 400ull * 24 * 3600 * 1000;
	struct fixture *f = *state;
	struct effect fx[] = { audit("x", now), audit("y", 1),
			       audit("z", now) };

	assert_int_equal(reopen(&f->life), OK);
	assert_int_equal(store_apply(f->life.s, fx, 3, f->life.epoch, true),
			 OK);
	while (store_idle(f->life.s, now))
		live_nap(1);
	while (store_idle(f->life.s, now + 1000))
		live_nap(1);
	assert_audits(f->life.s, 0, 9, "3 z 34560000000;1 x 34560000000;");
}

/* ---- what is long, and what is much ---- */

/* Of bytes that SQL has to escape. */
static inline struct bytes long_text(size_t len)
{
	static uint8_t text[17u << 20];

	assert_true(len <= sizeof text);
	for (size_t i = 0; text[0] == 0 && i < sizeof text; i++)
		text[i] = (uint8_t)"'\\\0x"[i % 4];
	return (struct bytes){ text, len };
}

struct lengths {
	size_t rows, bytes;
};

static inline int see_long_row(void *ctx, const struct row *row)
{
	struct lengths *seen = ctx;

	assert_true(bytes_equal(row->body, long_text(row->body.len)));
	assert_true(bytes_equal(row->name, BYTES("a name")));
	seen->rows++;
	seen->bytes += row->body.len;
	return OK;
}

static inline void assert_loads(struct fixture *f, size_t rows, size_t bytes)
{
	struct lengths seen = { 0 };

	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(
		store_remote_new(&f->life.s, &mem_heap, &f->options, &f->error),
		OK);
	if (store_load(f->life.s, see_long_row, &seen, &f->life.epoch) != OK)
		fail_msg("%s", store_error(f->life.s));
	assert_int_equal(seen.rows, rows);
	assert_int_equal(seen.bytes, bytes);
}

static inline void apply(struct fixture *f, const struct effect *fx, size_t n)
{
	if (store_apply(f->life.s, fx, n, f->life.epoch, true) != OK)
		fail_msg("%s", store_error(f->life.s));
}

/* Longer than any statement that the server takes. It becomes short, and goes. */
static inline void test_a_row_may_have_any_length(void **state)
{
	const struct bytes text = long_text(17u << 20);
	struct fixture *f = *state;
	struct effect fx[] = { put(ROW_GTX, 1, 0, ""),
			       put(ROW_BRANCH, 1, 1, "") };

	fx[0].row.body = text;
	fx[1].row.body = long_text(2000000);
	assert_int_equal(reopen(&f->life), OK);
	apply(f, fx, 2);
	assert_loads(f, 2, text.len + 2000000);
	settle(f->life.s);
	assert_loads(f, 2, text.len + 2000000);
	fx[0].row.body = long_text(3u << 20);
	fx[1].row.body = BYTES("'");
	apply(f, fx, 2);
	settle(f->life.s);
	assert_loads(f, 2, (3u << 20) + 1);
	fx[0].type = fx[1].type = FX_DELETE;
	apply(f, fx, 2);
	settle(f->life.s);
	assert_loads(f, 0, 0);
}

static inline bool see_long_page(void *ctx, const struct archive *a)
{
	assert_int_equal(a->detail.len + a->unconfirmed.len, 0);
	buf_printf(ctx, "%llu %.*s %zu;", (unsigned long long)a->gtx,
		   (int)a->name.len, (const char *)a->name.data,
		   a->summary.len);
	return true;
}

static inline void see_long_one(void *ctx, const struct archive *a)
{
	assert_true(bytes_equal(a->detail, long_text(a->detail.len)));
	assert_true(bytes_equal(a->unconfirmed, long_text(a->unconfirmed.len)));
	buf_printf(ctx, "%zu %zu;", a->detail.len, a->unconfirmed.len);
}

static inline bool see_long_audit(void *ctx, const struct audit *a)
{
	assert_true(bytes_equal(a->detail, long_text(a->detail.len)));
	buf_printf(ctx, "%llu %.*s %zu;", (unsigned long long)a->id,
		   (int)a->actor.len, (const char *)a->actor.data,
		   a->detail.len);
	return true;
}

static inline void test_what_people_read_may_have_any_length(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { archive(5, 5), archive(6, 6), archive(7, 7),
			       audit("a", 1), audit("b", 1), audit("c", 1) };
	struct buf seen;

	fx[1].archive.summary = long_text(2000000);
	fx[1].archive.detail = long_text(9000000);
	fx[1].archive.unconfirmed = long_text(9000001);
	fx[3].audit.detail = fx[5].audit.detail = long_text(1);
	fx[4].audit.detail = long_text(9000000);
	buf_init(&seen, &mem_heap);
	assert_int_equal(reopen(&f->life), OK);
	apply(f, fx, ARRAY_LEN(fx));
	for (int i = 0; i < 2; i++) {
		buf_clear(&seen);
		assert_int_equal(
			store_archived(f->life.s, 0, 2, see_long_page, &seen),
			OK);
		assert_int_equal(
			store_archived_one(f->life.s, 6, see_long_one, &seen),
			OK);
		assert_int_equal(
			store_audits(f->life.s, 0, 3, see_long_audit, &seen),
			OK);
		assert_string_equal(buf_text(&seen),
				    "7 buy 0;6 buy 2000000;9000000 9000001;"
				    "3 c 1;2 b 9000000;1 a 1;");
		settle(f->life.s);
	}
	buf_fini(&seen);
}

/* More than one transaction should have. */
static inline void test_a_large_window_goes_in_portions(void **state)
{
	enum { ROWS = 36, LEN = 1000000 };
	struct fixture *f = *state;
	struct effect fx[ROWS];

	assert_int_equal(reopen(&f->life), OK);
	for (int i = 0; i < ROWS; i++) {
		fx[i] = put(ROW_GTX, (uint64_t)i + 1, 0, "");
		fx[i].row.body = long_text(LEN);
	}
	apply(f, fx, ROWS);
	settle(f->life.s);
	assert_loads(f, ROWS, (size_t)ROWS * LEN);
	for (int i = 0; i < ROWS - 1; i++)
		fx[i].type = FX_DELETE;
	apply(f, fx, ROWS);
	settle(f->life.s);
	assert_loads(f, 1, LEN);
}

/* The coordinator ended between two portions: the tables have a row that its turn made,
 * and another one that a later turn deletes. */
static inline void test_half_a_window_is_taken_over(void **state)
{
	struct fixture *f = *state;
	struct effect fx[] = { put(ROW_GTX, 1, 0, "a"),
			       put(ROW_GTX, 2, 0, "b"),
			       put(ROW_GTX, 1, 0, "c"),
			       { .type = FX_DELETE } };
	struct remote_statement s[4] = { { .sql = NULL } };
	struct remote_args args[3] = { 0 };
	struct remote_column ids;
	struct store_group *g = open_group(f);
	struct group_view view;
	struct remote_place p;
	struct remote_link l;

	fx[3].row = fx[1].row;
	assert_int_equal(reopen(&f->life), OK);
	apply(f, fx, 2);
	settle(f->life.s);
	apply(f, &fx[2], 2);
	store_close(f->life.s);
	f->life.s = NULL;
	assert_int_equal(store_group_query(g, &view), OK);
	assert_int_equal(
		remote_place_init(&p, &mem_heap, &f->options.place, &f->error),
		OK);
	remote_link_init(&l, &p, -1);
	s[0].sql = p.kind->sql->fence;
	remote_args_number(&args[0], f->life.epoch);
	remote_args_number(&args[0], view.batch);
	remote_args_number(&args[0], 0);
	remote_args_number(&args[0], view.batch - 1);
	s[1].sql = p.kind->sql->digest_subtract;
	s[2].sql = p.kind->sql->gone;
	remote_args_number(&args[1], ROW_GTX);
	remote_column_init(&ids, &mem_heap, true);
	remote_column_number(&ids, 2);
	remote_args_column(&args[1], &ids);
	s[3].sql = p.kind->sql->forget;
	remote_args_number(&args[2], view.batch - 1);
	remote_args_number(&args[2], view.batch - 1);
	s[0].args = &args[0];
	s[1].args = s[2].args = &args[1];
	s[3].args = &args[2];
	if (remote_link_run(&l, "moving a portion", s, 4) != OK)
		fail_msg("%s", remote_link_error(&l));
	remote_statements_clear(s, 4);
	remote_column_fini(&ids);
	remote_link_fini(&l);
	remote_place_fini(&p);
	store_group_close(g);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(reopen(&f->life), OK);
		assert_string_equal(buf_text(&f->life.seen), "1/1/0:c;");
		settle(f->life.s);
	}
}

/* ---- no memory ---- */

/* As tests/fakes/flaky.h, for several threads. */
struct scarce {
	struct mem mem;
	pthread_mutex_t lock;
	long left, live;
};

static void *scarce_alloc(void *ctx, size_t size)
{
	struct scarce *m = ctx;
	void *p = NULL;

	(void)pthread_mutex_lock(&m->lock);
	if (m->left-- != 0)
		p = mem_alloc(&mem_heap, size);
	m->live += p != NULL;
	(void)pthread_mutex_unlock(&m->lock);
	return p;
}

static void scarce_free(void *ctx, void *p)
{
	struct scarce *m = ctx;

	(void)pthread_mutex_lock(&m->lock);
	m->live -= p != NULL;
	(void)pthread_mutex_unlock(&m->lock);
	mem_free(&mem_heap, p);
}

/* Load, a turn, its way into the tables, a question. True: all went well. */
static bool live_a_life(struct fixture *f, const struct mem *mem)
{
	struct effect fx[] = { put(ROW_GTX, 1, 0, "x"), line(1, 1, "a"),
			       archive(5, 5), audit("a", 1) };
	struct store *s = NULL;
	struct buf seen;
	uint64_t epoch;
	int rc;

	fx[1].history.says = SAYS_DELIVERED;
	buf_init(&seen, &mem_heap);
	rc = store_remote_new(&s, mem, &f->options, &f->error);
	if (rc == OK)
		rc = store_load(s, see, &seen, &epoch);
	if (rc == OK)
		rc = store_apply(s, fx, ARRAY_LEN(fx), epoch, true);
	while (rc == OK && store_idle(s, 1))
		live_nap(1);
	if (rc == OK)
		rc = store_history(s, 1, see_text, &seen);
	store_close(s);
	buf_fini(&seen);
	assert_true(rc == OK || rc == E_NOMEM);
	return rc == OK;
}

static inline void test_a_failed_allocation_is_said_and_leaks_nothing(
	void **state)
{
	struct fixture *f = *state;
	struct scarce m = { .mem = { scarce_alloc, scarce_free, &m },
			    .lock = PTHREAD_MUTEX_INITIALIZER };
	bool done = false;

	for (long n = 0; !done; n++) {
		assert_true(n < 1000);
		m.left = n;
		done = live_a_life(f, &m.mem) && m.left >= 0;
		assert_int_equal(m.live, 0);
	}
}

/* ---- what is refused before anything is connected to ---- */

static inline void assert_refused(struct fixture *f, const char *url,
				  const char *says)
{
	struct store_place place = { .url = url, .timeout_ms = 1000 };
	struct store_group *g;

	buf_clear(&f->error);
	assert_int_equal(store_group_open(&g, &mem_heap, &place, &f->error),
			 E_INVALID);
	if (!strstr(buf_text(&f->error), says))
		fail_msg("does not say \"%s\": %s", says, buf_text(&f->error));
	assert_null(strstr(buf_text(&f->error), "hunter2"));
}

/* ---- all of them ---- */

#define REMOTE_CONTRACT(T)                                                     \
	T(test_the_old_coordinator_is_refused),                                \
		T(test_who_is_overtaken_while_it_loads_is_told_so),            \
		T(test_another_name_is_refused),                               \
		T(test_a_group_is_taken_over_by_who_saw_the_last_turn),        \
		T(test_who_was_silent_for_a_week_is_forgotten),                \
		T(test_what_is_moved_meanwhile_is_not_missed),                 \
		T(test_a_question_survives_its_session),                       \
		T(test_a_late_pruning_drops_nothing_more),                     \
		T(test_only_what_is_old_leaves_the_audit_log),                 \
		T(test_what_one_node_misses_all_of_them_miss),                 \
		T(test_a_row_may_have_any_length),                             \
		T(test_what_people_read_may_have_any_length),                  \
		T(test_a_large_window_goes_in_portions),                       \
		T(test_half_a_window_is_taken_over),                           \
		T(test_a_failed_allocation_is_said_and_leaks_nothing)

#endif
