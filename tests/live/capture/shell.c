/*
 * Runs statements through libtreaty, for the tests in Python.
 *
 * usage: capture_shell COORDINATOR DSN
 *
 * Each line of the input is "XID SQL". In place of an xid, "none" runs the text on a bare thread,
 * "outside" in treaty_outside(), and "exec" there by treaty_at_exec(). "barrier" calls a barrier
 * for the "BRANCH [XID OP]" that follows. "XID XA SQL" runs the text as an XA branch,
 * and "XID OUTSIDE SQL" in a treaty_outside() within that transaction.
 * "none RETRY CODE SQL" runs the text in a treaty_retry() of two attempts, whose function returns
 * CODE after an error. Its row has the result and the number of attempts.
 * In place of the SQL, "\prepare NAME SQL" prepares a statement, and "\execute NAME VALUE…" runs it.
 * The name "-" is the unnamed statement's.
 *
 * Each line of the output is the SQLSTATE, or 00000, then a
 * tab and the command tag or the message, then a tab before each row, whose values "|" separates.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <treaty/barrier.h>
#include <treaty/pq.h>
#include <treaty/xa.h>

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

static void print_code(int rc)
{
	printf("%s\t%s\n", rc == TREATY_OK ? "00000" : "XX000",
	       rc == TREATY_OK ? "" : treaty_last_error());
	(void)fflush(stdout);
}

static int run_xa(struct treaty *t, const char *dsn, const char *sql)
{
	const struct treaty_xa_options options = { .weak_durability = true };
	struct treaty_xa *xa = NULL;
	int rc = treaty_xa_connect(t, dsn, &options, &xa);

	if (rc == TREATY_OK)
		rc = treaty_xa_start(xa);
	if (rc == TREATY_OK)
		rc = treaty_xa_run(xa, sql);
	if (rc == TREATY_OK)
		rc = treaty_xa_end(xa);
	treaty_xa_close(xa);
	return rc;
}

/* `words` are the verb, the name, and the text or the values. */
static PGresult *run_prepared(PGconn *conn, const char *words)
{
	char verb[16] = "", name[64] = "", first[64], second[64];
	const char *const values[] = { first, second };
	int end = 0;
	const int n = sscanf(words, "%15s %63s%n %63s %63s", verb, name, &end,
			     first, second);

	if (strcmp(name, "-") == 0)
		name[0] = '\0';
	return strcmp(verb, "prepare") == 0
		       ? treaty_PQprepare(conn, name, words + end, 0, NULL)
		       : treaty_PQexecPrepared(conn, name, n - 2, values, NULL,
					       NULL, 0);
}

static void run_line(struct treaty_at *at, PGconn *conn, const char *context,
		     const char *text)
{
	char branch[24] = "", xid[128] = "a:1:1", op[16] = "try";
	const struct treaty_barrier barrier = {
		"tcc", xid, branch, op, 1, NULL
	};
	enum treaty_barrier_verdict verdict;
	PGresult *r;

	if (strcmp(context, "barrier") == 0) {
		(void)sscanf(text, "%23s %127s %15s", branch, xid, op);
		print_code(treaty_barrier_call_pg(conn, &barrier, &verdict));
	} else if (strcmp(context, "exec") == 0) {
		print_code(treaty_at_exec(at, text, NULL, 0, NULL));
	} else {
		r = text[0] == '\\' ? run_prepared(conn, text + 1)
				    : treaty_PQexec(conn, text);
		print_result(r);
		PQclear(r);
	}
}

static int run_outside(struct treaty *t, struct treaty_at *at, PGconn *conn,
		       const char *text)
{
	struct treaty_tx *mark;
	const int rc = treaty_outside(t, &mark);

	if (rc != TREATY_OK)
		return rc;
	run_line(at, conn, "outside", text);
	return treaty_release(mark);
}

struct attempts {
	PGconn *conn;
	const char *sql;
	int code, n;
};

static int attempt(struct treaty_tx *tx, void *ctx)
{
	struct attempts *a = ctx;
	PGresult *r = treaty_PQexec(a->conn, a->sql);
	const bool failed = PQresultStatus(r) == PGRES_FATAL_ERROR;

	(void)tx;
	PQclear(r);
	a->n++;
	return failed ? a->code : TREATY_OK;
}

static void run_retry(struct treaty *t, PGconn *conn, const char *text)
{
	const struct treaty_begin_options options = { .size = sizeof options,
						      .name = "retry" };
	char *sql;
	struct attempts a = { conn, NULL, (int)strtol(text, &sql, 10), 0 };
	int rc;

	a.sql = sql;
	rc = treaty_retry(t, &options, 2, attempt, &a);
	printf("00000\t\t%s|%d\n",
	       rc == TREATY_E_CONFLICT ? "conflict"
	       : rc == a.code          ? "its code"
				       : "other",
	       a.n);
	(void)fflush(stdout);
}

static int run_lines(struct treaty *t, const char *dsn, struct treaty_at *at,
		     PGconn *conn)
{
	struct treaty_tx *tx = NULL;
	char line[4096], context[sizeof line] = "";
	int rc = TREATY_OK;

	while (rc == TREATY_OK && fgets(line, sizeof line, stdin)) {
		const size_t xid_len = strcspn(line, " ");

		line[strcspn(line, "\n")] = '\0';
		line[xid_len] = '\0';
		if (strcmp(context, line) != 0) {
			memcpy(context, line, xid_len + 1);
			(void)treaty_release(tx);
			tx = NULL;
			if (strchr(line, ':'))
				rc = treaty_join(t, line, &tx);
			else if (strcmp(line, "outside") == 0 ||
				 strcmp(line, "exec") == 0)
				rc = treaty_outside(t, &tx);
		}
		if (rc == TREATY_OK &&
		    strncmp(line + xid_len + 1, "XA ", 3) == 0)
			print_code(run_xa(t, dsn, line + xid_len + 4));
		else if (rc == TREATY_OK &&
			 strncmp(line + xid_len + 1, "OUTSIDE ", 8) == 0)
			rc = run_outside(t, at, conn, line + xid_len + 9);
		else if (rc == TREATY_OK &&
			 strncmp(line + xid_len + 1, "RETRY ", 6) == 0)
			run_retry(t, conn, line + xid_len + 7);
		else if (rc == TREATY_OK)
			run_line(at, conn, line, line + xid_len + 1);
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
		rc = run_lines(t, argv[2], at, conn);
	if (rc != TREATY_OK)
		(void)fprintf(stderr, "%s\n", treaty_last_error());
	treaty_PQfinish(conn);
	return treaty_close(t) == TREATY_OK && rc == TREATY_OK ? EXIT_SUCCESS
							       : EXIT_FAILURE;
}
