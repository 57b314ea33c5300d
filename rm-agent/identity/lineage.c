#include "rm-agent/identity/lineage.h"

#include "base/buf.h"
#include "rm-agent/db/pg/pg_grants.h"
#include "undo/undo_log.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#define CLOCK_SKEW_MS 2000 /* between two servers of one database */
/* An operator's row must sort behind those that agents append meanwhile. */
#define OPERATOR_SEQ_STEP 1000

#define NUMBERS                                                                \
	"seq, instance, machine, endpoint, predecessor, named_ms, since_ms, lsn, storage"
#define TEXTS "event, resource, native, address"
#define CREATE_TABLE                                                           \
	"CREATE TABLE IF NOT EXISTS " LINEAGE_TABLE                            \
	" (scope bigint, seq bigint, nonce bigint, instance bigint,"           \
	" machine bigint, endpoint bigint, predecessor bigint,"                \
	" named_ms bigint, since_ms bigint, lsn bigint,"                       \
	" storage bigint, event text, resource text,"                          \
	" native text, address text, PRIMARY KEY (scope, seq, nonce))"

static const char *const event_names[LINEAGE_EVENTS] = {
	[LINEAGE_NAMED] = "named",       [LINEAGE_REACHED] = "reached",
	[LINEAGE_PRESUMED] = "presumed", [LINEAGE_REPLACED] = "replaced",
	[LINEAGE_FOLLOWED] = "followed", [LINEAGE_ADOPTED] = "adopted",
	[LINEAGE_COPIED] = "copied",     [LINEAGE_APPEARED] = "appeared",
};

static void set_text(char out[INSTANCE_TEXT_MAX], struct bytes text)
{
	(void)snprintf(out, INSTANCE_TEXT_MAX, "%.*s", (int)text.len,
		       text.len ? (const char *)text.data : "");
}

/* ---- the table ---- */

/* Services in several schemas of a PostgreSQL database share one id, so one table. */
static int find_pg_table(struct lineage *l, struct db *db, struct arena *arena)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT c.oid::pg_catalog.regclass::text FROM pg_catalog.pg_class c"
			" WHERE c.relname = '" LINEAGE_TABLE
			"' AND c.relkind = 'r' AND c.relpersistence = 'p'"
			" AND pg_catalog.has_schema_privilege(c.relnamespace, 'USAGE')"
			" AND pg_catalog.has_table_privilege(c.oid, 'SELECT')"
			" ORDER BY c.oid LIMIT 1")
	};
	struct db_result r;
	int rc = db_exec(db, &stmt, arena, &r);

	if (rc == OK)
		set_text(l->table,
			 r.n_rows ? db_value(&r, 0, 0).data : BYTES(""));
	return rc;
}

int lineage_find_capture(struct db *db, enum lineage_capture *out)
{
	const struct db_stmt stmt = {
		.sql = BYTES(
			"SELECT EXISTS (SELECT FROM pg_catalog.pg_event_trigger e, pg_catalog.pg_proc p"
			" WHERE p.oid = e.evtfoid AND p.pronamespace = n.oid)"
			" FROM pg_catalog.pg_namespace n WHERE n.nspname = 'treaty_at'")
	};
	struct db_result r = { 0 };
	struct arena arena;
	int rc = OK;

	arena_init(&arena, &mem_heap, 0);
	if (db_dialect(db) == DIALECT_POSTGRES)
		rc = db_exec(db, &stmt, &arena, &r);
	if (rc == OK && r.n_rows == 0)
		*out = LINEAGE_CAPTURE_NONE;
	else if (rc == OK)
		*out = bytes_equal(db_value(&r, 0, 0).data, BYTES("t"))
			       ? LINEAGE_CAPTURE_WHOLE
			       : LINEAGE_CAPTURE_PARTIAL;
	arena_fini(&arena);
	return rc;
}

static void parse_row(const struct value *v, struct lineage_row *row)
{
	uint64_t *const numbers[] = { &row->seq,         &row->instance,
				      &row->machine,     &row->endpoint,
				      &row->predecessor, &row->named_ms,
				      &row->since_ms,    &row->position,
				      &row->storage };
	char digits[INSTANCE_TEXT_MAX];

	*row = (struct lineage_row){ .event = LINEAGE_PRESUMED };
	for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
		set_text(digits, (v++)->data);
		*numbers[i] = strtoull(digits, NULL, 10);
	}
	for (int i = 0; i < LINEAGE_EVENTS; i++)
		if (bytes_equal(v->data, bytes_of(event_names[i])))
			row->event = (enum lineage_event)i;
	set_text(row->resource, v[1].data);
	set_text(row->native, v[2].data);
	set_text(row->address, v[3].data);
}

static int select_rows(struct lineage *l, struct db *db, struct arena *arena)
{
	char sql[2 * INSTANCE_TEXT_MAX];
	struct db_result r;
	int rc = OK;

	set_text(l->table, BYTES(LINEAGE_TABLE));
	if (db_dialect(db) == DIALECT_POSTGRES)
		rc = find_pg_table(l, db, arena);
	if (rc != OK || !l->table[0])
		return rc;
	(void)snprintf(sql, sizeof sql,
		       "SELECT " NUMBERS ", " TEXTS
		       " FROM %s WHERE scope = %" PRIu64
		       " ORDER BY seq DESC, nonce DESC LIMIT %d",
		       l->table, l->scope, LINEAGE_ROWS_MAX);
	rc = db_exec(db, &(struct db_stmt){ .sql = bytes_of(sql) }, arena, &r);
	if (rc != OK) {
		enum db_class class = db_error(db)->class;

		l->table[0] = '\0';
		return class == DB_SYNTAX || class == DB_PERMISSION ? OK : rc;
	}
	for (size_t i = 0; i < r.n_rows && i < LINEAGE_ROWS_MAX; i++) {
		parse_row(&r.values[i * r.n_columns], &l->rows[l->n]);
		l->n += strcmp(l->rows[l->n].resource, l->rows[0].resource) ==
			0;
	}
	if (!lineage_find(l, 0))
		l->n = 0;
	return OK;
}

static void create_pg_table(struct db *db, struct arena *arena,
			    enum lineage_create create)
{
	const struct db_stmt stmt = {
		.sql = BYTES("SELECT 1 FROM pg_catalog.pg_publication_tables"
			     " WHERE schemaname = pg_catalog.current_schema()"
			     " AND tablename = '" LINEAGE_TABLE "'")
	};
	struct db_result published = { 0 };
	int rc = db_begin(db);

	if (rc != OK)
		return;
	/* Migration tools do not look into these schemas. */
	rc = db_command(
		db,
		"SELECT pg_catalog.set_config('search_path', nspname, true)"
		" FROM pg_catalog.pg_namespace WHERE nspname IN ('treaty_at', '" UNDO_LOG_SCHEMA
		"')"
		" AND pg_catalog.has_schema_privilege(oid, 'CREATE') ORDER BY nspname LIMIT 1");
	if (rc == OK)
		rc = db_command(db, CREATE_TABLE);
	if (rc == OK)
		rc = pg_grants_revoke_defaults(db, BYTES(LINEAGE_TABLE));
	if (rc == OK)
		rc = db_command(db,
				"GRANT SELECT ON " LINEAGE_TABLE " TO PUBLIC");
	if (rc == OK && create == LINEAGE_CREATE_UNPUBLISHED)
		rc = db_exec(db, &stmt, arena, &published);
	if (rc != OK || published.n_rows > 0 || db_commit(db) != OK)
		(void)!db_rollback(db);
}

int lineage_load(struct lineage *l, struct db *db, const struct instance *in,
		 const char *name, enum lineage_create create)
{
	const bool is_pg = in->dialect == DIALECT_POSTGRES;
	const char *database = in->native + (is_pg ? 0 : in->server_len);
	struct arena arena;
	int rc;

	l->n = 0;
	l->table[0] = '\0';
	l->scope = instance_hash(instance_hash(0, bytes_of(name ? name : "")),
				 bytes_of(database));
	if (!database[0]) /* MySQL without a default database */
		return OK;
	arena_init(&arena, &mem_heap, 0);
	rc = select_rows(l, db, &arena);
	if (rc == OK && !l->table[0] && create != LINEAGE_CREATE_NEVER &&
	    !in->read_only) {
		/* If this fails, another agent may have created the table. */
		if (is_pg)
			create_pg_table(db, &arena, create);
		else
			(void)!db_command(db, CREATE_TABLE
					  " ENGINE=InnoDB CHARSET=utf8mb4");
		rc = select_rows(l, db, &arena);
	}
	arena_fini(&arena);
	return rc;
}

static int insert_row(const struct lineage *l, struct db *db,
		      const struct lineage_row *row)
{
	const struct value texts[] = {
		{ VALUE_TEXT, bytes_of(event_names[row->event]) },
		{ VALUE_TEXT, bytes_of(row->resource) },
		{ VALUE_TEXT, bytes_of(row->native) },
		{ VALUE_TEXT, bytes_of(row->address) },
	};
	const uint64_t numbers[] = { l->scope,         randombytes_random(),
				     row->seq,         row->instance,
				     row->machine,     row->endpoint,
				     row->predecessor, row->named_ms,
				     row->since_ms,    row->position,
				     row->storage };
	struct db_stmt stmt = { .params = texts, .n_params = ARRAY_LEN(texts) };
	struct db_result done;
	struct arena arena;
	struct buf sql;
	int rc;

	arena_init(&arena, &mem_heap, 0);
	buf_init(&sql, &arena.as_mem);
	buf_printf(&sql,
		   "INSERT INTO %s (scope, nonce, " NUMBERS ", " TEXTS
		   ") VALUES (",
		   l->table);
	for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
		buf_printf(&sql, "%" PRIu64 ", ", numbers[i]);
	buf_put_text(&sql, db_pg(db) ? "$1, $2, $3, $4)" : "?, ?, ?, ?)");
	stmt.sql = buf_bytes(&sql);
	rc = buf_error(&sql) == OK ? db_exec(db, &stmt, &arena, &done)
				   : E_NOMEM;
	arena_fini(&arena);
	return rc;
}

/* Behind the rows with at least its seq; the oldest row may drop out. */
static void place_row(struct lineage *l, const struct lineage_row *row)
{
	size_t at = 0;

	l->n -= l->n == LINEAGE_ROWS_MAX;
	while (at < l->n && l->rows[at].seq >= row->seq)
		at++;
	memmove(&l->rows[at + 1], &l->rows[at], (l->n++ - at) * sizeof *row);
	l->rows[at] = *row;
}

void lineage_keep_unsaved(struct lineage *l, const struct lineage *old)
{
	if (l->n == 0 && old->n > 0 && !old->rows[old->n - 1].unsaved)
		return; /* they continue rows that this database lacks */
	for (size_t i = 0; i < old->n && l->scope == old->scope; i++)
		if (old->rows[i].unsaved &&
		    (l->n == 0 ||
		     strcmp(l->rows[0].resource, old->rows[i].resource) == 0))
			place_row(l, &old->rows[i]);
}

int lineage_append(struct lineage *l, struct db *db, const struct instance *in,
		   enum lineage_event event, uint64_t predecessor,
		   const char *text)
{
	const struct lineage_row *last = lineage_find(l, 0);
	const bool decreed = event == LINEAGE_NAMED || event == LINEAGE_ADOPTED;
	struct lineage_row row = {
		.seq = l->n ? l->rows[0].seq + (decreed ? OPERATOR_SEQ_STEP : 1)
			    : 1,
		.instance = in->id,
		.machine = in->machine,
		.endpoint = in->endpoint,
		.predecessor = predecessor,
		.named_ms = in->now_ms,
		.since_ms = in->now_ms,
		.position = in->position,
		.storage = instance_storage(db),
		.event = event,
	};
	int rc;

	REQUIRE(!in->read_only && (last || event == LINEAGE_NAMED));
	if (event != LINEAGE_NAMED)
		row.named_ms = last->named_ms;
	if (!decreed && last->instance == in->id) {
		row.since_ms = last->since_ms;
		row.position = last->position;
	}
	set_text(row.resource,
		 bytes_of(event == LINEAGE_NAMED ? text : last->resource));
	set_text(row.native, bytes_of(in->native));
	set_text(row.address,
		 bytes_of(event == LINEAGE_COPIED ? text : in->address));
	rc = l->table[0] ? insert_row(l, db, &row) : E_NOTFOUND;
	row.unsaved = rc != OK;
	if (event == LINEAGE_NAMED) {
		l->n = 0;
		/* Agents without a table must agree on the time, too. */
		if (row.unsaved)
			row.named_ms = row.since_ms = in->started_ms;
	}
	place_row(l, &row);
	return rc;
}

/* ---- evidence ---- */

const struct lineage_row *lineage_find(const struct lineage *l,
				       uint64_t instance)
{
	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++)
		if (r->event != LINEAGE_COPIED &&
		    (!instance || r->instance == instance))
			return r;
	return NULL;
}

/* Walks from `instance` to its predecessors. A failback makes a cycle. */
static bool descends(const struct lineage *l, uint64_t instance,
		     const struct server_stamp *stamp, bool proven)
{
	uint64_t queue[LINEAGE_ROWS_MAX + 1] = { instance };
	bool used[LINEAGE_ROWS_MAX] = { false };
	size_t n = 1;

	for (size_t next = 0; next < n; next++)
		for (size_t i = 0; i < l->n; i++) {
			const struct lineage_row *r = &l->rows[i];

			if (used[i] || r->instance != queue[next] ||
			    r->event == LINEAGE_COPIED ||
			    stamp->seen_ms > r->since_ms + CLOCK_SKEW_MS)
				continue;
			if (r->event == LINEAGE_ADOPTED ||
			    r->endpoint == stamp->endpoint)
				return true;
			if (r->event == LINEAGE_APPEARED ||
			    (proven && r->event == LINEAGE_PRESUMED))
				continue;
			if (r->predecessor == stamp->instance)
				return true;
			used[i] = true;
			queue[n++] = r->predecessor;
		}
	return false;
}

/*
 * Whether this database split off before the branch ran. A copy can have its original's
 * name and address, and so pass for a restart. But it either ran beside the stamped
 * instance, or came up with a shorter log. Its own later restarts change neither fact.
 */
static bool has_forked(const struct lineage *l,
		       const struct server_stamp *stamp)
{
	const struct lineage_row *origin = lineage_find(l, stamp->instance);
	const struct lineage_row *end = origin ? origin : l->rows + l->n;
	bool forked = false;

	for (const struct lineage_row *r = l->rows; r < end; r++) {
		if (r->event == LINEAGE_COPIED)
			continue;
		if (stamp->seen_ms > r->since_ms + CLOCK_SKEW_MS)
			forked |= origin != NULL;
		else if (r->event == LINEAGE_ADOPTED ||
			 (r->event == LINEAGE_FOLLOWED &&
			  r->predecessor == stamp->instance))
			return false;
		else if (r->machine == stamp->machine && r->position &&
			 (origin || r->since_ms > stamp->seen_ms))
			forked |= r->position < stamp->position;
	}
	return forked;
}

static bool adopted_since(const struct lineage *l, uint64_t ms)
{
	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++)
		if (r->event == LINEAGE_ADOPTED && r->since_ms >= ms)
			return true;
	return false;
}

enum succession lineage_succession(const struct lineage *l,
				   const struct instance *in,
				   const struct server_stamp *stamp)
{
	/* Another database has taken the name. The stamped one may still exist. */
	if (stamp->oid != in->oid && !adopted_since(l, stamp->seen_ms))
		return SUCCESSION_NONE;
	if (descends(l, in->id, stamp, true) && !has_forked(l, stamp))
		return SUCCESSION_PROVEN;
	/* Without the table, the branch's undo record is the only evidence. */
	return descends(l, in->id, stamp, false) ||
			       (l->n > 0 && l->rows[l->n - 1].unsaved)
		       ? SUCCESSION_PRESUMED
		       : SUCCESSION_NONE;
}

/* What speaks for `in` as the successor of `holder`; COPIED if nothing does. */
static enum lineage_event weigh_evidence(const struct lineage *l,
					 const struct instance *in,
					 uint64_t holder, uint64_t previous)
{
	enum lineage_event event = LINEAGE_COPIED;

	if (previous == holder)
		return LINEAGE_FOLLOWED;
	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++) {
		if (r->event == LINEAGE_COPIED)
			continue;
		if (r->instance == holder && r->endpoint == in->endpoint)
			return LINEAGE_REPLACED;
		if (r->instance == previous || r->machine == in->machine ||
		    r->endpoint == in->endpoint ||
		    strcmp(r->address, in->address) == 0)
			event = LINEAGE_PRESUMED;
	}
	return event;
}

/* Returns an address of `holder` that is not known to be closed, or NULL. */
static const char *probe_holder(struct lineage *l, struct db *db,
				const struct instance *in, uint64_t holder)
{
	const char *unknown = NULL;

	if (l->rows[0].event == LINEAGE_COPIED)
		return l->rows[0].address;
	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++) {
		if (r->instance != holder || r->event == LINEAGE_COPIED)
			continue;
		switch (instance_probe(r->address)) {
		case LIVENESS_LISTENS:
			/* It must stay a copy while the original restarts. */
			(void)lineage_append(l, db, in, LINEAGE_COPIED, 0,
					     r->address);
			return l->rows[0].address;
		case LIVENESS_UNKNOWN:
			unknown = r->address;
			break;
		case LIVENESS_GONE:
			break;
		}
	}
	return unknown;
}

/* Whether the server is a promoted replica, or runs on the files of `holder`. */
static bool continues_holder(const struct lineage *l, struct db *db,
			     uint64_t holder)
{
	const uint64_t storage = instance_storage(db);

	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++)
		if (r->instance == holder && storage && r->storage == storage)
			return true;
	return instance_was_replica(db);
}

bool lineage_is_unverified(const struct lineage *l)
{
	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++)
		if (r->event != LINEAGE_REACHED && r->event != LINEAGE_COPIED)
			return r->event == LINEAGE_APPEARED;
	return false;
}

const char *lineage_enter(struct lineage *l, struct db *db,
			  const struct instance *in, uint64_t previous)
{
	const uint64_t holder = lineage_find(l, 0)->instance;
	bool followed = !previous || previous == in->id, reached = false;

	/* It was admitted, and then the coordinator found the original alive. */
	if (l->rows[0].event == LINEAGE_COPIED && l->rows[0].instance == holder)
		return l->rows[0].address;
	if (holder != in->id) {
		enum lineage_event event =
			weigh_evidence(l, in, holder, previous);

		if (event == LINEAGE_COPIED) {
			const char *original = probe_holder(l, db, in, holder);

			if (original)
				return original;
			event = continues_holder(l, db, holder)
					? LINEAGE_PRESUMED
					: LINEAGE_APPEARED;
		}
		(void)lineage_append(l, db, in, event, holder, NULL);
	}
	/* Another agent may have admitted it, with less evidence. */
	for (const struct lineage_row *r = l->rows;
	     r < l->rows + l->n && r->instance == in->id; r++) {
		followed |= r->event == LINEAGE_FOLLOWED &&
			    r->predecessor == previous;
		reached |= r->event != LINEAGE_COPIED &&
			   strcmp(r->address, in->address) == 0;
	}
	if (!followed && lineage_find(l, previous))
		(void)lineage_append(l, db, in, LINEAGE_FOLLOWED, previous,
				     NULL);
	else if (!reached && l->rows[0].event != LINEAGE_COPIED)
		(void)lineage_append(l, db, in, LINEAGE_REACHED, 0, NULL);
	return NULL;
}

/* The suffix is the same for all databases of the server, because MySQL sessions
 * derive the ids of other databases from their own. */
void lineage_new_id(const struct lineage *l, const struct instance *in,
		    char out[INSTANCE_TEXT_MAX])
{
	bool taken = l->n == 0 || in->dialect == DIALECT_POSTGRES;

	for (const struct lineage_row *r = l->rows; r < l->rows + l->n; r++)
		taken |= strcmp(r->resource, in->native) == 0 ||
			 (r->event != LINEAGE_COPIED &&
			  strcmp(r->native, in->native) == 0);
	if (taken)
		(void)snprintf(out, INSTANCE_TEXT_MAX, "%.*s-%012" PRIx64 "/%s",
			       (int)in->server_len - 1, in->native,
			       in->run >> 15, in->native + in->server_len);
	else
		set_text(out, bytes_of(in->native));
}
