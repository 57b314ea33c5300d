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
static int detect_pooler(struct pg_db *p)
{
	struct pg_reply r;
	struct arena arena;
	int rc;

	arena_init(&arena, p->db.mem, 0);
	rc = pg_run(p, "SELECT pg_catalog.pg_backend_pid()", &arena, &r);
	if (rc == OK)
		p->pooled = r.n_rows != 1 || !r.cells[0].data ||
			    strtol((const char *)r.cells[0].data, NULL, 10) !=
				    p->transport->backend_pid(p);
	arena_fini(&arena);
	return rc;
}

static int make_guard(struct pg_db *p)
{
	struct pg_request request = { .kind = PG_PREPARE, .sql = "SELECT 1" };
	struct pg_name name;
	size_t done;
	int rc;

	if (getrandom(&p->nonce, sizeof(p->nonce), 0) != sizeof(p->nonce))
		return OK; /* nothing is kept then */
	name = pg_kept_name(p, GUARD_ID);
	request.name = name.text;
	rc = p->transport->exchange(p, &request, 1, NULL, &done);
	p->keeps = rc == OK;
	return rc;
}

int pg_kept_look(struct pg_db *p)
{
	int pid = p->transport->backend_pid(p), rc;

	if (p->looked_at == pid)
		return OK;
	/* New, or another one after PQreset(). */
	pg_kept_lost(p);
	rc = detect_pooler(p);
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

/* A failure only leaves the statement in the session. */
static void deallocate(struct pg_db *p, const uint64_t *ids, size_t n)
{
	struct db_error before = p->db.error;
	struct pg_request *requests;
	struct arena arena;
	size_t ready = 0, done;

	arena_init(&arena, p->db.mem, 0);
	requests = arena_array(&arena, n, sizeof(*requests));
	for (; requests && ready < n; ready++) {
		struct buf sql;

		buf_init(&sql, &arena.as_mem);
		buf_printf(&sql, "DEALLOCATE %s",
			   pg_kept_name(p, ids[ready]).text);
		requests[ready].sql = buf_text(&sql);
	}
	if (ready > 0 &&
	    p->transport->exchange(p, requests, ready, NULL, &done) != OK)
		p->db.error = before;
	arena_fini(&arena);
}

void pg_kept_close(struct pg_db *p)
{
	struct kept_stmt *s;
	uint64_t *ids = NULL;
	size_t n = 0;

	/* In a transaction an error would break it; a closing connection takes
	 * its statements along. */
	if (p->keeps && !p->db.owned &&
	    p->looked_at == p->transport->backend_pid(p) &&
	    pg_state(p) == DB_IDLE)
		ids = mem_array(p->db.mem, p->db.kept.limit + 1, sizeof(*ids));
	if (ids) {
		ids[n++] = GUARD_ID;
		while ((s = kept_any(&p->db.kept)) != NULL) {
			ids[n++] = s->id;
			kept_remove(&p->db.kept, s);
		}
		deallocate(p, ids, n);
		mem_free(p->db.mem, ids);
	}
	pg_kept_lost(p);
}

void pg_kept_make_room(struct pg_db *p)
{
	struct kept_stmt *s;
	uint64_t ids[8];
	size_t n = 0;

	if (!p->lacks_room || pg_state(p) != DB_IDLE)
		return;
	p->lacks_room = false;
	while (n < ARRAY_LEN(ids) && (s = kept_any(&p->db.kept))) {
		ids[n++] = s->id;
		kept_remove(&p->db.kept, s);
	}
	deallocate(p, ids, n);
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

	*fresh = false;
	*out = keep ? kept_find(&p->db.kept, stmt->sql) : NULL;
	if (*out || !keep)
		return OK;
	victim = kept_victim(&p->db.kept);
	if (victim) {
		p->lacks_room = pg_state(p) != DB_IDLE;
		if (p->lacks_room)
			return OK;
		deallocate(p, &victim->id, 1);
		kept_remove(&p->db.kept, victim);
	}
	if (kept_add(&p->db.kept, stmt->sql, NULL, out) != OK)
		return driver_nomem(&p->db);
	*fresh = true;
	return OK;
}
