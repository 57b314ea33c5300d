#ifndef RM_AGENT_AT_SESSION_ERROR_H
#define RM_AGENT_AT_SESSION_ERROR_H

/*
 * The error of a wrapped connection's last call. Each function sets the
 * thread's error (treaty_last_error()) too, and returns `code`.
 */

#include "rm-agent/agent.h"
#include "rm-agent/db/db.h"
#include "sqlparse/sql.h"

#include <treaty/at.h>

struct at_error {
	struct treaty_at_error shown;
	struct buf text;
	struct buf fields; /* of PostgreSQL's error; see pg_error_fields() */
	struct buf row;    /* see at_gate_error */
	char sqlstate[6];
	char holder[XID_LEN_MAX + 1];
	enum db_class class; /* of the database's error, if it was one */
	bool statement_only; /* a conflict that left the transaction open */
};

int at_fail(struct treaty_at *at, int code, const char *fmt, ...)
	PRINTF_LIKE(3, 4);

static inline int at_no_memory(struct treaty_at *at)
{
	(void)at_fail(at, E_NOMEM, "out of memory");
	return E_NOMEM;
}

/* From the database's error. The server's message stays as it is, and only
 * treaty_last_error() says `what` was being done. */
int at_fail_db(struct treaty_at *at, int code, const char *what);
/* The same, unless `code` is OK. */
int at_db_code(struct treaty_at *at, int code, const char *what);
/* As at_fail_db(), for `error`, which ended a wait for the lock of a conflict. */
int at_fail_waiting(struct treaty_at *at, const struct db_error *error,
		    const struct agent_conflict *c);
/* What it reports if the conflict is NULL. */
#define AT_WAITING_FOR_CHECK                                                   \
	"waiting for another connection's check of the catalog"
/* The catalog has no such table: with the server's own error if it has one. */
int at_fail_no_table(struct treaty_at *at, struct bytes schema,
		     struct bytes name);
/* The same for a column that an INSERT names. */
int at_fail_no_column(struct treaty_at *at, struct bytes schema,
		      struct bytes table, struct bytes name);
/* E_UNSUPPORTED, with the parser's reason for refusing it. */
int at_fail_statement(struct treaty_at *at, const struct sql_script *script,
		      const struct sql_statement *st);
/* E_UNSUPPORTED: MySQL would look for its tables in the database where it was prepared. */
int at_fail_elsewhere(struct treaty_at *at, struct bytes database);
/* From a conflict. */
int at_fail_conflict(struct treaty_at *at, int code,
		     const struct agent_conflict *c);
/* The same where only the statement goes. */
int at_fail_conflict_only(struct treaty_at *at, int code,
			  const struct agent_conflict *c);
/* The same with the server's error for NOWAIT. */
int at_fail_nowait(struct treaty_at *at, int code,
		   const struct agent_conflict *c);
/* A code of the agent, whose text treaty_last_error() holds already. */
int at_fail_agent(struct treaty_at *at, int code);
void at_error_clear(struct treaty_at *at);

#endif
