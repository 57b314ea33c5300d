#include "rm-agent/db/my/my.h"

#include "base/decimal.h"

static enum db_state my_state(struct db *db)
{
	struct my_db *m = my_of(db);
	enum db_state state = m->lost ? DB_GONE : m->transport->state(m);

	if (state != DB_IDLE)
		return state;
	if (m->failed)
		return DB_FAILED;
	return my_session_of(db).status & SERVER_STATUS_IN_TRANS ? DB_IN_TX
								 : DB_IDLE;
}

static bool my_autocommit(struct db *db)
{
	return (my_session_of(db).status & SERVER_STATUS_AUTOCOMMIT) != 0;
}

/* Runs a query that returns one row of so many columns. */
static int query_row(struct my_db *m, const char *sql, size_t n_columns,
		     struct arena *arena, const struct value **row)
{
	struct db_result r = { 0 };
	int rc = my_query(m, bytes_of(sql), arena, &r);

	if (rc != OK)
		return rc;
	*row = r.values;
	if (r.n_rows == 1 && r.n_columns == n_columns)
		return OK;
	(void)driver_fail(
		&m->db, E_IO, DB_OTHER, "", 0,
		"the server returned no row for a query of the session's settings");
	return E_IO;
}

/* The value of query_row() as a C string. */
static const char *text_or(struct value v, const char *if_null)
{
	return v.type == VALUE_NULL ? if_null : (const char *)v.data.data;
}

static int set_charset(struct charset *c, struct value setting)
{
	/* character_set_results = NULL: text as it is stored */
	const char *name = text_or(setting, "binary");

	return charset_set(c,
			   strcmp(name, "latin1") == 0 ? "mysql:latin1" : name);
}

static int use_settings(struct my_db *m, const struct value *row)
{
	m->rollback_on_timeout = bytes_equal(row[2].data, BYTES("1"));
	m->connection_id = decimal_prefix(row[3].data);
	m->no_blocks = false;
	if (set_charset(&m->db.charset, row[0]) == OK &&
	    set_charset(&m->results, row[1]) == OK)
		return OK;
	return driver_fail(&m->db, E_UNSUPPORTED, DB_OTHER, "", 0,
			   "the session's character set cannot be turned into "
			   "UTF-8 without loss; SET NAMES utf8mb4");
}

static int my_refresh(struct db *db)
{
	static const char sql[] = "SELECT @@character_set_client,"
				  " @@character_set_results,"
				  " @@innodb_rollback_on_timeout,"
				  " CONNECTION_ID()" MY_ALL_ROWS;
	struct my_db *m = my_of(db);
	const struct value *row;
	struct arena arena;
	int rc;

	arena_init(&arena, db->mem, 512);
	rc = query_row(m, sql, 4, &arena, &row);
	if (rc == OK)
		rc = use_settings(m, row);
	arena_fini(&arena);
	return rc;
}

/*
 * completion_type can make a COMMIT begin another transaction or end the
 * session. That is for what the application began: it does not expect it of a
 * statement by itself, around which the transaction is ours.
 */
static int command(struct db *db, const char *sql)
{
	bool rollback = strcmp(sql, "ROLLBACK") == 0;
	struct my_db *m = my_of(db);
	int rc;

	if (m->ours && rollback)
		sql = "ROLLBACK AND NO CHAIN NO RELEASE";
	rc = my_command(db, sql);
	if (rc == OK && rollback)
		m->failed = m->ours = false;
	if (rc == OK && strcmp(sql, "START TRANSACTION") == 0)
		m->ours = true;
	return rc;
}

/* Lost, or an error in the midst of committing. */
static bool my_unclear(struct db *db)
{
	return !my_surely_rolled_back(db->error.class) &&
	       db->error.class != DB_IN_USE;
}

int my_not_committed(struct my_db *m)
{
	struct db_error why = m->db.error;

	if (my_unclear(&m->db)) {
		why.err = E_UNKNOWN;
		m->lost = true;
	} else {
		(void)command(&m->db, "ROLLBACK");
	}
	m->db.error = why;
	return why.err;
}

static int my_commit(struct db *db)
{
	struct my_db *m = my_of(db);
	int rc;

	if (m->failed) {
		rc = command(db, "ROLLBACK");
		return rc != OK ? rc
				: driver_fail(db, E_STATE, DB_ABORTED, "", 0,
					      "the server had rolled back the "
					      "transaction before COMMIT");
	}
	rc = my_command(db,
			m->ours ? "COMMIT AND NO CHAIN NO RELEASE" : "COMMIT");
	if (rc != OK)
		return my_not_committed(m);
	m->ours = false;
	return OK;
}

/* MariaDB's server_uid (of 10.6.11 on) or MySQL's server_uuid; for others the
 * host's name and port. */
static int my_identity(struct db *db, struct buf *out)
{
#define IDENTITY(server) "SELECT " server ", DATABASE()" MY_ALL_ROWS
	static const char *const queries[] = {
		IDENTITY("@@server_uid"),
		IDENTITY("@@server_uuid"),
		IDENTITY("CONCAT(@@hostname, ':', @@port, ':', @@server_id)"),
	};
	const int no_such_variable = 1193;
	const struct value *row;
	struct arena arena;
	size_t i = 0;
	int rc;

	arena_init(&arena, db->mem, 512);
	do
		rc = query_row(my_of(db), queries[i], 2, &arena, &row);
	while (rc != OK && db->error.native == no_such_variable &&
	       ++i < ARRAY_LEN(queries));
	if (rc == OK)
		buf_printf(out, "mysql:%s/%s", text_or(row[0], ""),
			   text_or(row[1], ""));
	arena_fini(&arena);
	return rc;
}

static int my_native(struct db *db, const void *result, bool was_in_tx)
{
	struct my_db *m = my_of(db);

	(void)result;
	(void)was_in_tx;
	return m->transport->last_error(m);
}

static void my_close(struct db *db)
{
	struct my_db *m = my_of(db);

	m->transport->close(m);
	charset_fini(&m->results);
	driver_fini(db);
	mem_free(db->mem, m);
}

static const struct driver my_driver = {
	.dialect = DIALECT_MYSQL,
	.exec = my_exec,
	.exec_reads = my_exec_reads,
	.exec_each = my_exec_each,
	.command = command,
	.commit = my_commit,
	.commit_after = my_commit_after,
	.state = my_state,
	.autocommit = my_autocommit,
	.identity = my_identity,
	.refresh = my_refresh,
	.drop = my_drop,
	.native = my_native,
	.unclear = my_unclear,
	.close = my_close,
};

struct my_db *my_new(const struct mem *mem,
		     const struct my_transport *transport, bool mariadb,
		     unsigned long version)
{
	struct my_db *m = mem_alloc(mem, sizeof(*m));

	if (!m || driver_init(&m->db, &my_driver, mem) != OK) {
		mem_free(mem, m);
		return NULL;
	}
	m->transport = transport;
	m->version = version;
	m->db.mariadb = mariadb;
	m->db.stale = true;
	return m;
}
