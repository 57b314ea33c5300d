#include "tests/random/play.h"

#include "base/hash.h"
#include "base/myclient/myclient.h"
#include "base/os/clock.h"
#include "tests/random/bound.h"

#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

/* One case on its way. */
struct round {
	struct play *p;
	const struct random_case *c;
	struct answer *answers; /* Treaty's, by step */
	struct treaty_tx *open[CASE_GLOBALS];
	/* By block: what lets the twin give out the same numbers, if a statement
	 * that it does not run may have taken some. */
	struct buf numbers[CASE_BLOCKS];
	struct buf *why;
	bool twin_diverged; /* the twin went on with other rows */
	enum play_result result;
};

static void differ(struct round *r, enum play_result result)
{
	if (r->result == PLAY_SAME)
		r->result = result;
}

/* ---- through Treaty ---- */

static void end_global(struct round *r, unsigned global)
{
	struct treaty_tx *tx = r->open[global];

	r->open[global] = NULL;
	if (!tx ||
	    sides_end(&r->p->sides, tx, r->c->globals[global].commit, r->why))
		return;
	buf_printf(r->why, "Global transaction %u has not ended.\n", global);
	differ(r, PLAY_UNFINISHED);
}

static bool ends_block(const struct random_case *c, size_t i)
{
	return i + 1 == c->n_steps ||
	       c->steps[i + 1].block != c->steps[i].block;
}

static bool begins_block(const struct random_case *c, size_t i)
{
	return i == 0 || c->steps[i - 1].block != c->steps[i].block;
}

static bool is_last_of_global(const struct random_case *c, size_t i)
{
	for (size_t k = i + 1; k < c->n_steps; k++)
		if (c->steps[k].global == c->steps[i].global)
			return false;
	return true;
}

static bool is_conflict(const struct answer *a)
{
	return a->rc == TREATY_E_CONFLICT || a->rc == TREATY_E_TIMEOUT;
}

/* No two statements run at once, so only a global lock can cause a conflict. */
static void check_conflict(struct round *r, size_t i)
{
	const struct case_step *steps = r->c->steps;
	bool held = strstr(buf_text(&r->answers[i].said), "global transaction");

	/* Later errors of a failed local transaction may keep the code. */
	for (size_t k = i; k > 0 && steps[k - 1].block == steps[i].block; k--)
		held |= is_conflict(&r->answers[k - 1]);
	for (unsigned g = 0; g < r->c->n_globals && held; g++)
		if (r->open[g] && g != steps[i].global)
			return;
	put_unbound(r->why, r->c->steps[i].sql);
	buf_printf(
		r->why,
		"\n  has a conflict, but no other transaction holds a lock: %s\n",
		buf_text(&r->answers[i].said));
	differ(r, PLAY_ANSWER);
}

/* What the twin must not do. */
static bool is_left_out(const struct round *r, size_t i)
{
	const struct case_global *g = &r->c->globals[r->c->steps[i].global];

	return (g->early && !g->commit) || is_conflict(&r->answers[i]) ||
	       r->answers[i].rc == TREATY_E_UNSUPPORTED;
}

static void note_numbers(struct round *r, size_t end)
{
	unsigned block = r->c->steps[end].block;
	bool left = false;

	for (size_t i = 0; i <= end; i++)
		left |= r->c->steps[i].block == block && is_left_out(r, i);
	if (left && !r->c->masks_keys)
		eye_numbers(&r->p->sides.eye, &r->c->tables,
			    &r->numbers[block]);
}

static void play_treaty(struct round *r)
{
	const struct random_case *c = r->c;
	struct sides *s = &r->p->sides;

	for (int i = 0;
	     i < CASE_HANDS && c->dialect == DIALECT_POSTGRES && !s->proxied;
	     i++)
		REQUIRE(treaty_at_one_trip(s->worlds[i].at, c->one_trip) ==
			TREATY_OK);
	for (size_t i = 0; i < c->n_steps; i++) {
		const struct case_step *step = &c->steps[i];
		struct answer *a = &r->answers[i];
		unsigned g = step->global;

		if (!r->open[g])
			r->open[g] = sides_begin(s);
		sides_ask(s, step, r->open[g], a);
		if (c->masks_keys)
			mask_keys(&a->rows);
		if (!r->p->reducing)
			tally_add(&r->p->tally, step, a);
		if (is_conflict(a))
			check_conflict(r, i);
		if (!ends_block(c, i))
			continue;
		/* The database's own locks would stop the next one. */
		if (!sides_rollback(s, step->who))
			differ(r, PLAY_ANSWER);
		if (c->globals[g].early && is_last_of_global(c, i)) {
			end_global(r, g);
			/* The agent knows the time of a rollback only to within treatyd's latency. */
			if (c->dialect == DIALECT_MYSQL &&
			    !c->globals[g].commit)
				clock_sleep_ms(20);
		}
		note_numbers(r, i);
	}
	for (unsigned i = 0; i < c->n_globals; i++)
		end_global(r, c->last_first ? c->n_globals - 1 - i : i);
}

/* ---- without it ---- */

static bool violates_constraint(const struct answer *a)
{
	return a->rc != OK && (strncmp(a->sqlstate, "23", 2) == 0 ||
			       strcmp(a->sqlstate, "P0001") == 0);
}

static bool same_answer(const struct case_step *step, const struct answer *a,
			const struct answer *b)
{
	if (step->unordered && violates_constraint(a) && violates_constraint(b))
		return true;
	return answer_equal(a, b);
}

/* Is it a table that gives keys out? */
static bool is_counting(const struct random_case *c, const char *table)
{
	for (size_t i = 0; i < c->tables.n; i++)
		if (strncmp(c->tables.at[i], "CREATE TABLE ", 13) == 0 &&
		    strncmp(c->tables.at[i] + 13, table, 3) == 0)
			return strstr(c->tables.at[i], "AUTO_INCREMENT");
	return false;
}

/* The next key, for sure: else it would stay for a later statement. */
static bool takes_keys(const struct random_case *c, const char *sql)
{
	const char *end = strstr(sql, " RETURNING "), *key = strstr(sql, "c0");

	return strncmp(sql, "INSERT INTO ", 12) == 0 &&
	       is_counting(c, sql + 12) && (!key || (end && key > end)) &&
	       !strstr(sql, "DUPLICATE");
}

/* The first key that it was given: as the connection tells it, or in the first row
 * of a RETURNING that begins with the keys; 0: it cannot be seen. */
static unsigned long long first_key(const char *sql, const char *rows)
{
	const char *at = strstr(rows, "insert id ");

	if (at)
		return strtoull(at + 10, NULL, 10);
	at = strstr(sql, " RETURNING *") || strstr(sql, " RETURNING c0")
		     ? strchr(rows, ':')
		     : NULL;
	return at ? strtoull(at + 1, NULL, 10) : 0;
}

/* What Treaty refused after it had run has used up keys, and MariaDB gives none of
 * them again; the twin, which was not asked, goes on with the same. */
static void leave_keys_out(struct round *r, size_t i)
{
	struct case_step set = r->c->steps[i];
	struct answer *treaty = &r->answers[i];
	unsigned long long id = first_key(set.sql, buf_text(&treaty->rows));
	bool left_out = false;
	struct answer a;
	char sql[64];

	for (size_t j = i; j > 0 && r->c->steps[j - 1].block == set.block; j--)
		left_out |= is_left_out(r, j - 1);
	if (r->c->dialect != DIALECT_MYSQL || !left_out || id == 0 ||
	    r->c->masks_keys || !takes_keys(r->c, set.sql))
		return;
	(void)snprintf(sql, sizeof sql, "SET insert_id = %llu", id);
	set.sql = sql;
	set.call = CALL_NEUTRAL;
	answer_init(&a);
	sides_ask_twin(&r->p->sides, &set, &a);
	answer_fini(&a);
}

/* In which order the parts of a WITH change their rows PostgreSQL does not say, so a key
 * may be free again before another part takes it, or not yet. */
static bool is_luck(const char *sql, const struct answer *a,
		    const struct answer *b)
{
	return strncmp(sql, "WITH ", 5) == 0 && strstr(sql, "DELETE FROM") &&
	       strstr(sql, "INSERT INTO") && (a->rc == OK) != (b->rc == OK) &&
	       strcmp(a->rc == OK ? b->sqlstate : a->sqlstate, "23505") == 0;
}

/* Whether the error names a foreign key with ON DELETE RESTRICT. */
static bool violates_restrict(struct round *r, struct answer *failed)
{
	static const char before[] = "violates foreign key constraint \"";
	const char *name = strstr(buf_text(&failed->said), before);
	struct buf sql, rows;
	bool restricts;

	if (!name)
		return false;
	name += strlen(before);
	buf_init(&sql, &mem_heap);
	buf_init(&rows, &mem_heap);
	buf_printf(
		&sql,
		"SELECT 1 FROM pg_constraint WHERE conname = '%.*s' AND confdeltype = 'r'",
		(int)strcspn(name, "\""), name);
	REQUIRE(eye_run(&r->p->sides.twin_eye, buf_text(&sql), &rows));
	restricts = rows.len > 0;
	buf_fini(&rows);
	buf_fini(&sql);
	return restricts;
}

/* PostgreSQL runs foreign key actions in the order in which the plan finds the rows, and
 * Treaty's condition on the imaged keys can change the plan of a join. A row that SET
 * DEFAULT leaves without a parent fails the statement unless a cascade deletes it first.
 * So does a row that RESTRICT protects. That is excused only under capture, which changes
 * no statement, but whose rows move apart from the twin's as their pages are reused. */
static enum excuse row_order_excuse(struct round *r,
				    const struct case_step *step,
				    struct answer *a, struct answer *b)
{
	const uint64_t needs =
		TRAIT_BIT(TRAIT_DELETE_JOIN) | TRAIT_BIT(TRAIT_CASCADE);
	struct answer *failed = a->rc == OK ? b : a;

	if (r->c->dialect != DIALECT_POSTGRES ||
	    (step->traits & needs) != needs || (a->rc == OK) == (b->rc == OK) ||
	    strcmp(failed->sqlstate, "23503") != 0)
		return EXCUSE_NONE;
	if (r->p->sides.captured && violates_restrict(r, failed))
		return EXCUSE_RESTRICT_ORDER;
	return step->traits & TRAIT_BIT(TRAIT_SET_DEFAULT)
		       ? EXCUSE_SET_DEFAULT_ORDER
		       : EXCUSE_NONE;
}

/* If a statement violates an immediate and a deferred foreign key, SQLite 3.40 may
 * go on counting the second violation although the statement had no effect. */
static bool is_stale_violation(const struct round *r, size_t i,
			       const struct answer *twin)
{
	const struct case_step *steps = r->c->steps;

	if (r->c->dialect != DIALECT_SQLITE ||
	    (strcmp(steps[i].sql, "COMMIT") != 0 &&
	     strcmp(steps[i].sql, "RELEASE SAVEPOINT whole") != 0) ||
	    r->answers[i].rc != OK ||
	    twin->native != SQLITE_CONSTRAINT_FOREIGNKEY)
		return false;
	for (size_t k = i; k > 0 && steps[k - 1].block == steps[i].block; k--)
		if (r->answers[k - 1].native == SQLITE_CONSTRAINT_FOREIGNKEY)
			return true;
	return false;
}

static void ask_twin(struct round *r, size_t i)
{
	const struct case_step *step = &r->c->steps[i];
	enum excuse excuse;
	struct answer twin;

	leave_keys_out(r, i);
	answer_init(&twin);
	sides_ask_twin(&r->p->sides, step, &twin);
	if (r->c->masks_keys)
		mask_keys(&twin.rows);
	if (is_luck(step->sql, &r->answers[i], &twin))
		excuse = EXCUSE_WITH_ORDER;
	else if (is_stale_violation(r, i, &twin))
		excuse = EXCUSE_STALE_VIOLATION;
	else
		excuse = row_order_excuse(r, step, &r->answers[i], &twin);
	if (excuse != EXCUSE_NONE) {
		r->p->tally.excuses[excuse] += !r->p->reducing;
		r->twin_diverged = true;
	} else if (!same_answer(step, &r->answers[i], &twin)) {
		put_unbound(r->why, step->sql);
		buf_put_char(r->why, '\n');
		put_answer(r->why, "with Treaty", &r->answers[i]);
		put_answer(r->why, "without", &twin);
		differ(r, PLAY_ANSWER);
	}
	answer_fini(&twin);
}

/* The conflict has rolled the local transaction back: what follows in it must
 * fail, but for ROLLBACK. */
static void expect_failures(struct round *r, size_t i)
{
	for (; i < r->c->n_steps; i++) {
		const char *sql = r->c->steps[i].sql;

		if (r->answers[i].rc == OK && strcmp(sql, "ROLLBACK") != 0) {
			buf_printf(r->why,
				   "%s\n  works in a local transaction that is "
				   "rolled back\n",
				   sql);
			differ(r, PLAY_ANSWER);
		}
		if (ends_block(r->c, i))
			return;
	}
}

/* PostgreSQL's transaction has failed by a refusal: always by its own calls, and
 * by the neutral one if the statement had to run to be refused, as under capture. */
static bool is_failed(struct round *r, size_t i)
{
	struct answer *next = &r->answers[i + 1];

	if (r->c->dialect != DIALECT_POSTGRES || ends_block(r->c, i))
		return false;
	return r->c->steps[i].call != CALL_NEUTRAL || r->p->captured ||
	       (next->rc == E_STATE &&
		strstr(buf_text(&next->said),
		       "statement of the local transaction failed"));
}

static void fail_as_refused(struct round *r, size_t i)
{
	struct case_step fails = r->c->steps[i];
	struct answer a;

	if (!is_failed(r, i))
		return;
	fails.sql = "SELECT 1 / 0";
	answer_init(&a);
	sides_ask_twin(&r->p->sides, &fails, &a);
	answer_fini(&a);
}

static bool ends_local(struct answer *a)
{
	return is_conflict(a) &&
	       strstr(buf_text(&a->said), "transaction is rolled back");
}

/* The steps of one block. */
static void ask_block(struct round *r, size_t i)
{
	struct side_hand *hand = &r->p->sides.twins[r->c->steps[i].who];

	for (;; i++) {
		struct answer *a = &r->answers[i];

		if (ends_local(a)) {
			if (!ends_block(r->c, i))
				expect_failures(r, i + 1);
			break;
		}
		if (is_left_out(r, i))
			fail_as_refused(r, i);
		else
			ask_twin(r, i);
		if (ends_block(r->c, i))
			break;
	}
	if (db_rollback(hand->db) != OK)
		differ(r, PLAY_ANSWER);
}

/* Rows of global transactions that are rolled back: those from before their
 * steps are expected at the end beside what the twin has, and those from after
 * are not. So what both sides have in the end is even with them. */
static void play_twin(struct round *r, struct buf *before, struct buf *after)
{
	const struct random_case *c = r->c;
	struct sides *s = &r->p->sides;
	bool undone = false; /* the twin's last block */

	for (size_t i = 0; i < c->n_steps; i++) {
		const struct case_global *g = &c->globals[c->steps[i].global];
		struct buf *numbers = &r->numbers[c->steps[i].block];

		if (!begins_block(c, i))
			continue;
		if (g->commit || !g->early) {
			if (undone == g->commit)
				snapshot_tables(&s->twin_eye,
						undone ? after : before);
			undone = !g->commit;
			ask_block(r, i);
		}
		if (numbers->len)
			REQUIRE(eye_run(&s->twin_eye, buf_text(numbers), NULL));
	}
	if (undone)
		snapshot_tables(&s->twin_eye, after);
}

/* ---- the committed transactions alone ---- */

/* Whether a committed write ran while a write that is undone later was visible,
 * and every committed write depends only on its own rows. */
static bool is_worth_replay(const struct round *r)
{
	bool undone = false, overlaps = false;

	for (size_t i = 0; i < r->c->n_steps; i++) {
		const struct case_step *step = &r->c->steps[i];
		const struct answer *a = &r->answers[i];

		if (!step->traits || a->rc != OK)
			continue;
		if (!r->c->globals[step->global].commit)
			undone |= a->affected > 0;
		else if (undone && step->reads_others)
			return false;
		else
			overlaps |= undone && a->affected > 0;
	}
	return overlaps;
}

/* Runs a step that Treaty accepted. Returns false if it meets other rows now. */
static bool replay_step(struct round *r, size_t i)
{
	const struct case_step *step = &r->c->steps[i];
	struct answer alone;
	bool same;

	answer_init(&alone);
	sides_ask_twin(&r->p->sides, step, &alone);
	same = alone.rc == OK && alone.affected == r->answers[i].affected;
	/* It has committed, and needs something that is undone. */
	if (alone.rc != OK && r->answers[i].affected > 0 && !step->unordered &&
	    begins_block(r->c, i) && ends_block(r->c, i)) {
		put_unbound(r->why, step->sql);
		buf_put_text(r->why, "\n");
		put_answer(r->why, "with Treaty", &r->answers[i]);
		put_answer(r->why, "without the undone transaction", &alone);
		differ(r, PLAY_CONTENT);
	}
	answer_fini(&alone);
	return same;
}

/* Whether the block that begins at step i ended in a local commit. */
static bool block_commits(const struct round *r, size_t i)
{
	for (;; i++) {
		if (ends_local(&r->answers[i]))
			return false;
		if (ends_block(r->c, i))
			break;
	}
	/* PostgreSQL answers the COMMIT of a failed transaction with that tag. */
	return r->answers[i].rc == OK &&
	       strcmp(r->c->steps[i].sql, "ROLLBACK") != 0 &&
	       !strstr(buf_text(&r->answers[i].rows), "ROLLBACK");
}

/* Returns false if a statement had read a change that was later undone, which the
 * isolation level allows. */
static bool replay_committed(struct round *r)
{
	const struct random_case *c = r->c;
	bool same = true, commits = false;

	eye_fill(&r->p->sides.twin_eye, c);
	for (size_t i = 0; i < c->n_steps && same; i++) {
		if (begins_block(c, i))
			commits = c->globals[c->steps[i].global].commit &&
				  block_commits(r, i);
		if (commits && r->answers[i].rc == OK)
			same = replay_step(r, i);
		if (!same || ends_block(c, i))
			REQUIRE(db_rollback(r->p->sides.twins[c->steps[i].who]
						    .db) == OK);
	}
	return same;
}

/* ---- a case ---- */

static void compare_tables(struct round *r, struct buf *before,
			   struct buf *after)
{
	struct sides *s = &r->p->sides;

	snapshot_tables(&s->eye, after);
	/* Undo records of what has ended are gone. */
	sides_undo_records(s, after);
	snapshot_tables(&s->twin_eye, before);
	if (r->c->masks_keys) {
		mask_keys(before);
		mask_keys(after);
	}
	sort_lines(before);
	sort_lines(after);
	if (bytes_equal(buf_bytes(before), buf_bytes(after)))
		return;
	put_difference(r->why, after, before);
	differ(r, PLAY_CONTENT);
}

/* A deferred key allows rows without a parent. MySQL 9.6 leaves them behind when it
 * cascades from a VARCHAR to a CHAR column or twice around a cycle of tables, and does
 * not check a column's default. */
static bool may_dangle(const struct round *r, const struct case_step *step)
{
	const struct random_case *c = r->c;

	if (c->dialect == DIALECT_MYSQL &&
	    !myclient_is_mariadb(r->p->sides.eye.native) &&
	    step->traits & TRAIT_BIT(TRAIT_CYCLE))
		return true;
	for (size_t i = 0; c->dialect == DIALECT_MYSQL && i < c->tables.n; i++)
		if (strstr(c->tables.at[i], "ON DELETE SET DEFAULT"))
			return true;
	return step->traits &
	       (TRAIT_BIT(TRAIT_DEFERRED) | TRAIT_BIT(TRAIT_MIXED_TYPES));
}

static bool excuses_refusal(const struct round *r, const struct case_step *step,
			    const char *said)
{
	if (r->p->captured)
		return captured_refusal(step->sql, r->p->proxied);
	/* Treaty does not change a row whose reference dangles. */
	if (strstr(said, "that does not exist") && may_dangle(r, step))
		return true;
	/* MariaDB fails such a REPLACE itself. */
	return !step->traits || step->may_refuse ||
	       strstr(said, "REPLACE moves a value");
}

static void check_refusals(struct round *r)
{
	for (size_t i = 0; i < r->c->n_steps && r->result == PLAY_SAME; i++) {
		const struct case_step *step = &r->c->steps[i];
		const char *said = buf_text(&r->answers[i].said);

		/* After a refusal, libpq's later errors keep Treaty's code. */
		if (r->answers[i].rc != TREATY_E_UNSUPPORTED ||
		    strstr(said, "transaction is aborted") ||
		    excuses_refusal(r, step, said))
			continue;
		put_unbound(r->why, step->sql);
		buf_printf(r->why, "\n  must be protected: %s\n", said);
		differ(r, PLAY_REFUSED);
	}
}

/* The tables are new, and connections know the old ones. In the middle of a
 * transaction PostgreSQL lets nobody find that out without failing it; what was
 * looked at in the last second is not compared before. */
static void let_tables_age(struct play *p, const struct random_case *c)
{
	const struct timespec pause = { 1, 50000000 };

	/* SQLite says of some statements that they are wrong without a look at
	 * whether the schema is a new one. */
	for (int i = 0; p->sides.dialect == DIALECT_SQLITE && i < CASE_HANDS;
	     i++) {
		static const char look[] = "SELECT 1 FROM sqlite_master";

		(void)sqlite3_exec(p->sides.worlds[i].native, look, NULL, NULL,
				   NULL);
		(void)sqlite3_exec(p->sides.twins[i].native, look, NULL, NULL,
				   NULL);
	}

	/* Capture caches nothing about tables. */
	if (p->tables == 0 || p->captured)
		return;
	if (p->reducing || c->masks_keys)
		sides_reconnect(&p->sides);
	else if (p->sides.dialect == DIALECT_POSTGRES)
		(void)nanosleep(&pause, NULL);
}

/* Creates the tables unless they exist. Returns the statement that failed, or NULL. */
static const char *make_tables(struct play *p, const struct random_case *c)
{
	const char *failed;
	uint64_t hash = 1;

	for (size_t i = 0; i < c->tables.n; i++)
		hash = hash_bytes(hash, bytes_of(c->tables.at[i]));
	if (hash == p->tables) {
		if (c->alters_tables)
			let_tables_age(p, c);
		return NULL;
	}
	failed = eye_make(&p->sides.eye, &c->tables);
	if (!failed)
		failed = eye_make(&p->sides.twin_eye, &c->tables);
	let_tables_age(p, c);
	p->tables = failed ? 1 : hash;
	return failed;
}

static void play_round(struct round *r)
{
	struct sides *s = &r->p->sides;
	struct buf before, after;

	buf_init(&before, &mem_heap);
	buf_init(&after, &mem_heap);
	for (size_t i = 0; i < CASE_BLOCKS; i++)
		buf_init(&r->numbers[i], &mem_heap);
	eye_fill(&s->eye, r->c);
	eye_fill(&s->twin_eye, r->c);
	play_treaty(r);
	play_twin(r, &before, &after);
	compare_tables(r, &before, &after);
	if (r->result == PLAY_SAME && is_worth_replay(r) &&
	    replay_committed(r)) {
		r->p->tally.replayed += !r->p->reducing;
		buf_clear(&before);
		buf_clear(&after);
		compare_tables(r, &before, &after);
	}
	check_refusals(r);
	for (size_t i = 0; i < r->c->n_steps && r->result == PLAY_ANSWER; i++)
		if (r->answers[i].rc == TREATY_E_UNSUPPORTED)
			put_answer(r->why, "an earlier or later answer",
				   &r->answers[i]);
	for (size_t i = 0; i < CASE_BLOCKS; i++)
		buf_fini(&r->numbers[i]);
	buf_fini(&before);
	buf_fini(&after);
}

enum play_result play_case(struct play *p, const struct random_case *c,
			   struct buf *why)
{
	struct round r = { .p = p, .c = c, .why = why };
	const char *failed;

	buf_clear(why);
	if (!p->open)
		sides_open(&p->sides, c->dialect, p->proxied, p->captured);
	p->open = true;
	failed = make_tables(p, c);
	if (failed) {
		buf_printf(why, "%s\n", failed);
		return PLAY_TABLES_FAIL;
	}
	r.answers = calloc(c->n_steps + 1, sizeof *r.answers);
	REQUIRE(r.answers);
	for (size_t i = 0; i < c->n_steps; i++)
		answer_init(&r.answers[i]);
	play_round(&r);
	for (size_t i = 0; i < c->n_steps; i++)
		answer_fini(&r.answers[i]);
	free(r.answers);
	p->tally.twin_diverged += r.twin_diverged && !p->reducing;
	if (r.twin_diverged)
		play_fini(p);
	else if (r.result == PLAY_UNFINISHED)
		sides_restart(&p->sides);
	return r.twin_diverged ? PLAY_SAME : r.result;
}

void play_fini(struct play *p)
{
	if (p->open)
		sides_close(&p->sides);
	p->open = false;
	p->tables = 0;
}
