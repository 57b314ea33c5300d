#include "rm-agent/at/session/home.h"

#include "rm-agent/at/session/wrapped.h"

#include <sqlite3.h>

/* "": not known, as nobody has welcomed this program yet. */
static void name_coordinator(struct treaty_at *at, struct treaty_tx *tx,
			     char out[XID_LEN_MAX + 1])
{
	struct bytes name;
	uint64_t number;

	memset(out, 0, XID_LEN_MAX + 1);
	if (at->link.seata) {
		memcpy(out, HOME_SEATA, sizeof HOME_SEATA);
		return;
	}
	if (tx && xid_parse(bytes_of(at->link.xid(tx)), &name, &number) == OK)
		memcpy(out, name.data, name.len);
	else if (!at->link.coordinator(at->link.ctx, out))
		out[0] = '\0';
}

/* SQLite: with an open transaction or query this connection locks the file, and no
 * other could take the home over. The application's counters stay. */
static int claim_ownership(struct treaty_at *at, const char *coordinator,
			   struct buf *why)
{
	struct sqlite3 *lite = db_sqlite(at->db);
	bool theirs =
		lite && (db_state(at->db) == DB_IN_TX ||
			 sqlite3_txn_state(lite, "main") != SQLITE_TXN_NONE);
	const struct changes_mark mark = changes_mark(at);
	int rc = at_resource_home(at->resource, theirs ? at->db : NULL,
				  coordinator, why);

	if (theirs)
		changes_restore(at, mark);
	return rc;
}

int home_admit_server(struct treaty_at *at)
{
	struct buf why;
	int rc;

	buf_init(&why, at->mem);
	rc = identity_admit(at_resource_identity(at->resource), at->db, &why);
	if (rc == E_DENIED)
		(void)at_fail(at, rc, "%s", buf_text(&why));
	else if (rc != OK)
		(void)at_fail_db(at, rc, "asking which database it is");
	buf_fini(&why);
	return rc;
}

static int enter_home(struct treaty_at *at, struct treaty_tx *tx,
		      bool needs_undo)
{
	char coordinator[XID_LEN_MAX + 1];
	struct buf why;
	int rc = tx ? home_admit_server(at) : OK;

	if (rc != OK)
		return rc;
	/* A replica lags behind the locks: it may still show a row that a rollback has
	 * restored. */
	if (identity_is_standby(at_resource_identity(at->resource))) {
		if (tx && tx != at->outside && !needs_undo)
			return at_fail(
				at, E_UNSUPPORTED,
				"refused: a statement of %s must wait for undecided rows, which a read-only server cannot do; read on the primary",
				at->link.xid(tx));
		if (!needs_undo)
			return OK;
	}
	if (tx && at->server->local_create_time)
		at_resource_follow_restart(at->resource, at->db);
	name_coordinator(at, tx, coordinator);
	if (!coordinator[0])
		return OK;
	buf_init(&why, at->mem);
	rc = claim_ownership(at, coordinator, &why);
	if (rc == E_AGAIN && why.len == 0)
		rc = needs_undo
			     ? at_fail(at, E_CONFLICT,
				       "\"treaty at drain\" has paused the writes of global transactions in this database; roll back and try again")
			     : OK;
	else if (rc == E_DENIED)
		(void)at_fail(at, rc, "refused: %s", buf_text(&why));
	/* On PostgreSQL only phase two's session may be read-only, and `why` has that cure. */
	else if (rc != OK && db_dialect(at->db) == DIALECT_MYSQL &&
		 identity_is_standby(at_resource_identity(at->resource)))
		(void)at_fail(
			at, rc,
			"refused: this server is read-only; write on the primary");
	else if (rc != OK)
		(void)at_fail(at, rc,
			      "looking for the home of the database: %s",
			      buf_text(&why));
	buf_fini(&why);
	return rc;
}

int home_enter(struct treaty_at *at, struct treaty_tx *tx)
{
	return enter_home(at, tx, false);
}

int home_enter_to_write(struct treaty_at *at, struct treaty_tx *tx)
{
	return enter_home(at, tx, tx && tx != at->outside);
}

/* ---- in the midst of a statement ---- */

static int fail_retryable(struct treaty_at *at, const char *why)
{
	bool whole =
		local_is_open(at) || at->local.state == LOCAL_OWN_UNFINISHED;

	return at_fail(at, whole ? E_CONFLICT : E_AGAIN,
		       "%s; roll back and try the whole transaction again",
		       why);
}

static int fail_owner_changed(struct treaty_at *at)
{
	at_resource_forget_home(at->resource);
	return fail_retryable(
		at,
		at->dialect == DIALECT_MYSQL
			? "\"treaty at drain\" has paused the writes of global transactions, or another coordinator has taken over the home of the database"
			: "another coordinator has taken over the home of the "
			  "database, or this one did after the local "
			  "transaction took its snapshot");
}

static int build_owner_query(struct treaty_at *at, struct treaty_tx *tx,
			     enum undo_log_text which, struct arena *arena,
			     struct db_stmt *out)
{
	const char *sql = at_resource_sql(at->resource)->text[which];
	char coordinator[XID_LEN_MAX + 1];
	struct value *v;

	*out = (struct db_stmt){ .n_params = 0 };
	name_coordinator(at, tx, coordinator);
	if (!coordinator[0] || !at_resource_has_home(at->resource))
		return OK;
	v = arena_array(arena, 1, sizeof *v);
	if (v)
		*v = (struct value){
			VALUE_TEXT, arena_bytes(arena, bytes_of(coordinator))
		};
	if (!v || !v->data.data)
		return at_no_memory(at);
	*out = (struct db_stmt){
		.sql = bytes_of(sql), .params = v, .n_params = 1, .keep = true
	};
	return OK;
}

int home_look(struct treaty_at *at, struct treaty_tx *tx, struct arena *arena,
	      struct db_stmt *out)
{
	return build_owner_query(at, tx, UNDO_HOME_SEE, arena, out);
}

int home_seen(struct treaty_at *at, const struct db_result *r)
{
	return r->n_rows == 1 ? OK : fail_owner_changed(at);
}

int home_join(struct treaty_at *at, struct treaty_tx *tx, struct db_stmt *out)
{
	*out = (struct db_stmt){ .n_params = 0 };
	/* The application's transaction may last long, and lose the lock by going
	 * back to a savepoint. */
	if (!tx || local_is_open(at))
		return OK;
	return build_owner_query(at, tx, UNDO_HOME_JOIN, &at->local.arena, out);
}

void home_joined(struct treaty_at *at, const struct db_stmt *join)
{
	at->local.home = join->params[0].data;
}

/* NULL where the xid should be; see UNDO_LOG_INSERT_AT_HOME. */
static bool was_null(const struct treaty_at *at)
{
	static const int native[] = { [DIALECT_MYSQL] = 1048,
				      [DIALECT_SQLITE] =
					      SQLITE_CONSTRAINT_NOTNULL };
	const struct db_error *e = db_error(at->db);

	return native[at->dialect] ? e->native == native[at->dialect]
				   : strcmp(e->sqlstate, "23502") == 0;
}

int home_failed(struct treaty_at *at)
{
	if (!at_resource_has_home(at->resource))
		return OK;
	/* The agent's own user may have more rights. */
	if (db_error(at->db)->class == DB_PERMISSION) {
		const char *user = at->proxy && at->proxy->client
					   ? at->proxy->client->user
					   : db_client(at->db).user;

		/* Then no retry helps, and the other users keep their check. */
		if (at_resource_denies_undo(at->resource, user))
			return OK;
		at_resource_without_home(at->resource,
					 db_error(at->db)->message);
		return fail_retryable(
			at, "the home of the database cannot be looked up");
	}
	return was_null(at) ? fail_owner_changed(at) : OK;
}

int home_check(struct treaty_at *at, const struct db_stmt *look,
	       struct arena *arena)
{
	struct db_result r;
	int rc = db_exec(at->db, look, arena, &r), denied;

	if (rc == OK)
		return home_seen(at, &r);
	denied = home_failed(at);
	return denied == OK ? at_fail_db(at, rc, "looking for the home")
			    : denied;
}
