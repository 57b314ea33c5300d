/* The ways in which a transfer is made; see load.h. */

#include "tests/bench/transfer/load.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <treaty/tcc.h>

#define DEBIT  "UPDATE account SET balance = balance - 1 WHERE id = "
#define CREDIT "UPDATE account SET balance = balance + 1 WHERE id = "

#define SQL_MAX    512
#define UNDO_BATCH 100 /* undo rows that are deleted at once, by hand */

/* ---- statements ---- */

/* Treaty's calls go straight to the driver on a connection that is not wrapped,
 * but plain SQL must not pay even for that. */
static bool wrapped;

static bool my_succeeded(unsigned error, const char *message)
{
	/* A deadlock, a lock timeout, and Treaty's conflict. */
	if (error && error != 1213 && error != 1205 && error != 29999)
		load_fail("MariaDB", message);
	return !error;
}

static bool my_text(struct load_client *c, const char *sql)
{
	if (wrapped)
		return treaty_mysql_query(c->my, sql) == 0 ||
		       my_succeeded(treaty_mysql_errno(c->my),
				    treaty_mysql_error(c->my));
	return mysql_query(c->my, sql) == 0 ||
	       my_succeeded(mysql_errno(c->my), mysql_error(c->my));
}

static bool pg_succeeded(PGresult *r)
{
	const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);
	bool ok = PQresultStatus(r) == PGRES_COMMAND_OK ||
		  PQresultStatus(r) == PGRES_TUPLES_OK;

	if (!ok && (!state || (strncmp(state, "40", 2) != 0 &&
			       strcmp(state, "55P03") != 0)))
		load_fail("PostgreSQL", PQresultErrorMessage(r));
	PQclear(r);
	return ok;
}

static bool pg_text(struct load_client *c, const char *sql)
{
	return pg_succeeded((wrapped ? treaty_PQexec : PQexec)(c->pg, sql));
}

static bool payer_text(struct load_client *c, const char *sql)
{
	return c->payer ? pg_succeeded((wrapped ? treaty_PQexec
						: PQexec)(c->payer, sql))
			: my_text(c, sql);
}

static void prepare_updates(struct load_client *c)
{
	MYSQL_BIND id = { .buffer_type = MYSQL_TYPE_LONG,
			  .buffer = &c->debited };

	if (!load.prepared)
		return;
	c->debit = mysql_stmt_init(c->my);
	if (!c->debit ||
	    treaty_mysql_stmt_prepare(c->debit, DEBIT "?", sizeof DEBIT) ||
	    treaty_mysql_stmt_bind_param(c->debit, &id))
		load_fail("preparing", treaty_mysql_error(c->my));
	(void)pg_succeeded(
		treaty_PQprepare(c->pg, "credit", CREDIT "$1", 0, NULL));
}

static bool debit(struct load_client *c, int32_t id)
{
	char sql[SQL_MAX];

	c->debited = id;
	if (load.prepared)
		return (wrapped ? treaty_mysql_stmt_execute(c->debit)
				: mysql_stmt_execute(c->debit)) == 0 ||
		       my_succeeded(treaty_mysql_stmt_errno(c->debit),
				    treaty_mysql_stmt_error(c->debit));
	(void)snprintf(sql, sizeof sql, DEBIT "%d", id);
	return payer_text(c, sql);
}

static bool credit(struct load_client *c, int32_t id)
{
	char sql[SQL_MAX];
	const char *number = sql + strlen(CREDIT);

	(void)snprintf(sql, sizeof sql, CREDIT "%d", id);
	if (load.prepared)
		return pg_succeeded(
			(wrapped ? treaty_PQexecPrepared : PQexecPrepared)(
				c->pg, "credit", 1, &number, NULL, NULL, 0));
	return pg_text(c, sql);
}

static bool locally(struct load_client *c,
		    bool (*text)(struct load_client *c, const char *sql),
		    bool (*update)(struct load_client *c, int32_t id),
		    int32_t id)
{
	if (!load.explicit_tx)
		return update(c, id);
	if (text(c, "BEGIN") && update(c, id) && text(c, "COMMIT"))
		return true;
	(void)text(c, "ROLLBACK");
	return false;
}

/* ---- plain SQL, and AT ---- */

static bool transfer_by_sql(struct load_client *c, int32_t from, int32_t to)
{
	return locally(c, payer_text, debit, from) &&
	       locally(c, pg_text, credit, to);
}

static void at_start(void)
{
	wrapped = true;
}

static void at_open(struct load_client *c)
{
	struct treaty_at *at;

	if ((c->payer ? treaty_at_wrap_pg(load_agent, c->payer, NULL, &at)
		      : treaty_at_wrap_mysql(load_agent, c->my, NULL, &at)) ||
	    treaty_at_wrap_pg(load_agent, c->pg, NULL, &at))
		load_fail("wrapping", treaty_last_error());
	prepare_updates(c);
}

/* Every tenth transaction is rolled back after both writes, and then repeated. */
static bool transfer_with_declines(struct load_client *c, int32_t from,
				   int32_t to)
{
	return transfer_by_sql(c, from, to) && ++c->attempts % 10 != 0;
}

/* As the client packages do it. */
static bool transfer_by_proxy(struct load_client *c, int32_t from, int32_t to)
{
	char join[SQL_MAX];

	(void)snprintf(join, sizeof join, "SET treaty_xid_once = '%s'",
		       treaty_xid(c->tx));
	return my_text(c, join) && locally(c, my_text, debit, from) &&
	       pg_text(c, join) && locally(c, pg_text, credit, to);
}

/* ---- by hand: the least SQL that AT needs, without a coordinator ---- */

static bool my_several(struct load_client *c, const char *sql)
{
	if (!my_text(c, sql))
		return false;
	do
		mysql_free_result(mysql_store_result(c->my));
	while (mysql_next_result(c->my) == 0);
	return my_succeeded(mysql_errno(c->my), mysql_error(c->my));
}

static bool branch_by_hand(struct load_client *c,
			   bool (*text)(struct load_client *c, const char *sql),
			   const char *update, int32_t id)
{
	char sql[SQL_MAX];

	(void)snprintf(sql, sizeof sql,
		       "BEGIN; SELECT * FROM account WHERE id = %d FOR UPDATE; "
		       "%s%d; SELECT * FROM account WHERE id = %d",
		       id, update, id, id);
	if (!text(c, sql))
		return false;
	(void)snprintf(sql, sizeof sql,
		       "INSERT INTO undo_by_hand VALUES (%u, %" PRIu64
		       ", '%0200d'); COMMIT",
		       c->number, c->undo_rows, id);
	return text(c, sql);
}

static bool transfer_by_hand(struct load_client *c, int32_t from, int32_t to)
{
	char sql[SQL_MAX];

	if (!branch_by_hand(c, my_several, DEBIT, from) ||
	    !branch_by_hand(c, pg_text, CREDIT, to))
		return false;
	if (++c->undo_rows % UNDO_BATCH != 0)
		return true;
	(void)snprintf(sql, sizeof sql,
		       "DELETE FROM undo_by_hand WHERE client = %u AND "
		       "n BETWEEN %" PRIu64 " AND %" PRIu64,
		       c->number, c->undo_rows - UNDO_BATCH, c->undo_rows - 2);
	return my_text(c, sql) && pg_text(c, sql);
}

static void hand_open(struct load_client *c)
{
	if (mysql_set_server_option(c->my, MYSQL_OPTION_MULTI_STATEMENTS_ON))
		load_fail("MariaDB", mysql_error(c->my));
}

/* ---- PostgreSQL's two-phase commit, with a decision row and no recovery ---- */

static bool transfer_by_2pc(struct load_client *c, int32_t from, int32_t to)
{
	char sql[5][SQL_MAX];

	(void)snprintf(sql[0], SQL_MAX,
		       "BEGIN; " DEBIT "%d; PREPARE TRANSACTION 'debit %u'",
		       from, c->number);
	(void)snprintf(sql[1], SQL_MAX,
		       "BEGIN; " CREDIT "%d; PREPARE TRANSACTION 'credit %u'",
		       to, c->number);
	(void)snprintf(sql[2], SQL_MAX,
		       "INSERT INTO decision VALUES (%u, %" PRIu64 ")",
		       c->number, ++c->attempts);
	(void)snprintf(sql[3], SQL_MAX, "COMMIT PREPARED 'debit %u'",
		       c->number);
	(void)snprintf(sql[4], SQL_MAX, "COMMIT PREPARED 'credit %u'",
		       c->number);
	return payer_text(c, sql[0]) && pg_text(c, sql[1]) &&
	       payer_text(c, sql[2]) && payer_text(c, sql[3]) &&
	       pg_text(c, sql[4]);
}

/* ---- XA ---- */

static void xa_open(struct load_client *c)
{
	prepare_updates(c);
	if (treaty_xa_wrap_mysql(load_agent, c->my, NULL, &c->my_xa) ||
	    treaty_xa_wrap_pg(load_agent, c->pg, NULL, &c->pg_xa))
		load_fail("wrapping", treaty_last_error());
}

static bool transfer_by_xa(struct load_client *c, int32_t from, int32_t to)
{
	if (treaty_xa_start(c->my_xa) || !debit(c, from) ||
	    treaty_xa_end(c->my_xa) || treaty_xa_start(c->pg_xa) ||
	    !credit(c, to) || treaty_xa_end(c->pg_xa))
		load_fail("XA", treaty_last_error());
	return true;
}

static void xa_close(struct load_client *c)
{
	if (treaty_xa_wait(c->my_xa, 10000))
		load_fail("XA", treaty_last_error());
	if (c->debit)
		(void)mysql_stmt_close(c->debit);
	treaty_xa_close(c->my_xa);
	treaty_xa_close(c->pg_xa);
}

/* ---- TCC ---- */

struct tcc_side {
	const char *action;
	bool mariadb;
	const char *try_set, *confirm_set;
};

static struct tcc_side tcc_sides[] = {
	{ "debit", true, "balance = balance - 1, frozen = frozen + 1",
	  "frozen = frozen - 1" },
	{ "credit", false, "frozen = frozen + 1",
	  "balance = balance + 1, frozen = frozen - 1" },
};

/* One local transaction: the barrier, then the UPDATE. */
static void tcc_step(struct load_client *c, const struct tcc_side *side,
		     struct treaty_tcc *op, const char *set)
{
	bool (*text)(struct load_client *, const char *) =
		side->mariadb ? my_text : pg_text;
	enum treaty_barrier_verdict verdict;
	char sql[SQL_MAX];

	(void)snprintf(sql, sizeof sql, "UPDATE account SET %s WHERE id = %s",
		       set, treaty_tcc_context(op));
	if (!text(c, "BEGIN") ||
	    (side->mariadb ? treaty_tcc_barrier_mysql(op, c->my, 1, &verdict)
			   : treaty_tcc_barrier_pg(op, c->pg, 1, &verdict)) ||
	    (verdict == TREATY_BARRIER_RUN && !text(c, sql)) ||
	    !text(c, "COMMIT"))
		load_fail("TCC", treaty_last_error());
}

static int tcc_try(void *ctx, struct treaty_tcc *op, void *client)
{
	const struct tcc_side *side = ctx;

	tcc_step(client, side, op, side->try_set);
	return TREATY_OK;
}

static enum treaty_tcc_outcome tcc_confirm(void *ctx, struct treaty_tcc *op)
{
	static thread_local struct load_client worker;
	const struct tcc_side *side = ctx;

	if (!worker.my)
		load_connect(&worker);
	tcc_step(&worker, side, op, side->confirm_set);
	return TREATY_TCC_DONE;
}

static enum treaty_tcc_outcome tcc_cancel(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	load_fail("a transfer was cancelled", treaty_tcc_xid(op));
}

static void tcc_start(void)
{
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = tcc_try,
						  .on_confirm = tcc_confirm,
						  .on_cancel = tcc_cancel };

	for (int i = 0; i < 2; i++)
		if (treaty_tcc_register(load_agent, tcc_sides[i].action,
					&action, &tcc_sides[i]))
			load_fail("TCC", treaty_last_error());
}

static void tcc_open(struct load_client *c)
{
	/* Each client but the first would be told that the table exists. */
	PQclear(PQexec(c->pg, "SET client_min_messages = warning"));
	if (treaty_barrier_create_mysql(c->my, NULL) ||
	    treaty_barrier_create_pg(c->pg, NULL))
		load_fail("TCC", treaty_last_error());
}

static bool transfer_by_tcc(struct load_client *c, int32_t from, int32_t to)
{
	for (int i = 0; i < 2; i++) {
		char id[16];

		(void)snprintf(id, sizeof id, "%d", i == 0 ? from : to);
		if (treaty_tcc_try(load_agent, tcc_sides[i].action, id, c))
			load_fail("TCC", treaty_last_error());
	}
	return true;
}

/* ---- the coordinator alone: plain SQL beside two branches that do nothing ---- */

static int empty_try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)op;
	(void)arg;
	return TREATY_OK;
}

static enum treaty_tcc_outcome empty_end(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	(void)op;
	return TREATY_TCC_DONE;
}

static void coordinator_start(void)
{
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = empty_try,
						  .on_confirm = empty_end,
						  .on_cancel = empty_end };

	if (treaty_tcc_register(load_agent, "empty", &action, NULL))
		load_fail("TCC", treaty_last_error());
}

static bool transfer_beside_branches(struct load_client *c, int32_t from,
				     int32_t to)
{
	if (treaty_tcc_try(load_agent, "empty", "0", NULL) ||
	    !locally(c, payer_text, debit, from) ||
	    treaty_tcc_try(load_agent, "empty", "0", NULL) ||
	    !locally(c, pg_text, credit, to))
		load_fail("the coordinator alone", treaty_last_error());
	return true;
}

const struct transfer_way *transfer_way_find(const char *name)
{
	static const struct transfer_way ways[] = {
		{ "plain", false, NULL, prepare_updates, NULL,
		  transfer_by_sql },
		{ "coordinator", true, coordinator_start, prepare_updates, NULL,
		  transfer_beside_branches },
		{ "hand", false, NULL, hand_open, NULL, transfer_by_hand },
		{ "at", true, at_start, at_open, NULL, transfer_by_sql },
		{ "declines", true, at_start, at_open, NULL,
		  transfer_with_declines },
		{ "2pc", false, NULL, prepare_updates, NULL, transfer_by_2pc },
		{ "proxy", true, NULL, prepare_updates, NULL,
		  transfer_by_proxy },
		{ "xa", true, NULL, xa_open, xa_close, transfer_by_xa },
		{ "tcc", true, tcc_start, tcc_open, NULL, transfer_by_tcc },
	};

	for (size_t i = 0; i < sizeof ways / sizeof *ways; i++)
		if (strcmp(ways[i].name, name) == 0)
			return &ways[i];
	return NULL;
}
