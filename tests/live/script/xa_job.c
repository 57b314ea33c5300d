/*
 * A C program with XA branches, for xa_agent.py.
 *
 * usage: xa_job COORDINATOR DSN join XID | add COUNT
 *
 * `join` prepares a branch that adds 1 to the balance, prints "prepared", and waits for the end of
 * its input. `add` commits that many transactions. Each reads the balance without a lock, and saves
 * the next number.
 */
#include <libpq-fe.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <treaty/xa.h>

static int run_branch(struct treaty_xa *xa, const char *sql)
{
	int rc = treaty_xa_start(xa);

	if (rc == TREATY_OK)
		rc = treaty_xa_run(xa, sql);
	return rc == TREATY_OK ? treaty_xa_end(xa) : rc;
}

static int prepare_and_wait(struct treaty *t, struct treaty_xa *xa,
			    const char *xid)
{
	struct treaty_tx *tx = NULL;
	int rc = treaty_join(t, xid, &tx);

	if (rc == TREATY_OK)
		rc = run_branch(xa, "UPDATE account SET balance = balance + 1");
	if (rc == TREATY_OK) {
		(void)puts("prepared");
		(void)fflush(stdout);
		(void)getchar();
	}
	(void)treaty_release(tx);
	return rc;
}

/* A machine can stall for longer than a commit waits. The status then says so. */
static int add_one(struct treaty *t, struct treaty_xa *xa)
{
	PGresult *read =
		PQexec(treaty_xa_pg(xa), "SELECT balance + 1 FROM account");
	struct treaty_tx *tx = NULL;
	char sql[80];
	int rc = treaty_begin(t, "add", 60000, &tx);

	(void)snprintf(sql, sizeof sql, "UPDATE account SET balance = %s",
		       PQgetvalue(read, 0, 0));
	PQclear(read);
	if (rc == TREATY_OK)
		rc = run_branch(xa, sql);
	if (rc == TREATY_OK)
		rc = treaty_commit(tx);
	if (rc == TREATY_OK)
		(void)puts(treaty_status_name(treaty_tx_status(tx)));
	(void)treaty_release(tx);
	return rc;
}

int main(int argc, char **argv)
{
	struct treaty_options options;
	struct treaty_xa *xa = NULL;
	struct treaty *t = NULL;
	int rc;

	if (argc != 5)
		return EXIT_FAILURE;
	treaty_options_init(&options, sizeof options);
	options.address = argv[1];
	options.application = "job";
	rc = treaty_open(&t, &options);
	if (rc == TREATY_OK)
		rc = treaty_xa_connect(t, argv[2], NULL, &xa);
	if (rc == TREATY_OK && strcmp(argv[3], "join") == 0)
		rc = prepare_and_wait(t, xa, argv[4]);
	else
		for (long n = strtol(argv[4], NULL, 10);
		     n > 0 && rc == TREATY_OK; n--)
			rc = add_one(t, xa);
	if (rc != TREATY_OK)
		(void)fprintf(stderr, "%s\n", treaty_last_error());
	treaty_xa_close(xa);
	return treaty_close(t) == TREATY_OK && rc == TREATY_OK ? EXIT_SUCCESS
							       : EXIT_FAILURE;
}
