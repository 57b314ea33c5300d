/* The C client of tests/bench/booking.py, on libtreaty. Its statements stay prepared. */

#include <treaty/mysql.h>

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { CLIENTS = 8, GUESTS = 1000, STATEMENTS_MAX = 32, PARAMS_MAX = 7 };

static struct {
	int side;
	char names[PARAMS_MAX + 1];
	char sql[512];
} statements[STATEMENTS_MAX];

struct client {
	pthread_t thread;
	MYSQL *dbs[2];
	MYSQL_STMT *prepared[STATEMENTS_MAX];
};

static size_t n_statements;
static struct treaty *agent;
static long long end_us;
static atomic_llong numbers, committed;

static void require(bool holds, const char *what)
{
	if (holds)
		return;
	(void)fprintf(stderr, "booking_load: %s: %s\n", what,
		      treaty_last_error());
	_Exit(1);
}

static long long now_us(void)
{
	struct timespec t;

	(void)clock_gettime(CLOCK_REALTIME, &t);
	return t.tv_sec * 1000000LL + t.tv_nsec / 1000;
}

static void execute(MYSQL_STMT *stmt, const char *names, long long guest,
		    char *code)
{
	MYSQL_BIND binds[PARAMS_MAX] = { 0 };
	char email[40];

	(void)snprintf(email, sizeof email, "g%lld@example.com", guest);
	for (size_t i = 0; names[i]; i++) {
		char *text = names[i] == 'e' ? email : code;

		binds[i] = (MYSQL_BIND){ .buffer_type = MYSQL_TYPE_STRING,
					 .buffer = text,
					 .buffer_length = strlen(text) };
		if (names[i] == 'g')
			binds[i] = (MYSQL_BIND){ .buffer_type =
							 MYSQL_TYPE_LONGLONG,
						 .buffer = &guest };
	}
	if (treaty_mysql_stmt_bind_param(stmt, binds) ||
	    treaty_mysql_stmt_execute(stmt) ||
	    treaty_mysql_stmt_store_result(stmt))
		require(false, treaty_mysql_stmt_error(stmt));
	(void)mysql_stmt_free_result(stmt);
}

static void *book_until_end(void *arg)
{
	struct client *c = arg;

	while (now_us() < end_us) {
		const long long number = ++numbers;
		const long long guest = number * 37 % GUESTS;
		const bool declined = number % 10 == 0;
		struct treaty_tx *tx;
		char code[40];

		(void)snprintf(code, sizeof code, "%036lld",
			       now_us() * GUESTS + guest);
		require(!treaty_begin(agent, "booking", 60000, &tx), "begin");
		for (int side = 0; side < (declined ? 1 : 2); side++) {
			require(!treaty_mysql_query(c->dbs[side], "BEGIN"),
				"BEGIN");
			for (size_t i = 0; i < n_statements; i++)
				if (statements[i].side == side)
					execute(c->prepared[i],
						statements[i].names, guest,
						code);
			require(!treaty_mysql_commit(c->dbs[side]), "COMMIT");
		}
		require(!(declined ? treaty_rollback(tx, "declined")
				   : treaty_commit(tx)),
			"the decision");
		treaty_release(tx);
		committed += !declined;
	}
	return NULL;
}

/* `databases` has a port and a name for each side. */
static void connect_client(struct client *c, char **databases)
{
	for (size_t side = 0; side < 2; side++) {
		const unsigned long port =
			strtoul(databases[2 * side], NULL, 10);
		MYSQL *db = c->dbs[side] = mysql_init(NULL);
		struct treaty_at *at;

		require(db && mysql_real_connect(db, "127.0.0.1", "treaty",
						 "treaty",
						 databases[2 * side + 1],
						 (unsigned)port, NULL, 0),
			"connecting");
		require(!treaty_at_wrap_mysql(agent, db, NULL, &at),
			"wrapping");
	}
	for (size_t i = 0; i < n_statements; i++) {
		const char *sql = statements[i].sql;

		c->prepared[i] = mysql_stmt_init(c->dbs[statements[i].side]);
		require(c->prepared[i] &&
				!treaty_mysql_stmt_prepare(c->prepared[i], sql,
							   strlen(sql)),
			sql);
	}
}

int main(int argc, char **argv)
{
	static struct client clients[CLIENTS];
	FILE *file = argc == 6 ? fopen(argv[1], "r") : NULL;
	struct treaty_options options;
	char line[512];

	require(file, "usage: see booking.py");
	while (n_statements < STATEMENTS_MAX && fgets(line, sizeof line, file))
		if (sscanf(line, "%*[01] %7s %511[^\n]",
			   statements[n_statements].names,
			   statements[n_statements].sql) == 2)
			statements[n_statements++].side = line[0] - '0';
	(void)fclose(file);
	treaty_options_init(&options, sizeof options);
	options.address = getenv("TREATY_COORDINATOR");
	options.application = "booking";
	require(!treaty_open(&agent, &options), "opening");
	for (size_t i = 0; i < CLIENTS; i++)
		connect_client(&clients[i], argv + 2);
	while (fgets(line, sizeof line, stdin)) {
		end_us = now_us() + (long long)(strtod(line, NULL) * 1e6);
		committed = 0;
		for (size_t i = 0; i < CLIENTS; i++)
			require(!pthread_create(&clients[i].thread, NULL,
						book_until_end, &clients[i]),
				"starting");
		for (size_t i = 0; i < CLIENTS; i++)
			(void)pthread_join(clients[i].thread, NULL);
		printf("%lld\n", (long long)committed);
		(void)fflush(stdout);
	}
	return treaty_close(agent) != TREATY_OK;
}
