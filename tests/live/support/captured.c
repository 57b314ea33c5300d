#include "tests/live/support/captured.h"

#include "base/base.h"
#include "undo/undo_log.h"

#include <fcntl.h>
#include <libpq-fe.h>
#include <limits.h>
#include <regex.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum captured captured_of_option(const char *argument)
{
	if (strcmp(argument, "--capture") == 0)
		return CAPTURED_BY_SUPERUSER;
	return strcmp(argument, "--capture=managed") == 0 ? CAPTURED_MANAGED
							  : CAPTURED_NOT;
}

const char *captured_option(enum captured how)
{
	return how == CAPTURED_MANAGED        ? "--capture=managed "
	       : how == CAPTURED_BY_SUPERUSER ? "--capture "
					      : "";
}

/* Disconnects afterwards, because the install waits for other sessions to notice it. */
static bool run_on_new_connection(const char *dsn, const char *sql)
{
	PGconn *conn = PQconnectdb(dsn);
	PGresult *r = PQexec(conn, sql);
	const bool ok = PQresultStatus(r) == PGRES_COMMAND_OK;

	if (!ok)
		(void)fprintf(stderr, "%s: %s", sql, PQerrorMessage(conn));
	PQclear(r);
	PQfinish(conn);
	return ok;
}

static bool run_cli(const char *noun, const char *verb, const char *dsn,
		    const char *option)
{
	const char *args[] = { CLI_BINARY, noun, verb, dsn, option, NULL };
	posix_spawn_file_actions_t quiet;
	int status = -1;
	pid_t pid;

	REQUIRE(posix_spawn_file_actions_init(&quiet) == 0);
	REQUIRE(posix_spawn_file_actions_addopen(
			&quiet, STDOUT_FILENO, "/dev/null", O_WRONLY, 0) == 0);
	if (posix_spawn(&pid, args[0], &quiet, NULL,
			(char *const *)(void *)args, environ) == 0)
		REQUIRE(waitpid(pid, &status, 0) == pid);
	(void)posix_spawn_file_actions_destroy(&quiet);
	if (status != 0)
		(void)fprintf(stderr, "%s %s %s fails: status %#x\n", args[0],
			      noun, verb, (unsigned)status);
	return status == 0;
}

/* As in a database that has used the parser, so that tests can see that it stays out. */
static bool create_undo_table(const char *dsn)
{
	const struct undo_log log = { .dialect = DIALECT_POSTGRES,
				      .name = BYTES("undo_log") };
	struct buf sql;
	bool created;

	buf_init(&sql, &mem_heap);
	undo_log_put(&sql, &log, UNDO_LOG_CREATE);
	created = run_on_new_connection(dsn, buf_text(&sql));
	buf_fini(&sql);
	return created;
}

/* The library's copy lies beside the data folder, and so is removed with the server. */
static bool install_native(const char *admin_dsn)
{
	PGconn *conn = PQconnectdb(admin_dsn);
	PGresult *r = PQexec(conn, "SHOW data_directory");
	char command[2 * PATH_MAX], option[PATH_MAX] = "--native-library=";
	char *path = option + strlen(option);
	FILE *printed;
	bool copied;

	REQUIRE(PQntuples(r) == 1);
	(void)snprintf(command, sizeof command, "'%s' library '%s/..' '%s'",
		       TREATY_SERVERS, PQgetvalue(r, 0, 0), BUILD_FOLDER);
	PQclear(r);
	PQfinish(conn);
	printed = popen(command, "r");
	REQUIRE(printed);
	copied = fgets(path, (int)(option + sizeof option - path), printed);
	path[strcspn(path, "\n")] = '\0';
	return pclose(printed) == 0 && copied &&
	       run_cli("at", "install", admin_dsn, option);
}

static bool install_as(const char *admin_dsn)
{
	/* A rollback must bring every byte back. */
	return (!captured_is_native() || install_native(admin_dsn)) &&
	       run_cli("at", "install", admin_dsn, "--data-columns=*.version");
}

bool captured_install(const char *dsn, enum captured how)
{
	static const char demote[] =
		"ALTER ROLE managed NOSUPERUSER; DO $$ BEGIN ASSERT NOT ("
		"SELECT rolsuper FROM pg_proc p JOIN pg_roles r ON r.oid = proowner "
		"WHERE p.oid = 'treaty_at.undo'::regproc); END $$";
	char admin_dsn[300];

	if (how == CAPTURED_NOT)
		return true;
	if (!create_undo_table(dsn) || !run_cli("database", "init", dsn, NULL))
		return false;
	if (how != CAPTURED_MANAGED)
		return install_as(dsn);
	(void)snprintf(admin_dsn, sizeof admin_dsn, "postgresql://managed%s",
		       strchr(dsn, '@'));
	/* A managed service lets its admin create event triggers; PostgreSQL itself does not. */
	return run_on_new_connection(
		       dsn,
		       "CREATE ROLE managed LOGIN SUPERUSER IN ROLE treaty") &&
	       install_as(admin_dsn) && run_on_new_connection(dsn, demote);
}

#define STATEMENT "(^|;)[[:space:]]*"
#define WRITE_TO  STATEMENT "(UPDATE|DELETE FROM|INSERT INTO) "
#define CONTROL   "(BEGIN|COMMIT|ROLLBACK|SAVEPOINT)"

/* No generator or case has a foreign table. Capture neither refuses nor undoes lo_create()
 * and a superuser's DML on a catalog, as the manual says. */
static const struct {
	const char *reason, *pattern, *unless;
	bool library_only;
} refusals[] = {
	{ "DDL", STATEMENT "(CREATE|ALTER|DROP|GRANT|REVOKE|COMMENT) ",
	  .unless = " TEMP|pg_temp" },
	{ "DDL", .pattern = STATEMENT "SELECT [^;]* INTO ", .unless = " TEMP" },
	{ "TRUNCATE", .pattern = STATEMENT "TRUNCATE ", .unless = "pg_temp" },
	{ "a large object", .pattern = " lo_(from_bytea|put|unlink)\\(" },
	{ "the database's identity", .pattern = WRITE_TO "undo_log_identity" },
	{ "NOTIFY", .pattern = STATEMENT "NOTIFY | pg_notify\\(" },
	{ "PREPARE TRANSACTION", .pattern = STATEMENT "PREPARE TRANSACTION " },
	{ "AND CHAIN", .pattern = STATEMENT "(COMMIT|ROLLBACK) AND CHAIN" },
	{ "malformed transaction control",
	  .pattern = "^(COMMIT|ROLLBACK) now$" },
	/* The steps of a case, which are sent one by one, end their lines. */
	{ "transaction control inside a text", "; " CONTROL "[^;]*; ",
	  .library_only = true },
	{ "COPY with the client in autocommit", "^COPY .* STD(IN|OUT)",
	  .library_only = true },
};

static bool matches_pattern(const char *sql, const char *pattern)
{
	regex_t compiled;
	bool matches;

	REQUIRE(regcomp(&compiled, pattern, REG_EXTENDED | REG_NOSUB) == 0);
	matches = regexec(&compiled, sql, 0, NULL, 0) == 0;
	regfree(&compiled);
	return matches;
}

const char *captured_refusal(const char *sql, bool proxied)
{
	for (size_t i = 0; i < ARRAY_LEN(refusals); i++)
		if (!(proxied && refusals[i].library_only) &&
		    matches_pattern(sql, refusals[i].pattern) &&
		    !(refusals[i].unless &&
		      matches_pattern(sql, refusals[i].unless)))
			return refusals[i].reason;
	if (!captured_is_native() &&
	    matches_pattern(sql, STATEMENT "COPY [^;]* TO STDOUT"))
		return "COPY to the client while reads wait";
	return NULL;
}

bool captured_is_native(void)
{
	return bytes_equal(bytes_of(getenv("CAPTURE_NATIVE")), BYTES("yes"));
}
