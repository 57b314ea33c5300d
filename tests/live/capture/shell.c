/*
 * Runs statements through libtreaty, for the tests in Python.
 *
 * usage: capture_shell COORDINATOR DSN
 *
 * Each line of the input is "XID SQL". Each line of the output is the SQLSTATE, or 00000, then a
 * tab and the command tag or the message, then a tab before each row, whose values "|" separates.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <treaty/pq.h>

static void print_result(PGresult *r)
{
	const char *state = PQresultErrorField(r, PG_DIAG_SQLSTATE);

	printf("%s\t%s", state ? state : "00000",
	       state ? PQresultErrorField(r, PG_DIAG_MESSAGE_PRIMARY)
		     : PQcmdStatus(r));
	for (int row = 0; row < PQntuples(r); row++)
		for (int column = 0; column < PQnfields(r); column++)
			printf("%c%s", column ? '|' : '\t',
			       PQgetvalue(r, row, column));
	printf("\n");
	(void)fflush(stdout);
}

static int run_lines(struct treaty *t, PGconn *conn)
{
	struct treaty_tx *tx = NULL;
	char line[4096];
	int rc = TREATY_OK;

	while (rc == TREATY_OK && fgets(line, sizeof line, stdin)) {
		const size_t xid_len = strcspn(line, " ");
		PGresult *r;

		line[xid_len] = '\0';
		if (!tx || strcmp(treaty_xid(tx), line) != 0) {
			(void)treaty_release(tx);
			tx = NULL;
			rc = treaty_join(t, line, &tx);
		}
		if (rc != TREATY_OK)
			break;
		r = treaty_PQexec(conn, line + xid_len + 1);
		print_result(r);
		PQclear(r);
	}
	(void)treaty_release(tx);
	return rc;
}

int main(int argc, char **argv)
{
	struct treaty_options options;
	struct treaty *t = NULL;
	struct treaty_at *at;
	PGconn *conn;
	int rc;

	if (argc != 3)
		return EXIT_FAILURE;
	treaty_options_init(&options, sizeof options);
	options.address = argv[1];
	options.application = "shop";
	conn = PQconnectdb(argv[2]);
	rc = treaty_open(&t, &options);
	if (rc == TREATY_OK)
		rc = treaty_at_wrap_pg(t, conn, NULL, &at);
	if (rc == TREATY_OK)
		rc = run_lines(t, conn);
	if (rc != TREATY_OK)
		(void)fprintf(stderr, "%s\n", treaty_last_error());
	treaty_PQfinish(conn);
	return treaty_close(t) == TREATY_OK && rc == TREATY_OK ? EXIT_SUCCESS
							       : EXIT_FAILURE;
}
