/*
 * Random tables, statements and global transactions, with Treaty and without.
 *
 *   random_test [--capture[=managed]] [--proxy]
 *               postgresql|postgresql18|mariadb|mysql|sqlite
 *               [statements|schemas|sessions|control|strict|batches|found-rows]
 *
 * Runs the cases of all generators (case.h, session/script.h) unless one is named. With
 * --proxy, Treaty's side is plain libpq or Connector/C in front of treaty-proxy and treatyd.
 * With --capture, its database is under capture (PostgreSQL only; see captured.h).
 *
 * SEED=n      other cases (1 + OFFSET)
 * COUNT=n     how many cases of each generator
 * FIRST=n     begin with this one, to see a failure again (0)
 * WITHOUT=a,b leave these traits (see trait.c) out of the schema and session cases
 * MIGRATE=1   give every session case DDL, not one in seven
 * FAILURES=n  stop after so many (5)
 * SHOW=1      print each case before it runs
 * REDUCE=0    report failures without reducing them
 */

#include "tests/fakes/sample.h"
#include "tests/live/support/captured.h"
#include "tests/live/support/live.h"
#include "tests/live/support/native.h"
#include "tests/random/reduce.h"
#include "tests/random/session/lockstep.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* A case takes a fraction of a second; its reduction, on a busy machine, minutes. */
#define CASE_LIMIT_S      120
#define REDUCTION_LIMIT_S 1200

static const struct database {
	const char *name;
	enum server server;
	int start;
} databases[] = {
	{ "postgresql", SERVER_POSTGRES, SERVERS_POSTGRESQL },
	{ "postgresql18", SERVER_POSTGRES_18, SERVERS_POSTGRESQL_18 },
	{ "mariadb", SERVER_MARIADB, SERVERS_MARIADB },
	{ "mysql", SERVER_MYSQL, SERVERS_MYSQL },
	{ "sqlite", SERVER_SQLITE, 0 },
};

static const struct generator {
	const char *name;
	/* NULL: its cases are scripts. */
	void (*draw)(struct random_case *c, struct arena *arena,
		     const struct case_source *source, uint64_t number);
	uint64_t count; /* by default */
	unsigned long client_flags;
	unsigned servers; /* 0: all */
	enum script_kind script;
} generators[] = {
	{ "statements", statement_case_draw, .count = 160 },
	{ "schemas", schema_case_draw, .count = 160 },
	{ "sessions", .count = 60, .script = SCRIPT_SESSION },
	{ "control", .count = 60, .script = SCRIPT_CONTROL },
	{ "strict", .count = 60, .script = SCRIPT_STRICT },
	{ "batches", batch_case_draw, .count = 40,
	  .servers = SERVER_MARIADB | SERVER_MYSQL | SERVER_SQLITE },
	{ "found-rows", batch_case_draw, .count = 40,
	  .servers = SERVER_MARIADB | SERVER_MYSQL,
	  .client_flags = CLIENT_FOUND_ROWS },
};

struct run {
	const struct database *database;
	const struct generator *generator;
	struct case_source source;
	const char *without;
	struct play play;
};

/* The command that repeats the current case. */
static char command[1000];

static uint64_t number_of(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text && *text ? strtoull(text, NULL, 0) : otherwise;
}

static void report_hang(int number)
{
	static const char hangs[] = " fails:\nIt hangs.\n";

	(void)number;
	if (write(STDOUT_FILENO, command, strlen(command)) < 0 ||
	    write(STDOUT_FILENO, hangs, sizeof hangs - 1) < 0)
		_exit(2);
	_exit(1);
}

static void print_reduced(struct play *p, struct random_case *c,
			  struct arena *arena, enum play_result result)
{
	struct buf text, why;

	buf_init(&text, &mem_heap);
	buf_init(&why, &mem_heap);
	(void)alarm(REDUCTION_LIMIT_S);
	p->reducing = true;
	reduce_case(p, c, arena, result);
	put_case(&text, c);
	play_fini(p);
	if (play_case(p, c, &why) == PLAY_SAME)
		buf_put_text(&why, "It fails only after those before it.\n");
	p->reducing = false;
	printf("Reduced:\n\n%s\n%s\n", buf_text(&text), buf_text(&why));
	play_fini(p);
	buf_fini(&text);
	buf_fini(&why);
}

static void start_case(const struct run *r, uint64_t number)
{
	(void)snprintf(
		command, sizeof command,
		"%s%s%s%s%sSEED=%llu FIRST=%llu COUNT=1 random_test %s%s%s %s",
		captured_is_native() ? "CAPTURE_NATIVE=yes " : "",
		r->source.migrates ? "MIGRATE=1 " : "",
		*r->without ? "WITHOUT=" : "", r->without,
		*r->without ? " " : "", (unsigned long long)r->source.seed,
		(unsigned long long)number, captured_option(r->play.captured),
		r->play.proxied ? "--proxy " : "", r->database->name,
		r->generator->name);
	(void)alarm(CASE_LIMIT_S);
}

static bool run_script(struct run *r, uint64_t number)
{
	const enum dialect dialect = server_dialect(r->source.server);
	enum play_result result;
	struct script script;
	struct arena arena;
	struct buf text;

	start_case(r, number);
	arena_init(&arena, &mem_heap, 0);
	buf_init(&text, &mem_heap);
	script_draw(&script, r->generator->script, &arena, &r->source, number,
		    r->play.proxied);
	if (number_of("SHOW", 0)) {
		script_print(&text, &script, dialect);
		printf("%s:\n%s\n", command, buf_text(&text));
	}
	result = lockstep_play(&r->play, dialect, &script, &text);
	if (result != PLAY_SAME)
		printf("%s fails:\n%s\n", command, buf_text(&text));
	if (result != PLAY_SAME && number_of("REDUCE", 1)) {
		(void)alarm(REDUCTION_LIMIT_S);
		r->play.reducing = true;
		lockstep_reduce(&r->play, dialect, &script, result);
		if (lockstep_play(&r->play, dialect, &script, &text) ==
		    PLAY_SAME)
			buf_put_text(&text,
				     "It fails only after those before it.\n");
		r->play.reducing = false;
		script_print(&text, &script, dialect);
		printf("Reduced:\n\n%s\n", buf_text(&text));
	}
	(void)alarm(0);
	buf_fini(&text);
	arena_fini(&arena);
	return result == PLAY_SAME;
}

static bool run_case(struct run *r, uint64_t number)
{
	enum play_result result;
	struct random_case c;
	struct arena arena;
	struct buf why;

	start_case(r, number);
	arena_init(&arena, &mem_heap, 0);
	buf_init(&why, &mem_heap);
	r->generator->draw(&c, &arena, &r->source, number);
	if (r->play.proxied)
		proxy_side_fit_case(&c);
	if (number_of("SHOW", 0)) {
		put_case(&why, &c);
		printf("%s:\n%s\n", command, buf_text(&why));
	}
	result = play_case(&r->play, &c, &why);
	if (result != PLAY_SAME)
		printf("%s fails:\n%s\n", command, buf_text(&why));
	if (result != PLAY_SAME && result != PLAY_TABLES_FAIL &&
	    number_of("REDUCE", 1))
		print_reduced(&r->play, &c, &arena, result);
	(void)alarm(0);
	buf_fini(&why);
	arena_fini(&arena);
	return result == PLAY_SAME;
}

static bool leaves_undo_records(struct play *p)
{
	struct buf left;
	bool leaves;

	buf_init(&left, &mem_heap);
	if (p->open)
		sides_await_no_undo_records(&p->sides, &left);
	leaves = left.len > 0;
	if (leaves)
		printf("The cleanup of committed transactions fails:\n%s",
		       buf_text(&left));
	buf_fini(&left);
	return leaves;
}

static bool run_generator(struct run *r)
{
	const struct tally_row *all = &r->play.tally.all;
	uint64_t first = number_of("FIRST", 0), played = 0, failed = 0;
	uint64_t count = number_of("COUNT", r->generator->count);
	time_t began = time(NULL);

	native_my_flags = r->generator->client_flags;
	r->play.tally = (struct tally){ 0 };
	while (played < count && failed < number_of("FAILURES", 5)) {
		failed += !(r->generator->draw ? run_case : run_script)(
			r, first + played++);
		if (played % 1000 == 0 || played == count)
			printf("%s: %llu cases played in %lld s, %llu failed\n",
			       r->generator->name, (unsigned long long)played,
			       (long long)(time(NULL) - began),
			       (unsigned long long)failed);
	}
	failed += leaves_undo_records(&r->play);
	play_fini(&r->play);
	tally_print(&r->play.tally);
	if (count > 50 && all->done < all->refused + all->conflicts) {
		printf("Treaty refuses or blocks most of what is generated\n");
		failed++;
	}
	return failed == 0;
}

static bool applies(const struct run *r, const struct generator *g)
{
	if (g->script == SCRIPT_STRICT)
		return r->play.proxied;
	return !g->servers || g->servers & (unsigned)r->database->server;
}

int main(int argc, char **argv)
{
	static struct run r;
	const struct generator *only = NULL;
	bool passed = true;

	(void)setvbuf(stdout, NULL, _IOLBF, 0);
	for (; argc > 1; argc--, argv++) {
		if (strcmp(argv[1], "--proxy") == 0)
			r.play.proxied = true;
		else if (captured_of_option(argv[1]))
			r.play.captured = captured_of_option(argv[1]);
		else
			break;
	}
	for (size_t i = 0; argc >= 2 && i < ARRAY_LEN(databases); i++)
		if (strcmp(argv[1], databases[i].name) == 0)
			r.database = &databases[i];
	for (size_t i = 0; argc == 3 && i < ARRAY_LEN(generators); i++)
		if (strcmp(argv[2], generators[i].name) == 0)
			only = &generators[i];
	r.without = getenv("WITHOUT");
	if (!r.without)
		r.without = "";
	if (!r.database || (argc > 2 && !only) ||
	    (r.play.proxied && r.database->server == SERVER_SQLITE) ||
	    (r.play.captured &&
	     server_dialect(r.database->server) != DIALECT_POSTGRES) ||
	    (only && !applies(&r, only)) ||
	    !traits_parse(r.without, &r.source.without)) {
		(void)fprintf(
			stderr,
			"usage: [WITHOUT=trait,…] random_test [--capture[=managed]] [--proxy] "
			"postgresql|postgresql18|mariadb|mysql|sqlite "
			"[statements|schemas|sessions|control|strict|batches|found-rows]\n");
		return 2;
	}
	r.source.server = r.database->server;
	r.source.migrates = number_of("MIGRATE", 0) != 0;
	r.source.captured = r.play.captured;
	r.source.seed = live_seed(1 + sample_offset());
	if (servers_start_in(&servers, servers_memory(), r.database->start) !=
	    0)
		return 1;
	(void)signal(SIGALRM, report_hang);
	for (size_t i = 0; i < ARRAY_LEN(generators); i++) {
		r.generator = &generators[i];
		if (only ? only == r.generator : applies(&r, r.generator))
			passed &= run_generator(&r);
	}
	servers_stop(&servers);
	return !passed;
}
