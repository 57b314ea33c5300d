#include "rm-agent/at/unprotected.h"

#include "base/bytes.h"
#include "base/myclient/myclient.h"
#include "base/os/library_call.h"
#include "rm-agent/at/text/glance.h"
#include "rm-agent/at/text/intent.h"
#include "rm-agent/at/wrap.h"
#include "rm-agent/unbound.h"
#include "rm-agent/xa/connections.h"

/* ---- a prefixed call on an unwrapped connection ---- */

#define REFUSED_WRITE "refused: a write on a connection that is not wrapped"

static thread_local const void *refused;

bool unprotected_is_checked(const void *native)
{
	refused = NULL;
	return native && unbound_any_transaction() &&
	       !xa_connection_has_branch(native);
}

const char *unprotected_refuse(const void *native, enum dialect dialect)
{
	static const char *const wrappers[] = {
		[DIALECT_POSTGRES] = "treaty_at_wrap_pg",
		[DIALECT_MYSQL] = "treaty_at_wrap_mysql",
		[DIALECT_SQLITE] = "treaty_at_wrap_sqlite",
	};
	struct treaty_tx *tx = unbound_any_transaction();

	(void)agent_fail(
		E_STATE,
		REFUSED_WRITE
		", in %s, which no rollback would undo; it has not run. Call %s() for each connection that you open, or use treaty_outside() for work that needs no undo",
		treaty_xid(tx), wrappers[dialect]);
	unbound_fail_bypass(tx, false);
	refused = native;
	return treaty_last_error();
}

const char *unprotected_check(const void *native, enum dialect dialect,
			      struct bytes sql)
{
	return unprotected_is_checked(native) &&
			       intent_of(dialect, sql, INTENT_WRITES)
		       ? unprotected_refuse(native, dialect)
		       : NULL;
}

const char *unprotected_error(const void *native)
{
	return native && native == refused && unbound_any_transaction() &&
			       bytes_starts(bytes_of(treaty_last_error()),
					    REFUSED_WRITE)
		       ? treaty_last_error()
		       : NULL;
}

/* ---- a native call on a wrapped MySQL connection ---- */

/* The library keeps no text of a prepared statement. One without columns counts as a write,
 * and .returning lists the writes that have columns. */
static uint8_t *find_returning(struct treaty_at *at, const void *stmt)
{
	for (size_t i = 0; i < at->returning.len; i += sizeof stmt)
		if (memcmp(at->returning.data + i, (const void *)&stmt,
			   sizeof stmt) == 0)
			return at->returning.data + i;
	return NULL;
}

static void note_prepare(struct treaty_at *at, const void *stmt,
			 struct bytes sql)
{
	uint8_t *known = find_returning(at, stmt);

	if (known) {
		at->returning.len -= sizeof stmt;
		memmove(known, at->returning.data + at->returning.len,
			sizeof stmt);
	}
	if (!library_is_inside() &&
	    intent_of(DIALECT_MYSQL, sql, INTENT_WRITES) &&
	    glance_contains(sql, "RETURNING"))
		buf_put(&at->returning,
			(struct bytes){ (const uint8_t *)&stmt, sizeof stmt });
}

#define NATIVE_REMEDY                                                          \
	"Prefix the call with treaty_, or use treaty_outside() for work that needs no undo"

static void report_sent_write(struct treaty_at *at, struct treaty_tx *tx)
{
	const bool is_open = local_sync(at) == OK && local_is_open(at);

	if (is_open && !local_is_failed(at))
		local_move(at, LOCAL_EV_FAIL);
	(void)agent_fail(
		E_STATE,
		"a native call has sent a write in %s to %s, which no global rollback undoes; %s. " NATIVE_REMEDY,
		treaty_xid(tx), treaty_at_resource(at),
		is_open ? "it has not stayed, unless a native call commits its local transaction"
			: "it ran in autocommit, so whatever it changed has stayed");
	unbound_fail_bypass(tx, true);
}

/* Whether the text would commit changes that have no undo record yet. */
static bool commits_changes(const struct treaty_at *at, struct bytes sql)
{
	static const char *const rollback[] = { "ROLLBACK", NULL };
	static const char *const settings[] = { "SET", NULL };

	if (!local_is_open(at) || !local_has_changes(&at->local))
		return false;
	sql = glance_skip(DIALECT_MYSQL, sql);
	if (glance_starts(sql, settings))
		return glance_mentions(sql, BYTES("autocommit"));
	return intent_of(DIALECT_MYSQL, sql, INTENT_ENDS) &&
	       !glance_starts(sql, rollback);
}

static const char *stop_native_commit(struct treaty_at *at,
				      struct treaty_tx *tx)
{
	if (MYCLIENT_CAN_REFUSE) {
		(void)agent_fail(
			E_STATE,
			"refused: a native call would commit writes of %s without their undo record; it has not run. Prefix the call with treaty_, as in treaty_mysql_commit()",
			treaty_xid(tx));
		unbound_fail_bypass(tx, false);
		return treaty_last_error();
	}
	local_reset(at);
	(void)agent_fail(
		E_STATE,
		"a native call has committed writes of %s to %s without their undo record, so whatever they changed has stayed. Prefix the call with treaty_, as in treaty_mysql_commit()",
		treaty_xid(tx), treaty_at_resource(at));
	unbound_fail_bypass(tx, true);
	return NULL;
}

static const char *admit_native(const struct myclient_command *c)
{
	struct treaty_at *at;
	struct treaty_tx *tx;
	bool writes;

	if (c->kind != MYCLIENT_PREPARE &&
	    (library_is_inside() || !unbound_any_transaction()))
		return NULL;
	at = at_find(c->conn);
	if (at && c->kind == MYCLIENT_PREPARE)
		note_prepare(at, c->stmt, c->sql);
	if (!at || c->kind == MYCLIENT_PREPARE)
		return NULL;
	tx = at->link.current(at->link.ctx);
	if (tx && c->kind == MYCLIENT_QUERY && commits_changes(at, c->sql))
		return stop_native_commit(at, tx);
	writes = c->kind == MYCLIENT_QUERY
			 ? intent_of(DIALECT_MYSQL, c->sql, INTENT_WRITES)
			 : mysql_stmt_field_count(c->stmt) == 0 ||
				   find_returning(at, c->stmt);
	if (!tx || !writes || xa_connection_has_branch(c->conn))
		return NULL;
	if (!MYCLIENT_CAN_REFUSE) {
		report_sent_write(at, tx);
		return NULL;
	}
	(void)agent_fail(
		E_STATE,
		"refused: a write by a native call, in %s, which no rollback would undo; it has not run. " NATIVE_REMEDY,
		treaty_xid(tx));
	unbound_fail_bypass(tx, false);
	return treaty_last_error();
}

int unprotected_watch(struct treaty_at *at)
{
	if (myclient_watch(db_mysql(at->db), admit_native))
		return OK;
	return agent_fail(
		E_UNSUPPORTED,
		"this connection cannot be protected: libmysqlclient does not show its native calls to Treaty. Call treaty_open() before you connect, and load no other trace plugin");
}
