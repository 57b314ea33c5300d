#include "rm-agent/db/pg/pg.h"

#include <ctype.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/random.h>

/*
 * Statements kept prepared. Their names are random, so that a name means this
 * SQL or nothing, in whatever session it is met; and they are only used where
 * the session is the client's own. A pooler hands out others, in which some of
 * the names are missing.
 */

#define GUARD_ID 0 /* kept.h counts from 1 */

static char *put_hex(char *to, uint64_t n)
{
	static const char hex[] = "0123456789abcdef";

	for (int shift = 60; shift >= 0; shift -= 4)
		*to++ = hex[n >> shift & 15];
	return to;
}

struct pg_name pg_kept_name(const struct pg_db *p, uint64_t id)
{
	struct pg_name name = { "treaty_" };
	char *to = name.text + strlen(name.text);

	to = put_hex(to, p->nonce);
	*put_hex(to, id) = '\0';
	return name;
}

/* ---- whose session it is ---- */

/* A pooler makes up the process id that it tells its clients. */
static int look_for_pooler(struct pg_db *p)
{
	PGresult *r = PQexec(p->conn, "SELECT pg_catalog.pg_backend_pid()");
	int rc = OK;

	if (PQresultStatus(r) != PGRES_TUPLES_OK)
		rc = pg_fail(p, r);
	else
		p->pooled = strtol(PQgetvalue(r, 0, 0), NULL, 10) !=
			    PQbackendPID(p->conn);
	PQclear(r);
	return rc;
}

static int make_guard(struct pg_db *p)
{
	PGresult *r;
	int rc;

	if (getrandom(&p->nonce, sizeof(p->nonce), 0) != sizeof(p->nonce))
		return OK; /* nothing is kept then */
	r = PQprepare(p->conn, pg_kept_name(p, GUARD_ID).text, "SELECT 1", 0,
		      NULL);
	p->keeps = PQresultStatus(r) == PGRES_COMMAND_OK;
	rc = p->keeps ? OK : pg_fail(p, r);
	PQclear(r);
	return rc;
}

int pg_kept_look(struct pg_db *p)
{
	int pid = PQbackendPID(p->conn), rc;

	if (p->looked_at == pid)
		return OK;
	/* New, or another one after PQreset(). */
	pg_kept_lost(p);
	rc = look_for_pooler(p);
	if (rc == OK && !p->pooled)
		rc = make_guard(p);
	if (rc == OK)
		p->looked_at = pid;
	return rc;
}

void pg_kept_lost(struct pg_db *p)
{
	struct kept_stmt *s;

	while ((s = kept_any(&p->db.kept)) != NULL)
		kept_remove(&p->db.kept, s);
	p->keeps = false;
	p->looked_at = 0;
}

/* ---- statements ---- */

static void put_deallocate(const struct pg_db *p, struct buf *sql, uint64_t id)
{
	buf_printf(sql, "DEALLOCATE %s;", pg_kept_name(p, id).text);
}

static void run(struct pg_db *p, struct buf *sql)
{
	if (buf_error(sql) == OK)
		PQclear(PQexec(p->conn, buf_text(sql)));
	buf_fini(sql);
}

void pg_kept_close(struct pg_db *p)
{
	struct kept_stmt *s;
	struct buf sql;

	/* In a transaction an error would break it; a closing connection takes
	 * its statements along. */
	if (p->keeps && !p->db.owned && p->looked_at == PQbackendPID(p->conn) &&
	    PQtransactionStatus(p->conn) == PQTRANS_IDLE &&
	    PQpipelineStatus(p->conn) == PQ_PIPELINE_OFF) {
		buf_init(&sql, p->db.mem);
		put_deallocate(p, &sql, GUARD_ID);
		while ((s = kept_any(&p->db.kept)) != NULL) {
			put_deallocate(p, &sql, s->id);
			kept_remove(&p->db.kept, s);
		}
		run(p, &sql);
	}
	pg_kept_lost(p);
}

/* COPY does not work in a pipeline, which kept statements run in. */
static bool may_keep(const struct pg_db *p, const struct db_stmt *stmt)
{
	const char *sql = (const char *)stmt->sql.data;

	return stmt->keep && p->keeps && stmt->sql.len > 4 &&
	       isalpha((unsigned char)*sql) && strncasecmp(sql, "copy", 4) != 0;
}

int pg_kept_for(struct pg_db *p, const struct db_stmt *stmt,
		struct kept_stmt **out, bool *fresh)
{
	bool keep = may_keep(p, stmt);
	struct kept_stmt *victim;
	struct buf sql;

	*fresh = false;
	*out = keep ? kept_find(&p->db.kept, stmt->sql) : NULL;
	if (*out || !keep)
		return OK;
	victim = kept_victim(&p->db.kept);
	if (victim) {
		if (PQtransactionStatus(p->conn) != PQTRANS_IDLE ||
		    PQpipelineStatus(p->conn) != PQ_PIPELINE_OFF)
			return OK;
		buf_init(&sql, p->db.mem);
		put_deallocate(p, &sql, victim->id);
		run(p, &sql);
		kept_remove(&p->db.kept, victim);
	}
	if (kept_add(&p->db.kept, stmt->sql, NULL, out) != OK)
		return driver_nomem(&p->db);
	*fresh = true;
	return OK;
}
