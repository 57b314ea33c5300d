#include "rm-agent/db/my/my.h"

/*
 * Pipelines several statements in one round trip, if the transport supports it. Unlike
 * PostgreSQL, the server continues after a failed statement, so only reads are
 * pipelined, or texts whose caller expects that. An INSERT and its COMMIT travel in one compound statement, which stops at
 * the first error.
 */

#define BEGIN "START TRANSACTION"

static bool begins(const struct db_stmt *stmt)
{
	return bytes_equal(stmt->sql, BYTES(BEGIN));
}

static int exec_unpipelined(struct my_db *m, const struct db_stmt *stmt,
			    struct arena *arena, struct db_result *out)
{
	struct db_stmt begin = { .sql = BYTES(BEGIN), .keep = true };
	int rc;

	if (!begins(stmt))
		return my_exec(&m->db, stmt, arena, out);
	rc = m->db.mariadb ? my_exec(&m->db, &begin, arena, out)
			   : my_command(&m->db, BEGIN);
	m->ours |= rc == OK;
	return rc;
}

static int one_by_one(struct my_db *m, const struct db_stmt *stmts, size_t n,
		      struct arena *arena, struct db_result *results,
		      size_t *done)
{
	int rc = OK;

	while (rc == OK && *done < n) {
		rc = exec_unpipelined(m, &stmts[*done], arena, &results[*done]);
		*done += rc == OK;
	}
	return rc;
}

/* ---- one round trip ---- */

/* Both sides might wait for the other to read, if much is sent. */
#define BYTES_AT_ONCE 8192

/* All are prepared already, except at most one that is not kept: *unprepared is its
 * place, or n. What is sent behind the first is short. MySQL cannot prepare a
 * BEGIN: that goes as text, and its handle is NULL. */
static bool can_pipeline(struct my_db *m, const struct db_stmt *stmts, size_t n,
			 void **handles, size_t *unprepared)
{
	size_t bytes = 0;

	*unprepared = n;
	for (size_t i = 0; i < n; i++) {
		struct kept_stmt *s =
			stmts[i].keep || begins(&stmts[i])
				? kept_find(&m->db.kept, stmts[i].sql)
				: NULL;

		handles[i] = s ? s->handle : NULL;
		if (!stmts[i].keep && !begins(&stmts[i]) && *unprepared == n)
			*unprepared = i;
		else if (s ? !m->transport->describe(s->handle).valid
			   : !begins(&stmts[i]) || m->db.mariadb)
			return false;
		for (size_t p = 0; i > 0 && p < stmts[i].n_params; p++)
			bytes += stmts[i].params[p].data.len + 16;
	}
	return bytes <= BYTES_AT_ONCE;
}

/* The pipeline is on. */
static int exec_pipelined(struct my_db *m, const struct db_stmt *stmts,
			  size_t n, void **handles, struct arena *arena,
			  struct db_result *results, size_t *done)
{
	struct db_error why = { 0 };
	size_t sent = 0;
	int rc = OK;

	while (rc == OK && sent < n) {
		rc = handles[sent]
			     ? my_send(m, &stmts[sent], arena, handles[sent])
			     : m->transport->send_text(m, stmts[sent].sql);
		sent += rc == OK;
	}
	(void)m->transport->pipeline(m, false);
	if (rc != OK)
		why = m->db.error;
	for (size_t i = 0; i < sent; i++) {
		bool wanted = *done == i;
		int got = m->transport->receive(m, handles[i], arena,
						wanted ? &results[i] : NULL);

		if (!wanted)
			continue;
		if (got != OK) {
			rc = got;
			why = m->db.error;
			continue;
		}
		m->ours |= begins(&stmts[i]);
		++*done;
	}
	if (rc != OK)
		m->db.error = why;
	return rc;
}

int my_exec_reads(struct db *db, const struct db_stmt *stmts, size_t n,
		  struct arena *arena, struct db_result *results, size_t *done)
{
	struct my_db *m = my_of(db);
	void **handles = arena_array(arena, n, sizeof(void *));
	size_t once;
	bool kept;
	int rc;

	if (!handles)
		return driver_nomem(db);
	for (size_t i = 0; i < n; i++)
		my_announce(m, stmts[i].sql);
	if (!can_pipeline(m, stmts, n, handles, &once) ||
	    !m->transport->pipeline(m, true))
		return one_by_one(m, stmts, n, arena, results, done);
	if (once < n) {
		(void)m->transport->pipeline(m, false);
		rc = my_statement(m, &stmts[once], arena, &handles[once],
				  &kept);
		if (rc != OK)
			return rc;
		(void)m->transport->pipeline(m, true);
	}
	rc = exec_pipelined(m, stmts, n, handles, arena, results, done);
	if (once < n)
		m->transport->close_handle(m, handles[once]);
	/* Prepared for what is no more: that one and the rest again. */
	if (rc == E_AGAIN && db->error.class == DB_STALE)
		db_forget_kept(db);
	else if (rc != OK && db->error.native == CR_NEW_STMT_METADATA &&
		 my_only_reads(&stmts[*done]))
		db_tables_changed(db);
	else
		return rc;
	return one_by_one(m, stmts, n, arena, results, done);
}

/* ---- texts ---- */

int my_query_all(struct db *db, const struct buf *texts, size_t n,
		 struct arena *arena, struct db_result *results, size_t *done)
{
	struct my_db *m = my_of(db);
	struct db_error why = db->error;
	bool pipelined;
	int rc = OK;

	*done = 0;
	for (size_t i = 0; i < n; i++)
		if (buf_error(&texts[i]) != OK)
			return driver_nomem(db);
	pipelined = n > 1 && m->transport->pipeline(m, true);
	for (size_t i = 0; pipelined && i < n; i++) {
		rc = m->transport->send_text(m, buf_bytes(&texts[i]));
		if (rc != OK) {
			why = db->error;
			n = i;
		}
	}
	if (pipelined)
		(void)m->transport->pipeline(m, false);
	for (size_t i = 0; i < n; i++) {
		const bool was_lost = m->lost;
		const int got = pipelined ? m->transport->receive(
						    m, NULL, arena, &results[i])
					  : my_query(m, buf_bytes(&texts[i]),
						     arena, &results[i]);

		if (got != OK && (rc == OK || m->lost != was_lost)) {
			rc = got;
			why = db->error;
		}
		*done += rc == OK;
	}
	db->error = why;
	return rc;
}

/* ---- a statement and COMMIT ---- */

/* After an error: is the transaction still there? Any answer tells. */
static bool is_open(struct my_db *m)
{
	struct db_error why = m->db.error;
	bool open = !m->lost && my_command(&m->db, "DO 0") == OK &&
		    my_session_of(&m->db).status & SERVER_STATUS_IN_TRANS;

	m->db.error = why;
	return open;
}

int my_commit_after(struct db *db, const struct db_stmt *stmt,
		    struct arena *arena, size_t *failed, bool *ran)
{
	struct my_db *m = my_of(db);
	struct db_stmt block = *stmt;
	void *handle;
	struct db_result r;
	struct buf sql;
	bool kept;
	int rc;

	*ran = false;
	*failed = 0;
	if (!db->mariadb || !m->ours || m->failed || m->no_blocks)
		return OK;
	buf_init(&sql, &arena->as_mem);
	buf_put_text(&sql, "BEGIN NOT ATOMIC ");
	buf_put(&sql, stmt->sql);
	buf_put_text(&sql, "; COMMIT AND NO CHAIN NO RELEASE; END");
	if (buf_error(&sql) != OK)
		return driver_nomem(db);
	block.sql = buf_bytes(&sql);
	block.keep = true;
	/* Not in every sql_mode and not of every version. */
	rc = my_statement(m, &block, arena, &handle, &kept);
	if (rc == OK && !kept)
		m->transport->close_handle(m, handle);
	m->no_blocks = rc != OK || !kept;
	if (m->no_blocks)
		return OK;
	*ran = true;
	rc = my_exec(db, &block, arena, &r);
	if (rc == OK) {
		m->ours = false;
		return OK;
	}
	if (is_open(m))
		return rc;
	*failed = 1;
	return my_not_committed(m);
}
