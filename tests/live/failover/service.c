/*
 * A service on libtreaty, for cases.py. It serves AT and XA for one DSN, and opens a
 * new connection for each line that it reads:
 *
 *   at XID SQL | xa XID SQL | barrier XID OPERATION | dsn - DSN
 *
 * The last replaces the DSN of those connections.
 *
 * usage: service COORDINATOR DSN
 */
#include "rm-agent/db/db.h"

#include <stdio.h>
#include <treaty/at.h>
#include <treaty/barrier.h>
#include <treaty/xa.h>

static int write_at(struct treaty *t, struct db *db, const char *sql)
{
	struct treaty_at *at = NULL;
	int rc = db_pg(db) ? treaty_at_wrap_pg(t, db_pg(db), NULL, &at)
		 : db_mysql(db)
			 ? treaty_at_wrap_mysql(t, db_mysql(db), NULL, &at)
			 : treaty_at_wrap_sqlite(t, db_sqlite(db), NULL, &at);

	if (rc == OK)
		rc = treaty_at_exec(at, sql, NULL, 0, NULL);
	(void)puts(rc == OK ? "ok" : treaty_last_error());
	treaty_at_unwrap(at);
	return OK;
}

static int write_xa(struct treaty *t, const char *dsn, const char *sql)
{
	struct treaty_xa *xa = NULL;
	int rc = treaty_xa_connect(t, dsn, NULL, &xa);

	if (rc == OK)
		rc = treaty_xa_start(xa);
	if (rc == OK)
		rc = treaty_xa_run(xa, sql);
	if (rc == OK)
		rc = treaty_xa_end(xa);
	(void)puts(rc == OK ? "ok" : treaty_last_error());
	treaty_xa_close(xa);
	return OK;
}

static int pass_barrier(struct db *db, const char *xid, const char *op)
{
	const struct treaty_barrier b = {
		.trans_type = "tcc", .gid = xid, .branch_id = "1", .op = op
	};
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	int rc = db_pg(db) ? treaty_barrier_create_pg(db_pg(db), NULL)
			   : treaty_barrier_create_mysql(db_mysql(db), NULL);

	if (rc == OK)
		rc = db_begin(db);
	if (rc == OK)
		rc = db_pg(db) ? treaty_barrier_call_pg(db_pg(db), &b, &verdict)
			       : treaty_barrier_call_mysql(db_mysql(db), &b,
							   &verdict);
	if (rc == OK)
		rc = db_commit(db);
	if (rc == OK)
		(void)puts(verdict == TREATY_BARRIER_RUN ? "run" : "skip");
	return rc;
}

int main(int argc, char **argv)
{
	char mode[16], xid[200], text[1000], dsn[1000];
	struct treaty_options o;
	struct treaty *t;

	if (argc != 3)
		return 2;
	treaty_options_init(&o, sizeof o);
	o.address = argv[1];
	o.application = "shop";
	if (treaty_open(&t, &o) != OK ||
	    treaty_at_serve(t, argv[2], NULL) != OK ||
	    (strncmp(argv[2], "sqlite:", 7) != 0 &&
	     treaty_xa_serve(t, argv[2], NULL) != OK)) {
		(void)puts(treaty_last_error());
		return 1;
	}
	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	(void)puts("ok");
	(void)snprintf(dsn, sizeof dsn, "%s", argv[2]);
	while (scanf("%15s %199s %999[^\n]", mode, xid, text) == 3) {
		struct treaty_tx *tx = NULL;
		struct db *db = NULL;
		int rc;

		if (strcmp(mode, "dsn") == 0) {
			memcpy(dsn, text, sizeof dsn);
			(void)puts("ok");
			continue;
		}
		rc = db_open(&db, &mem_heap, dsn, NULL);
		if (rc == OK)
			rc = treaty_join(t, xid, &tx);
		if (rc == OK)
			rc = strcmp(mode, "at") == 0 ? write_at(t, db, text)
			     : strcmp(mode, "xa") == 0
				     ? write_xa(t, dsn, text)
				     : pass_barrier(db, xid, text);
		if (rc != OK)
			(void)puts(err_name(rc));
		(void)treaty_release(tx);
		db_free(db);
	}
	return treaty_close(t) != OK;
}
