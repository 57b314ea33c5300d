/* A service with libtreaty beside those on Seata's client (clients.py): it does
 * what it reads, as Service.java.
 *
 * usage: agent ADDRESS DSN RESOURCE
 */
#include <libpq-fe.h>
#include <mysql.h>
#include <stdio.h>
#include <string.h>
#include <treaty/at.h>
#include <treaty/tcc.h>
#include <treaty/xa.h>

struct agent {
	struct treaty *t;
	struct treaty_at *at;
	struct treaty_xa *xa;
	struct treaty_tx *tx;
	PGconn *notes; /* of phase two of mode TCC */
};

/* As Service.java does it: a row that says what was done. */
static enum treaty_tcc_outcome note(struct agent *a, struct treaty_tcc *op)
{
	char sql[400];
	PGresult *r;
	bool done;

	(void)snprintf(sql, sizeof sql,
		       "INSERT INTO points VALUES ('%s', '%s')",
		       treaty_tcc_xid(op), treaty_tcc_op(op));
	r = PQexec(a->notes, sql);
	done = PQresultStatus(r) == PGRES_COMMAND_OK;
	PQclear(r);
	return done ? TREATY_TCC_DONE : TREATY_TCC_RETRY;
}

static enum treaty_tcc_outcome phase_two(void *ctx, struct treaty_tcc *op)
{
	return note(ctx, op);
}

static int try(void *ctx, struct treaty_tcc *op, void *arg)
{
	(void)ctx;
	(void)arg;
	return treaty_tcc_set_context(op, "{\"tried\":true}");
}

static int offer_points(struct agent *a, const char *dsn)
{
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_try = try,
						  .on_confirm = phase_two,
						  .on_cancel = phase_two };

	a->notes = PQconnectdb(dsn);
	return treaty_tcc_register(a->t, "c_points", &action, a);
}

/* One branch around one statement. */
static int run_xa(struct agent *a, const char *sql)
{
	int rc = treaty_xa_start(a->xa);

	if (rc == TREATY_OK)
		rc = treaty_xa_run(a->xa, sql);
	return rc == TREATY_OK ? treaty_xa_end(a->xa) : rc;
}

static int wrap_mysql(struct agent *a, const char *dsn,
		      const struct treaty_at_options *at)
{
	char user[100], password[100], host[100], name[100];
	MYSQL *c = mysql_init(NULL);
	unsigned port;

	if (sscanf(dsn, "mysql://%99[^:]:%99[^@]@%99[^:]:%u/%99s", user,
		   password, host, &port, name) != 5 ||
	    !mysql_real_connect(c, host, user, password, name, port, NULL, 0))
		return TREATY_E_IO;
	return treaty_at_wrap_mysql(a->t, c, at, &a->at);
}

static int wrap_pg(struct agent *a, const char *dsn,
		   const struct treaty_at_options *at)
{
	PGconn *c = PQconnectdb(dsn);

	if (PQstatus(c) != CONNECTION_OK || offer_points(a, dsn) != TREATY_OK ||
	    treaty_xa_connect(a->t, dsn, NULL, &a->xa) != TREATY_OK)
		return TREATY_E_IO;
	return treaty_at_wrap_pg(a->t, c, at, &a->at);
}

static int open_all(struct agent *a, const char *address, const char *dsn,
		    const char *resource)
{
	const struct treaty_at_options at = { .resource = resource,
					      .lock_wait_ms = 1,
					      .retries = 1 };
	struct treaty_options o;

	treaty_options_init(&o, sizeof o);
	o.no_wait_reads = strncmp(address, "seata://", 8) == 0;
	o.address = address;
	o.application = "stock";
	if (treaty_open(&a->t, &o) != TREATY_OK)
		return TREATY_E_IO;
	return strncmp(dsn, "mysql:", 6) == 0 ? wrap_mysql(a, dsn, &at)
					      : wrap_pg(a, dsn, &at);
}

/* What is begun or joined here is over. */
static int end(struct agent *a, int rc)
{
	(void)treaty_release(a->tx);
	a->tx = NULL;
	return rc;
}

static int obey(struct agent *a, const char *command, const char *text)
{
	if (strcmp(command, "begin") == 0)
		return treaty_begin(a->t, "test", 60000, &a->tx);
	if (strcmp(command, "join") == 0)
		return treaty_join(a->t, text, &a->tx);
	if (strcmp(command, "at") == 0)
		return treaty_at_exec(a->at, text, NULL, 0, NULL);
	if (strcmp(command, "xa") == 0)
		return run_xa(a, text);
	if (strcmp(command, "try") == 0)
		return treaty_tcc_try(a->t, "c_points", NULL, NULL);
	if (strcmp(command, "commit") == 0)
		return end(a, treaty_commit(a->tx));
	if (strcmp(command, "rollback") == 0)
		return end(a, treaty_rollback(a->tx, NULL));
	if (strcmp(command, "leave") == 0)
		return end(a, TREATY_OK);
	return TREATY_E_INVALID;
}

int main(int argc, char **argv)
{
	struct agent a = { 0 };
	char line[1000];

	if (argc != 4 || open_all(&a, argv[1], argv[2], argv[3]) != TREATY_OK)
		return fprintf(stderr, "%s\n", treaty_last_error()), 1;
	(void)puts("> ready");
	(void)fflush(stdout);
	while (fgets(line, sizeof line, stdin)) {
		char *text = line + strcspn(line, " \n");

		if (*text)
			*text++ = '\0';
		text[strcspn(text, "\n")] = '\0';
		if (obey(&a, line, text) == TREATY_OK)
			(void)printf("> ok %s\n", a.tx ? treaty_xid(a.tx) : "");
		else
			(void)printf("> error %s\n", treaty_last_error());
		(void)fflush(stdout);
	}
	return 0;
}
