#include "tests/random/session/fixture.h"

#include "tests/random/answer.h"

#include <stdio.h>

#define HOUR_S ((time_t)3600)
#define DAY_S  (24 * HOUR_S)
/* 2020-03-02 00:00:00 UTC; grammar.c sets MySQL's clock around it. */
#define MIDNIGHT 1583107200

struct calendar calendar_now(enum dialect dialect)
{
	const time_t now = time(NULL), hour = (now / HOUR_S + 10) % 24;
	const int east = hour >= 2 && hour < 22 ? 10 : 14;

	if (dialect == DIALECT_MYSQL)
		return (struct calendar){ .today = MIDNIGHT };
	return (struct calendar){ east, east - 24, now + east * HOUR_S };
}

void fixture_run(struct eye *e, const char *fmt, ...)
{
	struct buf sql;
	va_list args;
	bool succeeded;

	buf_init(&sql, &mem_heap);
	va_start(args, fmt);
	buf_vprintf(&sql, fmt, args);
	va_end(args);
	succeeded = eye_run(e, buf_text(&sql), NULL);
	if (!succeeded)
		printf("The fixture fails:\n%s\n", buf_text(&sql));
	REQUIRE(succeeded);
	buf_fini(&sql);
}

/* ---- migrations ---- */

#define PG_FEE(body)                                                           \
	"CREATE OR REPLACE FUNCTION fee(n int) RETURNS int LANGUAGE plpgsql " body
#define PG_PURE_FEE PG_FEE("STABLE AS 'BEGIN RETURN n + 1; END'")
#define MY_FEE(body)                                                           \
	"DROP FUNCTION IF EXISTS fee;\nCREATE FUNCTION fee(n int) RETURNS int " body
#define MY_PURE_FEE MY_FEE("DETERMINISTIC NO SQL RETURN n + 1")
#define ADD_CASCADE                                                            \
	"ALTER TABLE tag ADD CONSTRAINT tag_job FOREIGN KEY (job) REFERENCES job (id) ON DELETE CASCADE"
#define REBUILD_TAG(constraint)                                                \
	"CREATE TABLE new_tag (id int PRIMARY KEY, job int" constraint ");\n"  \
	"INSERT INTO new_tag SELECT * FROM tag;\nDROP TABLE tag;\n"            \
	"ALTER TABLE new_tag RENAME TO tag"
#define ADD_TRIGGER "CREATE TRIGGER audited AFTER UPDATE ON job FOR EACH ROW "

static const struct {
	enum trait trait;
	struct migration_sql standard, postgres, mysql, sqlite;
} migrations[MIGRATIONS] = {
	[MIGRATION_ADD_COLUMN] = {
		TRAIT_COLUMN_DDL,
		.standard = { "ALTER TABLE job ADD COLUMN extra int DEFAULT 7",
			      "ALTER TABLE job DROP COLUMN extra" },
	},
	[MIGRATION_DROP_COLUMN] = {
		TRAIT_COLUMN_DDL,
		.standard = { "ALTER TABLE job DROP COLUMN spare",
			      "ALTER TABLE job ADD COLUMN spare int" },
	},
	[MIGRATION_WIDEN_INTEGER] = {
		TRAIT_COLUMN_DDL,
		.postgres = { "ALTER TABLE job ALTER size TYPE bigint",
			      "ALTER TABLE job ALTER size TYPE int" },
		.mysql = { "ALTER TABLE job MODIFY size bigint",
			   "ALTER TABLE job MODIFY size int" },
	},
	[MIGRATION_WIDEN_DECIMAL] = {
		TRAIT_COLUMN_DDL,
		.postgres = { "ALTER TABLE job ALTER price TYPE numeric(12, 4)",
			      "ALTER TABLE job ALTER price TYPE numeric(10, 2)" },
		.mysql = { "ALTER TABLE job MODIFY price numeric(12, 4)",
			   "ALTER TABLE job MODIFY price numeric(10, 2)" },
	},
	[MIGRATION_ADD_INDEX] = {
		TRAIT_COLUMN_DDL,
		.standard = { "CREATE INDEX job_size ON job (size)", "DROP INDEX job_size" },
		.mysql = { "CREATE INDEX job_size ON job (size)", "DROP INDEX job_size ON job" },
	},
	[MIGRATION_TRIGGER] = {
		TRAIT_TRIGGER_DDL,
		.postgres = { ADD_TRIGGER "EXECUTE FUNCTION audit_job()",
			      "DROP TRIGGER audited ON job" },
		.standard = { ADD_TRIGGER "BEGIN INSERT INTO audit VALUES (NEW.id); END",
			      "DROP TRIGGER audited" },
	},
	[MIGRATION_CASCADE] = {
		TRAIT_CASCADE_DDL,
		.postgres = { ADD_CASCADE, "ALTER TABLE tag DROP CONSTRAINT tag_job" },
		.mysql = { ADD_CASCADE, "ALTER TABLE tag DROP FOREIGN KEY tag_job" },
		.sqlite = { REBUILD_TAG(" REFERENCES job (id) ON DELETE CASCADE"),
			    REBUILD_TAG("") },
	},
	[MIGRATION_FUNCTION] = {
		TRAIT_FUNCTION_DDL,
		.postgres = { PG_FEE("AS 'BEGIN INSERT INTO audit VALUES (n); RETURN n; END'"),
			      PG_PURE_FEE },
		.mysql = { MY_FEE("BEGIN INSERT INTO audit VALUES (n); RETURN n; END"),
			   MY_PURE_FEE },
	},
};

struct migration_sql migration_sql(enum migration m, enum dialect dialect)
{
	const struct migration_sql own =
		dialect == DIALECT_POSTGRES ? migrations[m].postgres
		: dialect == DIALECT_MYSQL  ? migrations[m].mysql
					    : migrations[m].sqlite;

	return own.apply ? own : migrations[m].standard;
}

enum trait migration_trait(enum migration m)
{
	return migrations[m].trait;
}

bool migration_is_noticed_late(enum migration m, enum dialect dialect)
{
	return m == MIGRATION_FUNCTION ||
	       (dialect == DIALECT_MYSQL &&
		(m == MIGRATION_TRIGGER || m == MIGRATION_CASCADE));
}

/* ---- tables ---- */

static const struct {
	const char *timestamp, *generated_key, *today, *setup;
} dialects[] = {
	[DIALECT_POSTGRES] = {
		"timestamptz", "serial PRIMARY KEY", "now()",
		"CREATE SEQUENCE counter OWNED BY job.id;\n"
		"CREATE FUNCTION audit_job() RETURNS trigger LANGUAGE plpgsql AS "
		"'BEGIN INSERT INTO audit VALUES (NEW.id); RETURN NEW; END';\n" PG_PURE_FEE,
	},
	[DIALECT_MYSQL] = {
		"timestamp NULL", "int AUTO_INCREMENT PRIMARY KEY", "LEAST(CURDATE(), '2020-06-01')",
		"SET time_zone = '+00:00';\n" MY_PURE_FEE,
	},
	[DIALECT_SQLITE] = { "text", "INTEGER PRIMARY KEY", "substr(date('now'), 1, 2)", "" },
};

void fixture_restart_keys(struct eye *e)
{
	fixture_run(
		e,
		"DROP TABLE IF EXISTS entry;\nCREATE TABLE entry (id %s, n int, "
		"name varchar(9), day date DEFAULT (%s), page int, UNIQUE (day, page))%s",
		dialects[e->dialect].generated_key, dialects[e->dialect].today,
		e->dialect == DIALECT_MYSQL /* MariaDB skips the comment */
			? ";\nALTER TABLE entry /*!80013 ADD UNIQUE ((lower(name))) */"
			: ";\nCREATE UNIQUE INDEX entry_name ON entry (lower(name))");
}

void fixture_create(struct eye *e)
{
	REQUIRE(!eye_make(e, &(struct case_list){ 0 }));
	for (int saved = 0; saved < 2; saved++) {
		const char *prefix = saved ? "saved_" : "";

		fixture_run(
			e,
			"CREATE TABLE %sjob (id integer PRIMARY KEY, prio int, note varchar(12), "
			"day date, due %s, size int, price numeric(10, 2), spare int%s);\n"
			"CREATE TABLE %sstep (id int PRIMARY KEY, job int, n int);\n"
			"CREATE TABLE %stag (id int PRIMARY KEY, job int)",
			prefix, dialects[e->dialect].timestamp,
			saved ? ", extra int" : "", prefix, prefix);
	}
	fixture_run(
		e,
		"CREATE TABLE saved_entry (id int, n int, name varchar(9), day date, page int);\n"
		"CREATE TABLE audit (n int);\nCREATE TABLE saved_audit (n int);\n%s",
		dialects[e->dialect].setup);
	fixture_restart_keys(e);
}

#define DELETE_ALL                                                             \
	"DELETE FROM tag;\nDELETE FROM step;\nDELETE FROM job;\n"              \
	"DELETE FROM entry;\nDELETE FROM audit;\n"

void fixture_fill(struct eye *e, const struct calendar *calendar)
{
	char offset[16] = "";
	struct buf jobs;

	if (e->dialect == DIALECT_POSTGRES)
		(void)snprintf(offset, sizeof offset, "%+d", calendar->east);
	buf_init(&jobs, &mem_heap);
	/* Each day has equally many rows, so a count cannot tell the days apart. */
	for (int id = 1; id <= 9; id++) {
		const time_t day = calendar->today + (id % 3 - 1) * DAY_S;
		char date[16];
		struct tm tm;

		REQUIRE(strftime(date, sizeof date, "%F", gmtime_r(&day, &tm)));
		buf_printf(
			&jobs,
			"%s(%d, %d, '%c', '%s', '%d-03-0%d 00:00:00%s', %d, %d.25, %d)",
			id > 1 ? ", " : "", id, id * 5 % 7, "0a1"[id / 2 % 3],
			date, id <= 6 ? 2020 : 2037, 1 + id % 3, offset,
			100 * id, id, -id);
	}
	fixture_run(
		e,
		"BEGIN;\n" DELETE_ALL "INSERT INTO job VALUES %s;\n"
		"INSERT INTO step VALUES (1, 7, 3), (2, 1, 1), (3, 1, 4), (4, 2, 1), "
		"(5, 4, 5), (6, 4, 9), (7, 9, 2), (8, NULL, 6);\n"
		"INSERT INTO tag VALUES (1, 2), (2, 5), (3, 5), (4, 9);\nCOMMIT",
		buf_text(&jobs));
	buf_fini(&jobs);
}

void fixture_dump(struct eye *e, struct buf *out)
{
	REQUIRE(eye_run(
		e,
		"SELECT 'job', job.* FROM job;\nSELECT 'step', step.* FROM step;\n"
		"SELECT 'tag', tag.* FROM tag;\nSELECT 'entry', entry.* FROM entry",
		out));
	sort_lines(out);
}

/* Copies the columns that exist at both moments, and commits. */
static void copy_tables(struct eye *e, const char *deletes, const char *from,
			const char *to, unsigned then, unsigned now)
{
	char columns[80];

	(void)snprintf(
		columns, sizeof columns,
		"id, prio, note, day, due, size, price%s%s",
		now & MIGRATION_BIT(MIGRATION_DROP_COLUMN) ? "" : ", spare",
		then & MIGRATION_BIT(MIGRATION_ADD_COLUMN) ? ", extra" : "");
	fixture_run(e,
		    "BEGIN;\n%sINSERT INTO %sjob (%s) SELECT %s FROM %sjob;\n"
		    "INSERT INTO %sstep SELECT * FROM %sstep;\n"
		    "INSERT INTO %stag SELECT * FROM %stag;\n"
		    "INSERT INTO %sentry SELECT * FROM %sentry;\n"
		    "INSERT INTO %saudit SELECT * FROM %saudit;\nCOMMIT",
		    deletes, to, columns, columns, from, to, from, to, from, to,
		    from, to, from);
}

void fixture_save(struct eye *e, unsigned now)
{
	copy_tables(
		e,
		"DELETE FROM saved_job;\nDELETE FROM saved_step;\n"
		"DELETE FROM saved_tag;\nDELETE FROM saved_entry;\nDELETE FROM saved_audit;\n",
		"", "saved_", now, now);
}

void fixture_restore(struct eye *e, unsigned then, unsigned now)
{
	copy_tables(e, DELETE_ALL, "saved_", "", then, now);
}
