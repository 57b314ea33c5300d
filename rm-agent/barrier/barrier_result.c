#include "rm-agent/barrier/barrier_result.h"

#include "base/log.h"
#include "base/utf8.h"
#include "rm-agent/agent.h"
#include "rm-agent/barrier/barrier_sql.h"

#include <stdarg.h>
#include <stdio.h>

#define KEY "gid, branch_id, op, barrier_id"
#define TABLE(name, text, time)                                                \
	"CREATE TABLE IF NOT EXISTS " name " (\n"                              \
	"  gid varchar(128) NOT NULL,\n"                                       \
	"  branch_id varchar(128) NOT NULL,\n"                                 \
	"  op varchar(45) NOT NULL,\n"                                         \
	"  barrier_id varchar(45) NOT NULL,\n"                                 \
	"  result " text " NOT NULL,\n"                                        \
	"  create_time " time ",\n"                                            \
	"  PRIMARY KEY (" KEY ")"
#define PG_TABLE(name) TABLE(name, "text", "timestamptz(0) DEFAULT now()") "\n)"
#define SQLITE_TABLE(name)                                                     \
	TABLE(name, "text", "datetime DEFAULT CURRENT_TIMESTAMP") "\n)"
#define MYSQL_TABLE(name)                                                      \
	TABLE(name, "longtext", "datetime DEFAULT NULL")                       \
	",\n  KEY (create_time)\n"                                             \
	") ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin"
#define INDEX(name)                                                            \
	"CREATE INDEX IF NOT EXISTS " name "_create_time ON " name             \
	" (create_time)"

/* One call's access to the table. */
struct result_table {
	struct db *db;
	enum dialect dialect;
	struct arena arena;
	char name[136];        /* with its schema, if it has one */
	const char *bare_name; /* points into .name */
	int schema_len;
	char number[12];
	struct value params[5]; /* the key and the result */
	struct db_result last;
};

static void table_init(struct result_table *t, struct db *db,
		       const char *barrier_table)
{
	const char *dot;

	*t = (struct result_table){ .db = db, .dialect = db_dialect(db) };
	arena_init(&t->arena, &mem_heap, 4096);
	(void)snprintf(t->name, sizeof t->name, "%s_result",
		       barrier_table ? barrier_table : "barrier");
	dot = strchr(t->name, '.');
	t->bare_name = dot ? dot + 1 : t->name;
	t->schema_len = dot ? (int)(dot - t->name) : 0;
}

/* Sets the first four parameters, and returns the condition that uses them. */
static const char *bind_key(struct result_table *t,
			    const struct treaty_barrier *b)
{
	const char *key[] = { b->gid, b->branch_id, b->op, t->number };

	(void)snprintf(t->number, sizeof t->number, "%02u",
		       b->number ? b->number : 1);
	for (size_t i = 0; i < ARRAY_LEN(key); i++)
		t->params[i] = (struct value){ VALUE_TEXT, bytes_of(key[i]) };
	return t->dialect == DIALECT_POSTGRES
		       ? "gid = $1 AND branch_id = $2 AND op = $3 AND barrier_id = $4"
		       : "gid = ? AND branch_id = ? AND op = ? AND barrier_id = ?";
}

PRINTF_LIKE(3, 4)
static int exec_format(struct result_table *t, size_t n_params,
		       const char *format, ...)
{
	struct db_stmt stmt = { .params = t->params, .n_params = n_params };
	char sql[1024];
	va_list arguments;
	int len;

	va_start(arguments, format);
	len = vsnprintf(sql, sizeof sql, format, arguments);
	va_end(arguments);
	REQUIRE(len > 0 && (size_t)len < sizeof sql);
	stmt.sql = bytes_of(sql);
	return db_exec(t->db, &stmt, &t->arena, &t->last);
}

static const char *error_text(const struct result_table *t, int rc)
{
	return rc == E_NOMEM ? "out of memory" : db_error(t->db)->message;
}

enum table_state { TABLE_MISSING, TABLE_DENIED, TABLE_READY };

/* Asks the catalog, because a failed statement would abort a PostgreSQL transaction. */
static int read_state(struct result_table *t, enum table_state *state)
{
	int rc;

	if (t->dialect == DIALECT_POSTGRES)
		rc = exec_format(
			t, 0,
			"SELECT CASE WHEN has_table_privilege(attrelid, 'SELECT') AND "
			"has_table_privilege(attrelid, 'INSERT') THEN 1 END FROM pg_attribute "
			"WHERE attrelid = to_regclass('%s') AND attname = 'result'",
			t->name);
	else if (t->dialect == DIALECT_MYSQL)
		rc = exec_format(
			t, 0,
			"SELECT CASE WHEN INSTR(privileges, 'select') AND "
			"INSTR(privileges, 'insert') THEN 1 END "
			"FROM information_schema.columns WHERE table_schema = %s%.*s%s "
			"AND table_name = '%s' AND column_name = 'result'" MY_ALL_ROWS,
			t->schema_len ? "'" : "DATABASE()", t->schema_len,
			t->name, t->schema_len ? "'" : "", t->bare_name);
	else
		rc = exec_format(
			t, 0,
			"SELECT 1 FROM pragma_table_info('%s', NULLIF('%.*s', '')) "
			"WHERE name = 'result'",
			t->bare_name, t->schema_len, t->name);
	if (rc != OK)
		return rc;
	if (t->last.n_rows == 0)
		*state = TABLE_MISSING;
	else
		*state = db_value(&t->last, 0, 0).type == VALUE_NULL
				 ? TABLE_DENIED
				 : TABLE_READY;
	return OK;
}

/* Ends a store or a load, and sets the message of its error. */
static int finish_access(struct result_table *t, const struct treaty_barrier *b,
			 int rc)
{
	if (rc != OK)
		rc = agent_fail(
			rc, "barrier in %s, the result of %s, branch %s: %s",
			t->name, b->gid, b->branch_id, error_text(t, rc));
	arena_fini(&t->arena);
	return rc;
}

/* Escapes the characters that a connection's character set could change. */
static void put_ascii_json(struct buf *out, struct bytes json)
{
	while (json.len > 0) {
		uint32_t code = 0;
		const size_t n = utf8_decode(json, &code);

		REQUIRE(n > 0);
		if (code < 0x80)
			buf_put(out, (struct bytes){ json.data, n });
		else if (code < 0x10000)
			buf_printf(out, "\\u%04x", code);
		else
			buf_printf(out, "\\u%04x\\u%04x",
				   0xd800 + ((code - 0x10000) >> 10),
				   0xdc00 + (code & 0x3ff));
		json.data += n;
		json.len -= n;
	}
}

static int insert_result(struct result_table *t)
{
	if (t->dialect == DIALECT_MYSQL)
		return exec_format(t, 5,
				   "INSERT IGNORE INTO %s (" KEY
				   ", result, create_time) "
				   "VALUES (?, ?, ?, ?, ?, UTC_TIMESTAMP())",
				   t->name);
	return exec_format(t, 5,
			   "INSERT INTO %s (" KEY
			   ", result, create_time) VALUES (%s) "
			   "ON CONFLICT (" KEY ") DO NOTHING",
			   t->name,
			   t->dialect == DIALECT_POSTGRES
				   ? "$1, $2, $3, $4, $5, now()"
				   : "?, ?, ?, ?, ?, datetime('now')");
}

int barrier_result_store(struct db *db, const struct treaty_barrier *b,
			 const char *json)
{
	enum table_state state = TABLE_MISSING;
	struct result_table t;
	const char *by_key;
	struct buf ascii;
	int rc;

	/* Also without autocommit, the barrier's row has begun a transaction. */
	if (db_state(db) == DB_IDLE)
		return agent_fail(
			E_STATE,
			"barrier: no local transaction is open; store the result of %s before the commit",
			b->gid);
	table_init(&t, db, b->table);
	by_key = bind_key(&t, b);
	buf_init(&ascii, &t.arena.as_mem);
	put_ascii_json(&ascii, bytes_of(json));
	rc = buf_error(&ascii);
	if (rc == OK)
		rc = read_state(&t, &state);
	if (rc != OK)
		return finish_access(&t, b, rc);
	if (state != TABLE_READY) {
		arena_fini(&t.arena);
		return agent_fail(
			E_STATE,
			"the barrier cannot store the result of %s, branch %s; create the table %s, and grant SELECT, INSERT and DELETE on it",
			b->gid, b->branch_id, t.name);
	}

	t.params[4] = (struct value){ VALUE_TEXT, buf_bytes(&ascii) };
	rc = insert_result(&t);
	/* This is a second store, or a result has outlived its barrier row. */
	if (rc == OK && t.last.affected == 0) {
		rc = exec_format(&t, 4, "DELETE FROM %s WHERE %s", t.name,
				 by_key);
		if (rc == OK)
			rc = insert_result(&t);
	}
	return finish_access(&t, b, rc);
}

int barrier_result_load(struct db *db, const struct treaty_barrier *b,
			char **json)
{
	enum table_state state = TABLE_MISSING;
	struct result_table t;
	char *found = NULL;
	int rc;

	table_init(&t, db, b->table);
	rc = read_state(&t, &state);
	if (state == TABLE_READY) {
		/* On MySQL a plain SELECT may use a snapshot that lacks the row. */
		rc = exec_format(&t, 4, "SELECT result FROM %s WHERE %s%s",
				 t.name, bind_key(&t, b),
				 t.dialect == DIALECT_MYSQL ? MY_ALL_ROWS
					 " LOCK IN SHARE MODE"
							    : "");
		if (rc == OK && t.last.n_rows > 0) {
			found = mem_text(&mem_heap,
					 db_value(&t.last, 0, 0).data);
			rc = found ? OK : E_NOMEM;
		}
	}
	if (rc == OK)
		*json = found;
	return finish_access(&t, b, rc);
}

const char *treaty_barrier_result_ddl(int database)
{
	switch (database) {
	case TREATY_POSTGRESQL:
		return PG_TABLE("barrier_result") ";\n" INDEX(
			"barrier_result") ";\n";
	case TREATY_MYSQL:
		return MYSQL_TABLE("barrier_result") ";\n";
	case TREATY_SQLITE:
		return SQLITE_TABLE("barrier_result") ";\n" INDEX(
			"barrier_result") ";\n";
	default:
		return NULL;
	}
}

int barrier_table_exists(struct db *db, const char *name, bool *exists)
{
	struct db_result found;
	struct arena arena;
	struct buf sql;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	barrier_sql_exists(&sql, db_dialect(db), name);
	rc = buf_error(&sql);
	if (rc == OK)
		rc = db_exec(db, &(struct db_stmt){ .sql = buf_bytes(&sql) },
			     &arena, &found);
	if (rc == OK)
		*exists = found.n_rows > 0;
	arena_fini(&arena);
	return rc;
}

static int create_table(struct result_table *t)
{
	const bool pg = t->dialect == DIALECT_POSTGRES;
	int rc;

	if (t->dialect == DIALECT_MYSQL)
		return exec_format(t, 0, MYSQL_TABLE("%s"), t->name);
	rc = exec_format(t, 0, pg ? PG_TABLE("%s") : SQLITE_TABLE("%s"),
			 t->name);
	if (rc != OK)
		return rc;
	/* SQLite wants the schema on the index, and PostgreSQL on the table. */
	return exec_format(t, 0, INDEX("%s"), pg ? t->bare_name : t->name,
			   pg ? t->name : t->bare_name);
}

void barrier_result_create(struct db *db, const char *table)
{
	struct result_table t;
	bool exists = false;
	int rc;

	table_init(&t, db, table);
	rc = barrier_table_exists(db, t.name, &exists);
	/* On PostgreSQL, each of the two statements can lose a race with another session. */
	for (int attempt = 0; attempt < 3 && !exists; attempt++) {
		rc = create_table(&t);
		exists = rc == OK;
	}
	if (rc != OK)
		LOG_WARN("cannot create the barrier's result table",
			 LOG_S("table", t.name),
			 LOG_S("error", error_text(&t, rc)));
	arena_fini(&t.arena);
}

static int delete_old(struct result_table *t, unsigned long long age_s,
		      unsigned rows_max)
{
	const bool pg = t->dialect == DIALECT_POSTGRES;

	if (t->dialect == DIALECT_MYSQL)
		return exec_format(
			t, 0,
			"DELETE FROM %s WHERE create_time < "
			"UTC_TIMESTAMP() - INTERVAL %llu SECOND LIMIT %u",
			t->name, age_s, rows_max);
	return exec_format(
		t, 0,
		"DELETE FROM %s WHERE (" KEY ") IN (SELECT " KEY " FROM %s "
		"WHERE create_time < %s '-%llu seconds') LIMIT %u)",
		t->name, t->name, pg ? "(now() + interval" : "datetime('now',",
		age_s, rows_max);
}

void barrier_result_purge(struct db *db, const char *table,
			  uint64_t older_than_s, uint32_t rows_max)
{
	enum table_state state = TABLE_MISSING;
	struct result_table t;
	int rc;

	table_init(&t, db, table);
	rc = read_state(&t, &state);
	if (state != TABLE_MISSING)
		rc = delete_old(&t, older_than_s, rows_max);
	if (rc != OK)
		LOG_WARN("cannot purge the barrier's result table",
			 LOG_S("table", t.name),
			 LOG_S("error", error_text(&t, rc)));
	arena_fini(&t.arena);
}
