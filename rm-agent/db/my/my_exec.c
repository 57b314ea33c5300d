#include "rm-agent/db/my/my.h"
#include "rm-agent/db/my/my_stamp.h"

#include <strings.h>

/* Runs one statement, and keeps statements prepared. */

void my_drop(struct db *db, struct kept_stmt *stmt)
{
	struct my_db *m = my_of(db);

	m->transport->close_handle(m, stmt->handle);
}

static int prepare(struct my_db *m, struct bytes sql, struct arena *arena,
		   void **out)
{
	struct bytes text;
	int rc = charset_from_utf8(&m->db.charset, arena, sql, &text);

	if (rc == E_INVALID)
		return driver_fail(&m->db, rc, DB_DATA, "", 0,
				   "the statement cannot be written in the "
				   "session's character_set_client");
	return rc == OK ? m->transport->prepare(m, text, out)
			: driver_nomem(&m->db);
}

static int keep(struct my_db *m, struct bytes sql, void *stmt)
{
	struct kept_stmt *s = kept_victim(&m->db.kept);

	if (s) {
		my_drop(&m->db, s);
		kept_remove(&m->db.kept, s);
	}
	return kept_add(&m->db.kept, sql, stmt, &s);
}

int my_statement(struct my_db *m, const struct db_stmt *stmt,
		 struct arena *arena, void **out, bool *kept)
{
	struct kept_stmt *s = NULL;
	int rc;

	my_announce(m, stmt->sql);
	*kept = stmt->keep;
	if (stmt->keep)
		s = kept_find(&m->db.kept, stmt->sql);
	if (s && m->transport->describe(s->handle).valid) {
		*out = s->handle;
		return OK;
	}
	if (s) {
		/* The client library cut it off when the session was reset. */
		my_drop(&m->db, s);
		kept_remove(&m->db.kept, s);
	}
	rc = prepare(m, stmt->sql, arena, out);
	if (rc == OK && stmt->keep && keep(m, stmt->sql, *out) != OK)
		*kept = false;
	return rc;
}

int my_send(struct my_db *m, const struct db_stmt *stmt, struct arena *arena,
	    void *handle)
{
	MYSQL_BIND *binds;
	int rc;

	if (m->transport->describe(handle).n_params != stmt->n_params)
		return driver_fail(&m->db, E_INVALID, DB_SYNTAX, "", 0,
				   "the number of parameters is not that of "
				   "the placeholders");
	rc = my_bind_params(m, stmt, arena, &binds);
	return rc == OK ? m->transport->send(m, handle, binds) : rc;
}

/*
 * INSERT … RETURNING fails when the server has begun to give rows. A statement
 * that this has happened to waits for ever when it is executed again: the client
 * library looks for the rest of its rows.
 */
static void forget_spoiled(struct my_db *m, struct bytes sql, void *handle)
{
	struct kept_stmt *s = kept_find(&m->db.kept, sql);

	if (!s || m->transport->describe(handle).n_columns == 0)
		return;
	my_drop(&m->db, s);
	kept_remove(&m->db.kept, s);
}

static int prepare_and_run(struct my_db *m, const struct db_stmt *stmt,
			   struct arena *arena, struct db_result *out)
{
	void *handle = NULL;
	bool kept;
	int rc = my_statement(m, stmt, arena, &handle, &kept);

	if (rc != OK)
		return rc;
	rc = my_send(m, stmt, arena, handle);
	if (rc == OK)
		rc = m->transport->receive(m, handle, arena, out);
	if (!kept)
		m->transport->close_handle(m, handle);
	else if (rc != OK)
		forget_spoiled(m, stmt->sql, handle);
	return rc;
}

static int exec_once(struct my_db *m, const struct db_stmt *stmt,
		     struct arena *arena, struct db_result *out)
{
	int rc;

	if (!my_stamp_is_due(&m->db, stmt))
		return prepare_and_run(m, stmt, arena, out);
	rc = my_stamp_begin(m);
	if (rc == OK)
		rc = prepare_and_run(m, stmt, arena, out);
	my_stamp_end(m, stmt, rc == OK);
	return rc;
}

bool my_only_reads(const struct db_stmt *stmt)
{
	return stmt->sql.len > 6 &&
	       strncasecmp((const char *)stmt->sql.data, "SELECT", 6) == 0;
}

int my_exec(struct db *db, const struct db_stmt *stmt, struct arena *arena,
	    struct db_result *out)
{
	struct my_db *m = my_of(db);
	int rc = exec_once(m, stmt, arena, out);

	/* Not known to the server: it has not begun, so again is safe, also in
	 * a transaction, which such an error does not break. */
	if (rc == E_AGAIN && db->error.class == DB_STALE) {
		db_forget_kept(db);
		rc = exec_once(m, stmt, arena, out);
	}
	/* A table has not as many columns as when it was prepared. It has run. */
	if (rc != OK && stmt->keep &&
	    db->error.native == CR_NEW_STMT_METADATA) {
		db_tables_changed(db);
		if (my_only_reads(stmt))
			rc = exec_once(m, stmt, arena, out);
	}
	if (rc == E_UNSUPPORTED && db->error.native == 1295 &&
	    stmt->n_params == 0)
		rc = my_query(m, stmt->sql, arena, out);
	return rc;
}

int my_query(struct my_db *m, struct bytes sql, struct arena *arena,
	     struct db_result *out)
{
	int rc;

	my_announce(m, sql);
	rc = m->transport->send_text(m, sql);
	return rc == OK ? m->transport->receive(m, NULL, arena, out) : rc;
}

int my_command(struct db *db, const char *sql)
{
	return my_query(my_of(db), bytes_of(sql), NULL, NULL);
}
