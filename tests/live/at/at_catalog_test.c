#include "rm-agent/db/catalog.h"
#include "rm-agent/db/driver.h"
#include "tests/live/support/at_world.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

/*
 * What a schema runs beside a statement: triggers, defaults, views, policies and the
 * constraints of partitions. A statement is either refused for the right reason, or
 * changes the table g; after the rollback, g and the table side are as before.
 */

/* PG_18 and MYSQL_ONLY are played only when the fixtures start those servers. */
enum { PG, MY, LITE, PG_18, MYSQL_ONLY };

struct step {
	const char *sql;
	const char *refusal; /* a part of the message; NULL: it runs */
};

struct story {
	int database;
	const char *schema; /* beside g and side, unless it makes g itself */
	struct step steps[7];
	/* Run by another session once the first step has cached the description. */
	const char *change;
	const char *session; /* run first on the wrapped connection */
	const char *columns; /* of g, that are compared; NULL: all */
};

#define G "CREATE TABLE g (id int PRIMARY KEY, n int, state varchar(9));\n" ROWS
#define ROWS                                                                   \
	"INSERT INTO g (id, n, state) VALUES (1, 1, 'open'), (2, -1, 'paid');\n"
#define PARTITIONED                                                                        \
	"CREATE TABLE g (id int PRIMARY KEY, n int, state text) PARTITION BY LIST (id);\n" \
	"CREATE TABLE g2 PARTITION OF g FOR VALUES IN (2);\n"                              \
	"CREATE TABLE g1 PARTITION OF g DEFAULT;\n" ROWS
#define FUNCTION(body)                                                                     \
	"CREATE OR REPLACE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN " body \
	" END$$;\n"
#define TRIGGER(head, body)                                                    \
	FUNCTION(body) "CREATE TRIGGER x " head " EXECUTE FUNCTION f()"
#define ON_G   " ON g FOR EACH ROW"
#define LOGS   "UPDATE side SET n = n + 1;"
#define SIGNAL "SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'no';"
#define ABORT  " BEGIN SELECT RAISE(ABORT, 'no'); END"
#define WRITER(name)                                                           \
	"CREATE OR REPLACE FUNCTION " name                                     \
	"() RETURNS int LANGUAGE sql AS 'UPDATE side SET n = n + 1 RETURNING n';\n"
#define READER(name)                                                           \
	"CREATE OR REPLACE FUNCTION " name                                     \
	"() RETURNS int LANGUAGE sql AS 'SELECT n + 1 FROM side -- no update';\n"

#define SET_N(id)  "UPDATE g SET n = 5 WHERE id = " #id
#define DELETE(id) "DELETE FROM g WHERE id = " #id
#define INSERT     "INSERT INTO g (id, n, state) VALUES (3, 3, 'open')"
#define PAY        "UPDATE g SET state = 'paid' WHERE id = 1"

#define WRITES  "trigger x may change other rows"
#define REJECTS "x would reject an affected row"
#define CALLS   "calls the function w,"

/* Row 2 is older than the guard, and breaks it. */
#define NO_DEBT                                                                \
	{                                                                      \
		{ SET_N(1), NULL }, { SET_N(2), REJECTS }, { INSERT, NULL },   \
			{ DELETE(1), NULL },                                   \
		{                                                              \
			DELETE(2), REJECTS                                     \
		}                                                              \
	}
/* The undo of a payment would change a paid row. */
#define PAID_IS_FINAL                                                          \
	{                                                                      \
		{ "UPDATE g SET n = 5, state = 'open' WHERE id = 1", NULL },   \
			{ PAY, "an UPDATE that changes state is undone" },     \
		{                                                              \
			DELETE(2), NULL                                        \
		}                                                              \
	}
#define PAID_STAYS                                                             \
	{                                                                      \
		{ INSERT, NULL }, { DELETE(1), NULL },                         \
		{                                                              \
			"INSERT INTO g VALUES (4, 4, 'paid')", REJECTS         \
		}                                                              \
	}
#define APPEND_ONLY                                                            \
	{                                                                      \
		{ INSERT, "when an INSERT is undone" },                        \
		{                                                              \
			SET_N(1), NULL                                         \
		}                                                              \
	}
#define ONLY_STATE                                                                                       \
	{                                                                                                \
		{ SET_N(1), NULL }, { PAY, WRITES }, { DELETE(1), NULL },                                \
			{ "INSERT INTO g VALUES (1, 7, 'x') ON CONFLICT (id) DO UPDATE SET n = 7",       \
			  NULL },                                                                        \
			{ "INSERT INTO g VALUES (1, 7, 'x') ON CONFLICT (id) DO UPDATE SET state = 'x'", \
			  WRITES },                                                                      \
		{                                                                                        \
			INSERT " ON CONFLICT DO NOTHING", NULL                                           \
		}                                                                                        \
	}

/* clang-format off */

static const struct story guards[] = {
	{ .database = PG, .steps = NO_DEBT, .schema = G TRIGGER("BEFORE INSERT OR UPDATE" ON_G,
	  "IF NEW.n < 0 THEN RAISE EXCEPTION 'debt: %', NEW.n; END IF; RETURN NEW;") },
	{ .database = PG, .steps = NO_DEBT, .schema = G TRIGGER("AFTER INSERT OR UPDATE" ON_G
	  " WHEN (NEW.n < 0)", "RAISE 'debt';") },
	{ .database = MY, .steps = NO_DEBT, .schema = G
	  "CREATE TRIGGER x BEFORE UPDATE" ON_G " IF NEW.n < 0 THEN " SIGNAL " END IF;\n"
	  "CREATE TRIGGER xx AFTER INSERT" ON_G " IF NEW.n < 0 THEN " SIGNAL " END IF" },
	{ .database = LITE, .steps = { { SET_N(1), NULL }, { SET_N(2), REJECTS } },
	  .schema = G "CREATE TRIGGER x BEFORE UPDATE ON g WHEN NEW.n < 0" ABORT },
	{ .database = PG, .steps = PAID_IS_FINAL, .schema = G TRIGGER("BEFORE UPDATE" ON_G,
	  "IF OLD.state = 'paid' THEN RAISE 'final'; END IF; RETURN NEW;") },
	{ .database = MY, .steps = PAID_IS_FINAL, .schema = G
	  "CREATE TRIGGER x BEFORE UPDATE" ON_G " IF OLD.state = 'paid' THEN " SIGNAL " END IF" },
	{ .database = LITE, .steps = PAID_IS_FINAL,
	  .schema = G "CREATE TRIGGER x BEFORE UPDATE ON g WHEN OLD.state = 'paid'" ABORT },
	{ .database = PG, .steps = PAID_STAYS, .schema = G TRIGGER("BEFORE DELETE" ON_G,
	  "IF OLD.state = 'paid' THEN RAISE 'stays'; END IF; RETURN OLD;") },
	{ .database = MY, .steps = PAID_STAYS, .schema = G
	  "CREATE TRIGGER x BEFORE DELETE" ON_G " IF OLD.state = 'paid' THEN " SIGNAL " END IF" },
	{ .database = LITE, .steps = PAID_STAYS,
	  .schema = G "CREATE TRIGGER x BEFORE DELETE ON g WHEN OLD.state = 'paid'" ABORT },
	{ .database = PG, .steps = APPEND_ONLY,
	  .schema = G TRIGGER("BEFORE DELETE OR TRUNCATE ON g", "RAISE 'append only';") },
	{ .database = LITE, .steps = APPEND_ONLY, .schema = G "CREATE TRIGGER x BEFORE DELETE ON g" ABORT },
	/* What passes today may be rejected by the time of the undo. */
	{ .database = PG, .steps = { { SET_N(1), "when an UPDATE is undone" } },
	  .schema = G TRIGGER("BEFORE UPDATE" ON_G,
	  "IF now() > '2999-01-01' THEN RAISE 'closed'; END IF; RETURN NEW;") },
	/* REPLACE fires no UPDATE trigger, but its undo does. */
	{ .database = LITE, .steps = { { "REPLACE INTO g VALUES (1, 9, 'open')", "when an UPDATE is undone" } },
	  .schema = G "CREATE TRIGGER x BEFORE UPDATE ON g" ABORT },
};

static const struct story triggers[] = {
	{ .database = PG, .steps = ONLY_STATE,
	  .schema = G TRIGGER("AFTER UPDATE OF state" ON_G, LOGS " RETURN NULL;") },
	{ .database = PG, .steps = ONLY_STATE, .schema = G TRIGGER("AFTER UPDATE" ON_G
	  " WHEN (OLD.state IS DISTINCT FROM NEW.state)", LOGS " RETURN NULL;") },
	{ .database = LITE, .steps = ONLY_STATE,
	  .schema = G "CREATE TRIGGER x AFTER UPDATE OF state ON g BEGIN " LOGS " END" },
	/* Another trigger changes state, so the undo assigns it. */
	{ .database = PG, .steps = { { SET_N(1), WRITES } }, .schema = G
	  TRIGGER("AFTER UPDATE OF state" ON_G, LOGS " RETURN NULL;") ";\n"
	  "CREATE FUNCTION s() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN"
	  " IF NEW.n > 2 THEN NEW.state := 'big'; END IF; RETURN NEW; END$$;\n"
	  "CREATE TRIGGER s BEFORE UPDATE" ON_G " EXECUTE FUNCTION s()" },
	/* The undo of a DELETE corrects state by an UPDATE. */
	{ .database = MY, .steps = { { INSERT, NULL }, { DELETE(1), WRITES } }, .schema = G
	  "CREATE TRIGGER s BEFORE INSERT" ON_G " SET NEW.state = 'new';\n"
	  "CREATE TRIGGER x AFTER UPDATE" ON_G " UPDATE side SET n = n + 1" },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { INSERT, WRITES } },
	  .schema = G TRIGGER("AFTER INSERT OR UPDATE" ON_G,
	  "IF TG_OP = 'INSERT' THEN " LOGS " END IF; RETURN NULL;") },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(1), WRITES } },
	  .schema = G TRIGGER("AFTER UPDATE" ON_G, LOGS " RETURN NULL;") ";\n"
	  "ALTER TABLE g DISABLE TRIGGER x", .change = "ALTER TABLE g ENABLE TRIGGER x" },
	{ .database = PG, .steps = { { SET_N(2), NULL }, { DELETE(1), NULL }, { PAY, NULL },
	  { DELETE(2), "another words" }, { "UPDATE g SET state = 'x'", "another words" } },
	  .schema = G "ALTER TABLE g ADD words tsvector;\n"
	  "CREATE TRIGGER x BEFORE INSERT OR UPDATE" ON_G " EXECUTE FUNCTION"
	  " tsvector_update_trigger(words, 'pg_catalog.english', state);\n"
	  "UPDATE g SET state = 'red doors' WHERE id = 1" },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { "UPDATE g SET n = 1", NULL } },
	  .schema = G "CREATE TRIGGER x BEFORE UPDATE"
	  ON_G " EXECUTE FUNCTION suppress_redundant_updates_trigger()" },
	{ .database = LITE, .steps = { { SET_N(1), NULL }, { INSERT, NULL }, { DELETE(1), NULL } },
	  .columns = "id, n, state", .schema = G "ALTER TABLE g ADD at text;\n"
	  "CREATE TRIGGER i AFTER INSERT ON g BEGIN UPDATE g SET at = datetime('now') WHERE rowid = NEW.rowid; END;\n"
	  "CREATE TRIGGER u AFTER UPDATE ON g BEGIN UPDATE g SET at = CURRENT_TIMESTAMP WHERE id = OLD.id; END" },
	{ .database = LITE, .steps = { { SET_N(1), WRITES } }, .schema = G "ALTER TABLE g ADD at text;\n"
	  "CREATE TRIGGER x AFTER UPDATE ON g BEGIN UPDATE g SET at = datetime('now') WHERE n = NEW.n; END" },
	{ .database = PG, .steps = { { SET_N(1), "(Treaty cannot follow its body at public.w)" } },
	  .schema = G TRIGGER("BEFORE UPDATE" ON_G, "NEW.n := public.w(); RETURN NEW;") },
	{ .database = PG, .steps = { { SET_N(1), NULL } }, .columns = "id, n, state", .schema = G
	  "CREATE EXTENSION moddatetime;\nALTER TABLE g ADD at timestamptz;\n"
	  "CREATE TRIGGER x BEFORE UPDATE" ON_G " EXECUTE FUNCTION moddatetime(at)" },
	/* The undo of an INSERT is a DELETE. */
	{ .database = PG, .steps = { { SET_N(1), NULL }, { INSERT, "rule r rewrites" } },
	  .schema = G "CREATE RULE r AS ON DELETE TO g DO ALSO UPDATE side SET n = n + 1" },
	{ .database = LITE, .steps = { { INSERT, "ON CONFLICT replace" } }, .schema =
	  "CREATE TABLE g (id int PRIMARY KEY, n int UNIQUE ON CONFLICT /* ! */ REPLACE, state text)" },
};

#define OMITS_N "INSERT INTO g (id) VALUES (3)"

static const struct story functions[] = {
	{ .database = PG, .steps = { { OMITS_N, CALLS }, { INSERT, NULL }, { DELETE(1), NULL }, { PAY, NULL },
	  { "UPDATE g SET n = DEFAULT", CALLS }, { "INSERT INTO g VALUES (3, 3), (4, DEFAULT)", CALLS },
	  { "INSERT INTO g VALUES (3)", CALLS } },
	  .schema = G WRITER("w") "ALTER TABLE g ALTER n SET DEFAULT w()" },
	{ .database = PG, .steps = { { OMITS_N, NULL }, { OMITS_N, CALLS } }, .change = WRITER("v") "SELECT 1",
	  .schema = G READER("v") "CREATE FUNCTION w() RETURNS int LANGUAGE plpgsql AS"
	  " 'BEGIN RETURN v(); END';\nALTER TABLE g ALTER n SET DEFAULT w()" },
	{ .database = PG, .steps = { { OMITS_N, NULL }, { OMITS_N, CALLS } },
	  .schema = G WRITER("w") "ALTER TABLE g ALTER n SET DEFAULT 1",
	  .change = "ALTER TABLE g ALTER n SET DEFAULT w()" },
	{ .database = PG, .steps = { { OMITS_N, NULL }, { OMITS_N, CALLS } }, .schema = G
	  "CREATE FUNCTION w() RETURNS int RETURN 3;\nALTER TABLE g ALTER n SET DEFAULT w()",
	  .change = "CREATE OR REPLACE FUNCTION w() RETURNS int BEGIN ATOMIC " LOGS " SELECT 3; END" },
	{ .database = PG, .steps = { { OMITS_N, "calls the function setval" } },
	  .schema = G "CREATE SEQUENCE q;\nALTER TABLE g ALTER n SET DEFAULT setval('q', 7)" },
	{ .database = PG, .steps = { { SET_N(1), CALLS }, { DELETE(1), CALLS } },
	  .schema = G WRITER("w") "ALTER TABLE g ADD CHECK (w() > 0)" },
	{ .database = PG, .steps = { { OMITS_N, NULL }, { OMITS_N, CALLS } },
	  .schema = G WRITER("w") "CREATE DOMAIN d int;\nALTER TABLE g ALTER n TYPE d",
	  .change = "ALTER DOMAIN d SET DEFAULT w()" },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(1), CALLS } }, .schema = G WRITER("w")
	  "CREATE DOMAIN d int;\nCREATE DOMAIN e d;\nALTER TABLE g ALTER n TYPE e",
	  .change = "ALTER DOMAIN d ADD CHECK (w() > 0) NOT VALID" },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(2), "NOT VALID check of its domain" },
	  { "UPDATE g SET state = 'x'", NULL } }, .schema = G
	  "CREATE DOMAIN d int;\nALTER TABLE g ALTER n TYPE d;\nALTER DOMAIN d ADD CHECK (VALUE > 0) NOT VALID" },
	{ .database = PG, .steps = { { "SELECT n FROM outside", CALLS },
	  { "UPDATE g SET n = (SELECT n FROM outside)", CALLS }, { "UPDATE g SET n = (SELECT n + 9 FROM plain)", NULL } },
	  .schema = G WRITER("w") READER("r") "CREATE VIEW inside AS SELECT w() AS n;\n"
	  "CREATE VIEW outside AS SELECT n FROM inside;\nCREATE VIEW plain AS SELECT r() AS n" },
	{ .database = MY, .steps = { { "SELECT n FROM outside", CALLS },
	  { "UPDATE g SET n = (SELECT n FROM plain)", NULL } }, .schema = G
	  "CREATE FUNCTION w() RETURNS int DETERMINISTIC BEGIN " LOGS " RETURN 1; END;\n"
	  "CREATE FUNCTION r() RETURNS int DETERMINISTIC RETURN abs(-9);\nCREATE VIEW inside AS SELECT w() AS n;\n"
	  "CREATE VIEW outside AS SELECT i.n FROM side s JOIN inside i ON i.n > s.n;\n"
	  "CREATE VIEW plain AS SELECT r() + count(*) AS n FROM side s LEFT JOIN t ON t.id = s.id" },
};

#define SHOWS_KEY "show_gipk_in_create_table_and_information_schema = "
#define GENERATED_KEY \
	"SET sql_generate_invisible_primary_key = ON;\n" \
	"CREATE TABLE g (id int NOT NULL UNIQUE, n int, state text);\n" ROWS "SET GLOBAL " SHOWS_KEY
#define HIDDEN "hides the table's generated primary key"

static const struct story tables[] = {
	{ .database = PG, .steps = { { SET_N(2), NULL }, { SET_N(2), WRITES } }, .schema = PARTITIONED "SELECT 1",
	  .change = TRIGGER("AFTER UPDATE ON g2 FOR EACH ROW", LOGS " RETURN NULL;") },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(2), "NOT VALID" },
	  { "UPDATE g SET state = 'x' WHERE id = 1", NULL } }, .schema = PARTITIONED "SELECT 1",
	  .change = "ALTER TABLE g2 ADD CHECK (n > 1) NOT VALID" },
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(1), "unlogged" } },
	  .schema = PARTITIONED "SELECT 1", .change = "ALTER TABLE g1 SET UNLOGGED" },
	{ .database = PG, .steps = { { SET_N(2), NULL }, { SET_N(2), WRITES } },
	  .schema = PARTITIONED TRIGGER("AFTER UPDATE ON g2 FOR EACH ROW", "RETURN NULL;"),
	  .change = FUNCTION(LOGS " RETURN NULL;") "SELECT 1" },
	/* relhassubclass stays set when the last child is dropped. */
	{ .database = PG, .steps = { { SET_N(1), NULL }, { SET_N(1), "inherit" } },
	  .schema = G "CREATE TABLE heir () INHERITS (g);\nDROP TABLE heir",
	  .change = "CREATE TABLE heir () INHERITS (g)" },
	{ .database = PG, .steps = { { DELETE(1), NULL }, { DELETE(2), NULL } }, .columns = "g.*, (SELECT count(*) FROM note)",
	  .schema = PARTITIONED "CREATE TABLE note (id int PRIMARY KEY, g int);\nINSERT INTO note VALUES (1, 2)",
	  .change = "ALTER TABLE note ADD FOREIGN KEY (g) REFERENCES g2 ON DELETE CASCADE" },
	{ .database = PG_18, .steps = { { SET_N(1), NULL }, { SET_N(2), "NOT VALID" }, { DELETE(2), "NOT VALID" } },
	  .schema = G "UPDATE g SET n = NULL WHERE id = 2", .change = "ALTER TABLE g ADD NOT NULL n NOT VALID" },
	{ .database = PG_18, .steps = { { SET_N(2), NULL }, { DELETE(2), NULL } }, .schema = G
	  "ALTER TABLE g ADD CHECK (n > 0) NOT ENFORCED, ADD twice int GENERATED ALWAYS AS (2 * n) VIRTUAL,"
	  " ADD FOREIGN KEY (n) REFERENCES side NOT ENFORCED" },
	/* Without the validation, id is no key. */
	{ .database = PG_18, .steps = { { "INSERT INTO g VALUES (9) ON CONFLICT DO NOTHING", "no primary key" } }, .schema =
	  "CREATE TABLE g (id int UNIQUE, n int, state text);\n" ROWS "ALTER TABLE g ADD NOT NULL id NOT VALID" },
	{ .database = MYSQL_ONLY, .steps = { { SET_N(1), "column v has the type vector" } },
	  .schema = G "ALTER TABLE g ADD v VECTOR(2)", .columns = "id, n" },
	{ .database = MYSQL_ONLY, .steps = { { SET_N(1), NULL }, { DELETE(1), NULL } }, .schema = GENERATED_KEY "ON" },
	{ .database = MYSQL_ONLY, .steps = { { SET_N(1), HIDDEN } }, .schema = GENERATED_KEY "ON",
	  .session = "SET " SHOWS_KEY "OFF" },
	{ .database = MYSQL_ONLY, .steps = { { SET_N(1), HIDDEN } }, .schema = GENERATED_KEY "OFF" },
	/* The connections of this story begin with the setting that the last one left. */
	{ .database = MYSQL_ONLY, .steps = { { SET_N(1), NULL }, { DELETE(1), HIDDEN } }, .schema = GENERATED_KEY "OFF" },
	/* As a newer server might report it. */
	{ .database = PG, .steps = { { SET_N(1), "constraint k has contype 'z', which Treaty does not know" } },
	  .schema = G "ALTER TABLE g ADD CONSTRAINT k UNIQUE (n);\n"
	  "UPDATE pg_constraint SET contype = 'z' WHERE conname = 'k'" },
};

/* clang-format on */

static const struct treaty_at_options quick = { .lock_wait_ms = 300,
						.retry_for_ms = 3000 };

static void clear(struct at_world *w)
{
	if (w->dialect == DIALECT_POSTGRES)
		world_sql(
			w,
			"DROP TABLE IF EXISTS g, side CASCADE;\n"
			"DROP FUNCTION IF EXISTS f, r, s, v, w CASCADE;\n"
			"DROP DOMAIN IF EXISTS d CASCADE;\nDROP SEQUENCE IF EXISTS q");
	if (w->dialect == DIALECT_MYSQL)
		world_sql(w, "DROP TABLE IF EXISTS g, side");
	world_sql(w, "CREATE TABLE side (id int PRIMARY KEY, n int);\n"
		     "INSERT INTO side VALUES (1, 0)");
}

static char *contents(struct at_world *w, const char *columns)
{
	char sql[200];

	(void)snprintf(sql, sizeof sql,
		       "SELECT (SELECT n FROM side), %s FROM g ORDER BY id",
		       columns ? columns : "g.*");
	return world_look(w, sql);
}

static void play_step(struct at_world *w, const struct story *s,
		      const struct step *step)
{
	char *before = contents(w, s->columns), *during, *after;
	struct treaty_tx *tx = at_desk_begin(&w->desk);
	int rc = treaty_at_exec(w->at, step->sql, NULL, 0, NULL);

	if (rc != (step->refusal ? TREATY_E_UNSUPPORTED : TREATY_OK) ||
	    (step->refusal && !strstr(treaty_last_error(), step->refusal)))
		fail_msg("%s\n%s\n%s", s->schema, step->sql,
			 rc == OK ? "was not refused" : treaty_last_error());
	during = contents(w, s->columns);
	if (at_desk_rollback(&w->desk, tx) != 0)
		fail_msg("%s\n%s\n%s", s->schema, step->sql, w->desk.error);
	after = contents(w, s->columns);
	assert_int_equal(strcmp(during, before) == 0, step->refusal != NULL);
	assert_string_equal(after, before);
	free(before);
	free(during);
	free(after);
}

static bool open_for(struct at_world *w, int database)
{
	world_open_on(w,
		      database == PG_18        ? PG
		      : database == MYSQL_ONLY ? MY
					       : database,
		      &quick);
	if ((database == PG_18 &&
	     world_count(w, "SHOW server_version_num") < 180000) ||
	    (database == MYSQL_ONLY && db_is_mariadb(w->eye))) {
		world_close(w);
		return false;
	}
	return true;
}

static void play(const struct story *stories, size_t n)
{
	for (const struct story *s = stories; s < stories + n; s++) {
		struct at_world w;

		if (!open_for(&w, s->database))
			continue;
		clear(&w);
		world_sql(&w, s->schema);
		if (s->session)
			world_exec(&w, s->session, OK);
		for (size_t i = 0; i < ARRAY_LEN(s->steps) && s->steps[i].sql;
		     i++) {
			play_step(&w, s, &s->steps[i]);
			if (i > 0 || !s->change)
				continue;
			/* From the third time on, PostgreSQL's short check suffices. */
			play_step(&w, s, &s->steps[0]);
			play_step(&w, s, &s->steps[0]);
			world_sql(&w, s->change);
		}
		world_close(&w);
	}
}

static void test_a_guard_is_refused_only_if_it_may_reject_the_undo(void **state)
{
	(void)state;
	play(guards, ARRAY_LEN(guards));
}

static void test_a_trigger_counts_if_the_statement_or_its_undo_fires_it(
	void **state)
{
	(void)state;
	play(triggers, ARRAY_LEN(triggers));
}

static void test_functions_that_the_schema_calls_must_not_write(void **state)
{
	(void)state;
	play(functions, ARRAY_LEN(functions));
}

static void test_partitions_constraints_and_columns_are_read(void **state)
{
	(void)state;
	play(tables, ARRAY_LEN(tables));
}

static void test_a_late_refusal_leaves_the_local_transaction_usable(
	void **state)
{
	size_t played = 0;

	(void)state;
	for (const struct story *s = guards; s < guards + ARRAY_LEN(guards);
	     s++) {
		struct at_world w;
		struct treaty_tx *tx;

		if (!strstr(s->schema, "OLD.state = 'paid'"))
			continue;
		world_open_on(&w, s->database, &quick);
		clear(&w);
		world_sql(&w, s->schema);
		tx = at_desk_begin(&w.desk);
		world_exec(&w, "BEGIN", OK);
		world_exec(&w, SET_N(1), OK);
		world_exec(&w,
			   strstr(s->schema, "BEFORE DELETE")
				   ? "INSERT INTO g VALUES (4, 4, 'paid')"
				   : PAY,
			   TREATY_E_UNSUPPORTED);
		world_exec(&w, "COMMIT", OK);
		assert_int_equal(
			world_count(
				&w,
				"SELECT sum(n) FROM g WHERE state = 'open' OR id = 4"),
			5);
		assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
		assert_int_equal(world_count(&w, "SELECT sum(n) FROM g"), 0);
		world_close(&w);
		played++;
	}
	assert_int_equal(played, 6);
}

static void test_a_trusted_function_runs_in_a_default_and_a_view(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, PG, &quick);
	clear(&w);
	world_sql(&w, G WRITER("w") "ALTER TABLE g ALTER n SET DEFAULT w();\n"
				    "CREATE VIEW inside AS SELECT w() AS n");
	assert_int_equal(treaty_at_trust_function(w.at, "public.w"), OK);
	tx = at_desk_begin(&w.desk);
	world_exec(&w, OMITS_N, OK);
	world_exec(&w, "SELECT n FROM inside", OK);
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT count(*) FROM g"), 2);
	assert_int_equal(world_count(&w, "SELECT n FROM side"), 2);
	world_close(&w);
}

static void test_a_policy_that_writes_is_refused_where_it_applies(void **state)
{
	struct at_world w;
	struct treaty_tx *tx;

	(void)state;
	world_open_on(&w, PG, &quick);
	clear(&w);
	world_sql(
		&w,
		G WRITER(
			"w") "CREATE ROLE tenant;\n"
			     "GRANT ALL ON ALL TABLES IN SCHEMA public TO tenant;\n"
			     "ALTER TABLE g ENABLE ROW LEVEL SECURITY;\n"
			     "CREATE POLICY p ON g USING (w() > 0)");
	tx = at_desk_begin(&w.desk);
	world_exec(&w, SET_N(1), OK); /* the owner bypasses it */
	world_exec(&w, "SET ROLE tenant", OK);
	world_exec(&w, SET_N(2), TREATY_E_UNSUPPORTED);
	assert_non_null(strstr(treaty_last_error(), "policy p " CALLS));
	world_exec(&w, "SELECT n FROM g", TREATY_E_UNSUPPORTED);
	assert_non_null(strstr(treaty_last_error(), "reading g " CALLS));
	assert_int_equal(at_desk_rollback(&w.desk, tx), 0);
	assert_int_equal(world_count(&w, "SELECT n FROM side"), 0);
	world_close(&w);
}

static void test_the_server_judges_a_view_whose_definition_is_hidden(
	void **state)
{
	struct at_world w, reader;
	struct treaty_tx *tx;
	char dsn[400];

	(void)state;
	world_open_on(&w, MY, &quick);
	clear(&w);
	world_sql(
		&w,
		"CREATE FUNCTION bump() RETURNS int DETERMINISTIC BEGIN UPDATE side SET n = n + 1; RETURN 1; END;\n"
		"CREATE FUNCTION peek() RETURNS int DETERMINISTIC RETURN (SELECT max(n) FROM side);\n"
		"CREATE VIEW hidden AS SELECT n, bump() AS m FROM t;\n"
		"CREATE VIEW harmless AS SELECT peek() AS n FROM t;\n"
		"CREATE USER reader@'127.0.0.1' IDENTIFIED BY 'x';\n"
		"GRANT SELECT, INSERT, UPDATE, DELETE, CREATE ON test.* TO reader@'127.0.0.1'");
	(void)snprintf(dsn, sizeof dsn, "mysql://reader:x%s",
		       strchr(w.dsn, '@'));
	world_open(&reader, dsn, &quick);
	tx = at_desk_begin(&reader.desk);
	world_exec(&reader, "SELECT n FROM t", OK);
	world_exec(&reader, "SELECT n FROM hidden", TREATY_E_UNSUPPORTED);
	assert_non_null(strstr(treaty_last_error(),
			       "GRANT SELECT, SHOW VIEW ON `test`.*"));
	assert_int_equal(world_count(&w, "SELECT n FROM side"), 0);
	world_exec(&reader, "SELECT n FROM harmless", OK);
	assert_int_equal(treaty_at_trust_table(reader.at, "hidden"), OK);
	world_exec(&reader, "SELECT n FROM hidden", OK);
	assert_int_equal(at_desk_rollback(&reader.desk, tx), 0);
	world_close(&reader);
	world_close(&w);
}

/* A driver that lets another session run `change` just before the probe that has
 * the versions of functions. */
static struct {
	const struct driver *real;
	struct at_world *world;
	const char *change;
} race;

static int exec_racing(struct db *db, const struct db_stmt *stmt,
		       struct arena *arena, struct db_result *out)
{
	static const char mark[] = "x.xmin FROM pg_catalog.pg_proc";

	if (race.change &&
	    memmem(stmt->sql.data, stmt->sql.len, mark, strlen(mark))) {
		world_sql(race.world, race.change);
		race.change = NULL;
	}
	return race.real->exec(db, stmt, arena, out);
}

static void test_a_function_replaced_during_the_load_is_noticed(void **state)
{
	static const char *const changes[] = {
		FUNCTION(LOGS " RETURN NEW;") "SELECT 1",
		WRITER("r") "SELECT 1",
		NULL,
	};
	struct at_world w;
	struct driver racing;

	(void)state;
	world_open_on(&w, PG, &quick);
	clear(&w);
	world_sql(
		&w,
		G READER("r") "ALTER TABLE g ALTER n SET DEFAULT r();\n" TRIGGER(
			"BEFORE UPDATE" ON_G, "RETURN NEW;"));
	race.world = &w;
	race.real = w.hand->driver;
	racing = *race.real;
	racing.exec = exec_racing;
	for (size_t i = 0; i < ARRAY_LEN(changes); i++) {
		struct catalog_table t;
		struct arena arena;
		bool same;
		int rc;

		arena_init(&arena, &mem_heap, 0);
		race.change = changes[i];
		w.hand->driver = &racing;
		rc = catalog_load(w.hand, BYTES(""), BYTES("g"), &arena, &t);
		w.hand->driver = race.real;
		assert_int_equal(rc, OK);
		assert_null(race.change);
		assert_int_equal(catalog_unchanged(w.hand, &t, &arena, &same),
				 OK);
		assert_int_equal(same, changes[i] == NULL);
		arena_fini(&arena);
	}
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			test_a_function_replaced_during_the_load_is_noticed),
		cmocka_unit_test(
			test_the_server_judges_a_view_whose_definition_is_hidden),
		cmocka_unit_test(
			test_a_late_refusal_leaves_the_local_transaction_usable),
		cmocka_unit_test(
			test_a_guard_is_refused_only_if_it_may_reject_the_undo),
		cmocka_unit_test(
			test_a_trigger_counts_if_the_statement_or_its_undo_fires_it),
		cmocka_unit_test(
			test_functions_that_the_schema_calls_must_not_write),
		cmocka_unit_test(
			test_partitions_constraints_and_columns_are_read),
		cmocka_unit_test(
			test_a_trusted_function_runs_in_a_default_and_a_view),
		cmocka_unit_test(
			test_a_policy_that_writes_is_refused_where_it_applies),
	};

	return cmocka_run_group_tests(tests, servers_up, servers_down);
}
