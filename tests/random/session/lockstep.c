#include "tests/random/session/lockstep.h"

#include "base/os/clock.h"

#include <libpq-fe.h>
#include <mysqld_error.h>
#include <sqlite3.h>
#include <stdio.h>
#include <unistd.h>

/* A little more than the second for which Treaty may cache a fact unchecked. */
#define EXPIRY_WAIT_MS 1050
/* PostgreSQL counts dropped columns against its limit of 1,600. */
#define CASES_PER_FIXTURE 1000

struct lockstep {
	struct play *play;
	struct sides *sides;
	const struct script *script;
	size_t next; /* step */
	struct treaty_tx *global, *rival;
	bool commits; /* the open global transaction */
	bool outside; /* the application's statements do not join it */
	bool alone;   /* the twin has stopped following it */
	unsigned migrated, migrated_at_begin; /* sets of migrations */
	unsigned retries; /* 40001 errors that migrations still excuse */
	int64_t caches_expire_ms;
	struct lockstep_local {
		bool open;
		bool abandoned; /* its remaining steps are skipped */
		bool migrated;
		bool rewritten; /* a migration has rewritten job meanwhile */
		bool hides_write;
	} local;
	bool ran, succeeded; /* the last statement, on both sides */
	bool prepared;       /* PostgreSQL has the statement p */
	bool changed_mode;   /* sql_mode, collation or datestyle */
	struct buf *why;
	enum play_result result;
};

static void fail_case(struct lockstep *l, enum play_result result)
{
	if (l->result == PLAY_SAME)
		l->result = result;
}

static bool is_migrated(const struct lockstep *l, enum migration m)
{
	return l->migrated & MIGRATION_BIT(m);
}

static bool has_rows(struct eye *e, const char *query)
{
	struct buf rows;
	bool any;

	buf_init(&rows, &mem_heap);
	REQUIRE(eye_run(e, query, &rows));
	any = rows.len > 0;
	buf_fini(&rows);
	return any;
}

/* ---- sessions ---- */

static struct treaty_tx *bound_global(const struct lockstep *l)
{
	return l->outside ? NULL : l->global;
}

static void run_in_second_sessions(struct lockstep *l, const char *sql)
{
	fixture_run(&l->sides->eye, "%s", sql);
	fixture_run(&l->sides->twin_eye, "%s", sql);
}

static void run_in_sessions(struct lockstep *l, const char *sql)
{
	const struct case_step step = { .sql = sql,
					.call = CALL_NATIVE,
					.keeps_xid = true };
	struct answer a;

	answer_init(&a);
	sides_ask(l->sides, &step, bound_global(l), &a);
	sides_ask_twin(l->sides, &step, &a);
	if (a.rc != OK) {
		buf_printf(l->why, "%s\n  fails: %s\n", sql, buf_text(&a.said));
		fail_case(l, PLAY_ANSWER);
	}
	answer_fini(&a);
}

/* Resets the state that a rollback keeps, and a rejected statement may have changed. */
static void reset_side_effects(struct lockstep *l)
{
	if (l->sides->dialect == DIALECT_POSTGRES) {
		run_in_second_sessions(
			l,
			"SELECT setval('counter', 1), setval('entry_id_seq', "
			"(SELECT coalesce(max(id), 1) + 100 FROM entry))");
		run_in_sessions(l, "SELECT nextval('counter')");
		if (l->prepared)
			run_in_sessions(l, "DEALLOCATE p");
		l->prepared = false;
	} else if (l->sides->dialect == DIALECT_MYSQL) {
		run_in_sessions(
			l,
			"SET @i = 0, @rows = 0, @conditions = 0, @clock = 0e0");
		/* Only a statement that reads a table clears MariaDB's warnings. */
		run_in_sessions(l,
				"SELECT LAST_INSERT_ID(0), count(*) FROM step");
	} else {
		sqlite3_set_last_insert_rowid(l->sides->worlds[0].native, 0);
		sqlite3_set_last_insert_rowid(l->sides->twins[0].native, 0);
		run_in_sessions(l, "DELETE FROM entry WHERE id < 0");
	}
}

static void reset_settings(struct lockstep *l)
{
	char sql[40];

	if (l->sides->dialect == DIALECT_MYSQL)
		run_in_sessions(
			l, "SET time_zone = '+00:00', timestamp = DEFAULT, "
			   "sql_safe_updates = 0");
	if (l->sides->dialect != DIALECT_POSTGRES)
		return;
	(void)snprintf(sql, sizeof sql, "SET TIME ZONE %d",
		       l->script->calendar.east);
	run_in_sessions(l, sql);
	run_in_sessions(l, "SET client_min_messages = error");
	if (!l->sides->proxied)
		REQUIRE(treaty_at_one_trip(l->sides->worlds[0].at,
					   l->script->one_trip) == TREATY_OK);
}

/* ---- transactions ---- */

static void begin_global(struct lockstep *l)
{
	const struct script *s = l->script;
	size_t end = l->next;

	while (end < s->n_steps &&
	       s->steps[end].action != SCRIPT_COMMIT_GLOBAL &&
	       s->steps[end].action != SCRIPT_ROLLBACK_GLOBAL &&
	       s->steps[end].action != SCRIPT_END_OUTSIDE)
		end++;
	l->outside =
		end < s->n_steps && s->steps[end].action == SCRIPT_END_OUTSIDE;
	l->commits = end < s->n_steps &&
		     s->steps[end].action == SCRIPT_COMMIT_GLOBAL;
	l->migrated_at_begin = l->migrated;
	if (!l->commits)
		fixture_save(&l->sides->twin_eye, l->migrated);
	l->global = sides_begin(l->sides);
	sides_set_xid(l->sides, 0, bound_global(l));
}

static void rollback_local(struct lockstep *l)
{
	if (!sides_rollback(l->sides, 0)) {
		buf_put_text(l->why, "The local rollback fails.\n");
		fail_case(l, PLAY_ANSWER);
	}
	REQUIRE(db_rollback(l->sides->twins[0].db) == OK);
	l->local = (struct lockstep_local){ .abandoned = l->local.open };
	if (l->script->kind == SCRIPT_CONTROL &&
	    l->sides->dialect == DIALECT_MYSQL)
		run_in_sessions(l, "SET autocommit = 1, @i = 0");
	if (l->alone)
		reset_side_effects(l);
}

static void compare_fixtures(struct lockstep *l)
{
	static const char audit[] = "SELECT 'audit', n FROM audit";
	struct buf ours, expected;

	buf_init(&ours, &mem_heap);
	buf_init(&expected, &mem_heap);
	sides_undo_records(l->sides, &ours);
	if (l->sides->captured) {
		REQUIRE(eye_run(&l->sides->eye, audit, &ours));
		REQUIRE(eye_run(&l->sides->twin_eye, audit, &expected));
	}
	fixture_dump(&l->sides->eye, &ours);
	fixture_dump(&l->sides->twin_eye, &expected);
	if (!bytes_equal(buf_bytes(&ours), buf_bytes(&expected))) {
		put_difference(l->why, &ours, &expected);
		fail_case(l, PLAY_CONTENT);
	}
	buf_fini(&ours);
	buf_fini(&expected);
}

static void end_globals(struct lockstep *l)
{
	struct sides *s = l->sides;

	if (!l->global)
		return;
	if (l->local.open || l->result != PLAY_SAME ||
	    l->script->kind == SCRIPT_CONTROL)
		rollback_local(l);
	l->local.abandoned = l->ran = l->alone = false;
	if (l->rival && !s->captured &&
	    has_rows(&s->eye, "SELECT id FROM step WHERE job = -9")) {
		buf_put_text(
			l->why,
			"A write's locking query ignores a global lock.\n");
		fail_case(l, PLAY_CONTENT);
	}
	if (l->migrated && !s->captured &&
	    has_rows(&s->eye, "SELECT n FROM audit")) {
		buf_put_text(
			l->why,
			"Phase one has committed a hidden write to audit.\n");
		fail_case(l, PLAY_CONTENT);
	}
	if (!sides_end(s, l->global, l->commits, l->why))
		l->result = PLAY_UNFINISHED;
	if (l->rival && !sides_end(s, l->rival, false, l->why))
		l->result = PLAY_UNFINISHED;
	l->global = l->rival = NULL;
	if (l->result != PLAY_SAME)
		return;
	if (l->outside)
		fixture_run(
			&s->twin_eye,
			"UPDATE job SET note = (SELECT note FROM saved_job s WHERE s.id = job.id) "
			"WHERE note = '" SCRIPT_UNDECIDED "'");
	else if (!l->commits)
		fixture_restore(&s->twin_eye, l->migrated_at_begin,
				l->migrated);
	/* A trigger that is younger than the branch fires for the undo, as for any write. */
	if (is_migrated(l, MIGRATION_TRIGGER) && !s->captured)
		fixture_run(&s->eye, "DELETE FROM audit");
	compare_fixtures(l);
}

/* ---- statements ---- */

static bool hides_write(const struct lockstep *l, const struct case_step *step)
{
	if (is_migrated(l, MIGRATION_FUNCTION) && strstr(step->sql, "fee("))
		return true;
	return is_migrated(l, MIGRATION_TRIGGER) &&
	       (strstr(step->sql, "job SET") || strstr(step->sql, "EXECUTE") ||
		strstr(step->sql, "prio = job.prio"));
}

static bool count_excuse(struct lockstep *l, enum excuse excuse)
{
	l->play->tally.excuses[excuse] += !l->play->reducing;
	return true;
}

/* Whether a migration explains a conflict that no rival has caused. */
static bool excuses_conflict(struct lockstep *l, const char *sql,
			     const char *said)
{
	/* Capture cannot tell what a migration after an old snapshot has done. */
	if (l->sides->captured && l->local.migrated &&
	    strstr(said, "since the snapshot"))
		return count_excuse(l, EXCUSE_HIDDEN_MIGRATION);
	/* The server itself fails an upsert there if the table was rewritten. */
	if (l->sides->captured && l->local.rewritten &&
	    strstr(sql, "INSERT INTO job ") && strstr(sql, " ON CONFLICT ") &&
	    strstr(said, "could not serialize"))
		return count_excuse(l, EXCUSE_REWRITTEN_TABLE);
	if (!l->local.open || l->retries == 0)
		return false;
	l->retries--;
	return count_excuse(l, EXCUSE_RETRY_AFTER_MIGRATION);
}

/* Returns whether the error is Treaty's own, and fails the case if it has no excuse. */
static bool check_rejection(struct lockstep *l, const struct script_step *step,
			    struct answer *a)
{
	const struct case_step *sql = &step->statement;
	bool allowed;

	if (a->rc == TREATY_E_UNSUPPORTED && l->sides->captured) {
		allowed = captured_refusal(sql->sql, l->sides->proxied);
	} else if (a->rc == TREATY_E_UNSUPPORTED) {
		allowed = sql->may_refuse || hides_write(l, sql) ||
			  l->local.migrated ||
			  (step->action == SCRIPT_END_LOCAL &&
			   l->local.hides_write);
	} else if (a->rc == TREATY_E_CONFLICT || a->rc == TREATY_E_TIMEOUT ||
		   strcmp(a->sqlstate, "40001") == 0 ||
		   (strstr(sql->sql, "NOWAIT") &&
		    (strcmp(a->sqlstate, "55P03") == 0 || a->native == 3572 ||
		     a->native == 1205))) {
		const char *said = buf_text(&a->said);

		allowed = (l->rival && strstr(said, "global transaction")) ||
			  excuses_conflict(l, sql->sql, said);
	} else {
		/* InnoDB cannot read an image from a table that is younger than the snapshot. */
		return l->local.migrated && a->native == ER_TABLE_DEF_CHANGED &&
		       count_excuse(l, EXCUSE_YOUNGER_TABLE);
	}
	if (!allowed) {
		put_unbound(l->why, sql->sql);
		buf_printf(l->why, "\n  must be protected: %s\n",
			   buf_text(&a->said));
		fail_case(l, PLAY_REFUSED);
	}
	return true;
}

static void compare_with_twin(struct lockstep *l, const struct case_step *step,
			      struct answer *ours)
{
	const bool leaks = !l->sides->captured &&
			   step->traits & TRAIT_BIT(TRAIT_LOCKING_READ) &&
			   !strstr(step->sql, "OF step") &&
			   strstr(buf_text(&ours->rows), SCRIPT_UNDECIDED);
	struct answer twin;

	answer_init(&twin);
	sides_ask_twin(l->sides, step, &twin);
	/* SQLite counts no rows for DDL or BEGIN, and repeats an older count. */
	if (l->script->kind == SCRIPT_CONTROL &&
	    l->sides->dialect == DIALECT_SQLITE && !step->traits)
		twin.affected = ours->affected;
	if (leaks || !answer_equal(ours, &twin)) {
		put_unbound(l->why, step->sql);
		buf_put_text(l->why,
			     leaks ? "\n  ignores a global lock\n" : "\n");
		put_answer(l->why, "with Treaty", ours);
		put_answer(l->why, "without", &twin);
		fail_case(l, PLAY_ANSWER);
	}
	answer_fini(&twin);
}

/* Whether the step has a defined result that the twin can reproduce. */
static bool is_comparable(const struct lockstep *l,
			  const struct script_step *step)
{
	const char *sql = step->statement.sql;

	if (l->local.abandoned)
		return false;
	if (step->action == SCRIPT_RIVAL)
		return !l->commits && !l->rival && !l->local.open &&
		       (!l->outside || l->script->kind == SCRIPT_STRICT ||
			l->sides->captured);
	if (step->action == SCRIPT_BEGIN_LOCAL)
		return !l->local.open;
	if (step->action == SCRIPT_END_LOCAL || strstr(sql, "SAVEPOINT"))
		return l->local.open;
	if (strstr(sql, "FOUND_ROWS()") || strstr(sql, "EXECUTE"))
		return l->ran && l->succeeded;
	if (step->action == SCRIPT_PROBE || strstr(sql, "ROW_COUNT()"))
		return l->ran;
	if (strstr(sql, "SET extra"))
		return is_migrated(l, MIGRATION_ADD_COLUMN);
	if (strstr(sql, "DEALLOCATE"))
		return l->prepared;
	/* An open transaction sees a replaced function from its next new lock on, and a probe takes one. */
	if (strstr(sql, "fee(") && l->sides->captured && l->local.migrated &&
	    is_migrated(l, MIGRATION_FUNCTION))
		return false;
	/* The twin has no global locks to skip. Under capture, a block waits for them. */
	return !l->rival || (l->sides->captured && !l->outside) ||
	       !strstr(sql, "SKIP LOCKED");
}

/* A refusal counts in @@error_count, as any error does. */
static void raise_error_on_twin(struct lockstep *l)
{
	const struct case_step failing = { .sql = "SIGNAL SQLSTATE '45000'",
					   .call = CALL_NATIVE };
	struct answer twin;

	answer_init(&twin);
	sides_ask_twin(l->sides, &failing, &twin);
	answer_fini(&twin);
}

static void run_statement(struct lockstep *l, const struct script_step *step)
{
	struct case_step sql = step->statement;
	struct answer ours;

	while ((int64_t)clock_ms() < l->caches_expire_ms)
		(void)usleep(20000);
	if (step->action == SCRIPT_RIVAL) {
		l->rival = sides_begin(l->sides);
		sides_set_xid(l->sides, sql.who, l->rival);
	}
	answer_init(&ours);
	sides_ask(l->sides, &sql,
		  step->action == SCRIPT_RIVAL ? l->rival : bound_global(l),
		  &ours);
	for (enum migration m = 0; m < MIGRATIONS; m++)
		if (is_migrated(l, m) && step->action == SCRIPT_STATEMENT)
			sql.traits |= TRAIT_BIT(migration_trait(m));
	if (!l->play->reducing)
		tally_add(&l->play->tally, &sql, &ours);
	l->changed_mode |= strstr(sql.sql, "SET sql_mode") ||
			   strstr(sql.sql, "SET collation") ||
			   strstr(sql.sql, "SET datestyle");
	l->succeeded = ours.rc == OK;
	l->ran = !check_rejection(l, step, &ours);
	if (l->ran) {
		compare_with_twin(l, &sql, &ours);
		l->local.open |= step->action == SCRIPT_BEGIN_LOCAL;
		l->local.hides_write |= l->local.open && hides_write(l, &sql);
	} else if (step->action == SCRIPT_PROBE) {
		/* The next probe and the transaction's statements still count. */
		l->ran = true;
		if (l->sides->dialect == DIALECT_MYSQL)
			raise_error_on_twin(l);
	} else {
		rollback_local(l);
		reset_side_effects(l);
	}
	if (l->succeeded && l->sides->dialect == DIALECT_POSTGRES)
		l->prepared = strstr(sql.sql, "PREPARE") ||
			      (l->prepared && !strstr(sql.sql, "DEALLOCATE"));
	answer_fini(&ours);
}

/* Whether Treaty may answer a control script's statement with this error of its own. */
static bool excuses_control(const struct lockstep *l,
			    const struct case_step *sql, struct answer *a)
{
	/* treaty_at_exec() does not pass a failed transaction's COMMIT AND CHAIN on. */
	if (l->outside)
		return a->rc == TREATY_E_STATE &&
		       strcmp(sql->sql, "COMMIT AND CHAIN") == 0;
	if (l->sides->captured)
		return a->rc == TREATY_E_UNSUPPORTED &&
		       captured_refusal(sql->sql, l->sides->proxied);
	return a->rc != OK &&
	       (sql->may_refuse || strstr(buf_text(&a->said), "accents"));
}

/* An application may ignore an error and go on. The twin cannot follow it after a
 * refusal, but the global rollback must still restore every row. */
static void run_control(struct lockstep *l, const struct case_step *sql)
{
	struct answer ours;

	/* DDL is refused inside. After OR ROLLBACK, Treaty demands a ROLLBACK even outside. */
	if (l->outside ? strstr(sql->sql, "OR ROLLBACK")
		       : strcasestr(sql->sql, "temp"))
		return;
	answer_init(&ours);
	sides_ask(l->sides, sql, bound_global(l), &ours);
	if (!l->play->reducing)
		tally_add(&l->play->tally, sql, &ours);
	if (!l->alone && !excuses_control(l, sql, &ours))
		compare_with_twin(l, sql, &ours);
	else if (l->commits || l->outside)
		rollback_local(l);
	else
		l->alone = true;
	answer_fini(&ours);
}

/* ---- the second session ---- */

static void run_migration(struct lockstep *l, enum migration m)
{
	struct sides *s = l->sides;
	const char *sql = migration_sql(m, s->dialect).apply;
	const bool postgres = s->dialect == DIALECT_POSTGRES;
	const char *timeout = postgres ? "lock_timeout" : "lock_wait_timeout";
	const unsigned add_and_drop = MIGRATION_BIT(MIGRATION_ADD_COLUMN) |
				      MIGRATION_BIT(MIGRATION_DROP_COLUMN);
	bool applied, guarded;

	if (is_migrated(l, m) ||
	    (l->local.open && s->dialect == DIALECT_SQLITE) ||
	    (m == MIGRATION_CASCADE &&
	     has_rows(
		     &s->twin_eye,
		     "SELECT id FROM tag WHERE job NOT IN (SELECT id FROM job)")))
		return;
	/* Together they look like a rename, for which a rollback needs an operator. */
	if (l->global && !l->commits &&
	    (((l->migrated & ~l->migrated_at_begin) | MIGRATION_BIT(m)) &
	     add_and_drop) == add_and_drop)
		return;
	/* An open local transaction may keep the DDL out, and so may capture's guard. */
	if (l->local.open)
		fixture_run(&s->eye, "SET %s = %d", timeout, postgres ? 10 : 0);
	applied = eye_run(&s->eye, sql, NULL);
	guarded = !applied && s->captured && l->global &&
		  strstr(PQerrorMessage(s->eye.native),
			 "is locked by the global transaction");
	if (l->local.open) {
		fixture_run(&s->eye, "SET %s = DEFAULT", timeout);
	} else if (!applied && !guarded) {
		buf_printf(l->why, "%s\n  fails beside an idle connection\n",
			   sql);
		fail_case(l, PLAY_ANSWER);
	}
	if (!applied)
		return;
	fixture_run(&s->twin_eye, "%s", sql);
	l->migrated |= MIGRATION_BIT(m);
	l->local.migrated = l->local.open;
	l->local.rewritten |= l->local.open && (m == MIGRATION_WIDEN_INTEGER ||
						m == MIGRATION_WIDEN_DECIMAL);
	if (s->captured)
		return;
	l->retries += postgres || l->local.open;
	if (migration_is_noticed_late(m, s->dialect))
		l->caches_expire_ms = (int64_t)clock_ms() + EXPIRY_WAIT_MS;
}

static void touch_row(struct lockstep *l, unsigned row)
{
	struct timespec now;
	char sql[100];

	REQUIRE(clock_gettime(CLOCK_REALTIME, &now) == 0);
	(void)snprintf(
		sql, sizeof sql,
		"UPDATE job SET due = to_timestamp(%lld.%06ld) WHERE id = %u",
		(long long)now.tv_sec, now.tv_nsec / 1000, row);
	run_in_second_sessions(l, sql);
}

/* ---- a case ---- */

static void run_step(struct lockstep *l, const struct script_step *step)
{
	if (step->action == SCRIPT_BEGIN_EARLY) {
		if (!l->global) {
			sides_set_xid(l->sides, 0, NULL);
			run_in_sessions(l, step->statement.sql);
		}
	} else if (step->statement.sql) {
		if (!l->global)
			begin_global(l);
		if (l->script->kind == SCRIPT_CONTROL)
			run_control(l, &step->statement);
		else if (is_comparable(l, step))
			run_statement(l, step);
		else if (step->action != SCRIPT_PROBE)
			l->ran = false;
		if (step->action == SCRIPT_END_LOCAL)
			l->local = (struct lockstep_local){ 0 };
	} else if (step->action == SCRIPT_MIGRATE) {
		run_migration(l, step->migration);
	} else if (step->action != SCRIPT_TOUCH) {
		end_globals(l);
	} else if (!l->global && !is_migrated(l, MIGRATION_TRIGGER)) {
		touch_row(l, step->row);
	}
}

/* Leaves the schema and the connections as the next case expects them. */
static void clean_up_case(struct lockstep *l)
{
	static const char *const drop_shadow[] = {
		[DIALECT_POSTGRES] = "DISCARD TEMP",
		[DIALECT_MYSQL] = "DROP TEMPORARY TABLE IF EXISTS tag",
		[DIALECT_SQLITE] = "DROP TABLE IF EXISTS temp.tag",
	};
	struct sides *s = l->sides;

	if (l->script->kind == SCRIPT_CONTROL)
		rollback_local(l);
	sides_set_xid(s, 0, NULL);
	if (l->script->kind == SCRIPT_CONTROL)
		run_in_sessions(l, drop_shadow[s->dialect]);
	if (l->prepared)
		run_in_sessions(l, "DEALLOCATE p");
	/* Only if necessary, because it empties the connection's caches. */
	if (l->changed_mode)
		run_in_sessions(
			l, s->dialect == DIALECT_MYSQL
				   ? "SET sql_mode = DEFAULT, NAMES utf8mb4"
				   : "RESET datestyle");
	if (l->result == PLAY_UNFINISHED)
		sides_restart(s);
	else if (l->result != PLAY_SAME || l->migrated || l->play->reducing)
		sides_reconnect(s);
	for (enum migration m = 0; m < MIGRATIONS; m++)
		if (is_migrated(l, m))
			run_in_second_sessions(
				l, migration_sql(m, s->dialect).revert);
	if (l->result != PLAY_SAME) {
		fixture_restart_keys(&s->eye);
		fixture_restart_keys(&s->twin_eye);
	}
}

/* The first statement makes the coordinator the database's owner. A case must not be the
 * first, because PostgreSQL hides the new owner from an older snapshot. */
static void claim_database(struct lockstep *l)
{
	const struct case_step step = { .sql = "DELETE FROM job WHERE id < 0" };
	struct treaty_tx *tx = sides_begin(l->sides);
	struct answer a;

	answer_init(&a);
	sides_ask(l->sides, &step, tx, &a);
	REQUIRE(a.rc == OK);
	answer_fini(&a);
	REQUIRE(sides_end(l->sides, tx, false, l->why));
}

enum play_result lockstep_play(struct play *p, enum dialect dialect,
			       struct script *s, struct buf *why)
{
	struct lockstep l = {
		.play = p, .sides = &p->sides, .script = s, .why = why
	};

	buf_clear(why);
	if (++p->scripts % CASES_PER_FIXTURE == 0)
		play_fini(p);
	if (!p->open) {
		sides_open(l.sides, dialect, p->proxied, p->captured);
		fixture_create(&l.sides->eye);
		fixture_create(&l.sides->twin_eye);
		if (dialect == DIALECT_POSTGRES)
			claim_database(&l);
		p->open = true;
	}
	fixture_fill(&l.sides->eye, &s->calendar);
	fixture_fill(&l.sides->twin_eye, &s->calendar);
	sides_set_xid(l.sides, 0, NULL);
	reset_settings(&l);
	reset_side_effects(&l);
	while (l.next < s->n_steps && l.result == PLAY_SAME)
		run_step(&l, &s->steps[l.next++]);
	/* The end of a transaction decides how its statements run. */
	if (l.global && l.next < s->n_steps)
		s->steps[l.next++] = (struct script_step){
			.action = l.outside   ? SCRIPT_END_OUTSIDE
				  : l.commits ? SCRIPT_COMMIT_GLOBAL
					      : SCRIPT_ROLLBACK_GLOBAL
		};
	end_globals(&l);
	s->n_steps = l.next;
	clean_up_case(&l);
	return l.result;
}

void lockstep_reduce(struct play *p, enum dialect dialect, struct script *s,
		     enum play_result result)
{
	struct script shorter;
	struct buf why;

	buf_init(&why, &mem_heap);
	for (size_t run = s->n_steps / 2; run > 0; run /= 2) {
		/* The last step ends the transaction that fails. */
		for (size_t i = 0; i + run < s->n_steps;) {
			shorter = *s;
			shorter.n_steps -= run;
			memcpy(shorter.steps + i, s->steps + i + run,
			       (shorter.n_steps - i) * sizeof *s->steps);
			if (lockstep_play(p, dialect, &shorter, &why) == result)
				*s = shorter;
			else
				i += run;
		}
	}
	buf_fini(&why);
}
