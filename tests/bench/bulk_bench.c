#include "tests/live/support/write_forms.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * Measures the CPU time of every form of write, in the server and in the agent, beside plain
 * SQL. The coordinator is in the process and holds no locks. SQLite's time is the agent's.
 *
 *   [FORMS=REGEX] bench_bulk [postgresql|mariadb|mysql|sqlite]
 */

static const struct {
	int rows, runs; /* the cheapest run counts */
} sizes[] = { { 1, 3 }, { 100, 2 }, { 1000, 2 }, { 9000, 1 } };

static const char *chosen_servers;
static clockid_t server_clocks[16];
static size_t n_server_clocks;

static double cpu_ms(clockid_t clock)
{
	struct timespec t;

	assert_int_equal(clock_gettime(clock, &t), 0);
	return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static struct write_meter read_clocks(struct write_rig *rig)
{
	struct write_meter m = { .agent = cpu_ms(CLOCK_PROCESS_CPUTIME_ID) };

	(void)rig;
	for (size_t i = 0; i < n_server_clocks; i++)
		m.server += cpu_ms(server_clocks[i]);
	return m;
}

static void find_server_clocks(struct at_world *w)
{
	char line[32], *text, *pids;
	long pid;

	n_server_clocks = 0;
	if (w->dialect == DIALECT_SQLITE)
		return;
	pids = text = world_look(
		w,
		w->dialect == DIALECT_MYSQL
			? "SELECT @@pid_file"
			: "SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'");
	if (w->dialect == DIALECT_MYSQL) {
		FILE *file;

		text[strcspn(text, "\n")] = '\0';
		file = fopen(text, "r");
		REQUIRE(file);
		pids = fgets(line, sizeof line, file);
		REQUIRE(pids);
		(void)fclose(file);
	}
	while ((pid = strtol(pids, &pids, 10)) > 0) {
		REQUIRE(n_server_clocks < ARRAY_LEN(server_clocks));
		if (clock_getcpuclockid((pid_t)pid,
					&server_clocks[n_server_clocks]) == 0)
			n_server_clocks++;
	}
	free(text);
}

static double total(struct write_meter m)
{
	return m.server + m.agent;
}

static void keep_cheaper(struct write_meter *best, struct write_meter m)
{
	if (total(*best) == 0 || total(m) < total(*best))
		*best = m;
}

static void measure_form(struct write_rig *rig, const struct write_form *form)
{
	struct write_costs best = { 0 }, previous = { 0 };

	printf("| %s |", form->name);
	for (size_t i = 0; i < ARRAY_LEN(sizes); i++) {
		previous = best;
		best = (struct write_costs){ 0 };
		for (int run = 0; run < sizes[i].runs; run++) {
			struct write_costs c;

			find_server_clocks(&rig->w);
			c = write_form_run(rig, form, sizes[i].rows);
			keep_cheaper(&best.plain, c.plain);
			keep_cheaper(&best.treaty, c.treaty);
			keep_cheaper(&best.rollback, c.rollback);
		}
		printf(" %.1f / %.1f + %.1f |", total(best.plain),
		       best.treaty.server, best.treaty.agent);
	}
	printf(" %.1f | %.1f | %.0f + %.0f | %.1f |\n",
	       total(best.treaty) / total(best.plain),
	       total(best.treaty) / total(previous.treaty) / 0.9,
	       best.rollback.server, best.rollback.agent,
	       total(best.rollback) / total(previous.rollback) / 0.9);
	(void)fflush(stdout);
}

static void measure_server(const char *name, int which, const char *dsn)
{
	struct write_rig rig = { .table_rows = 20000, .read = read_clocks };

	if (!strstr(chosen_servers, name))
		return;
	assert_int_equal(servers_start_in(&servers, servers_memory(), which),
			 0);
	write_rig_open(&rig, dsn ? dsn : world_dsn(2));
	printf("\n| %s | 1 row | 100 | 1,000 | 9,000 | × plain | Growth | Rollback | Growth |\n"
	       "|---|---|---|---|---|---|---|---|---|\n",
	       name);
	for (const struct write_form *f = write_forms; f->name; f++)
		if (write_form_applies(&rig, f))
			measure_form(&rig, f);
	world_close(&rig.w);
	servers_stop(&servers);
}

static void measure_all(void **state)
{
	(void)state;
	puts("CPU ms: plain SQL / server + agent with Treaty. The last four columns are for 9,000 rows.\n"
	     "Growth is the cost of ten times the rows, from 1,000 to 9,000; 10 is linear.");
	measure_server("postgresql", SERVERS_POSTGRESQL, servers.postgresql);
	measure_server("mariadb", SERVERS_MARIADB, servers.mariadb);
	measure_server("mysql", SERVERS_MYSQL, servers.mysql);
	measure_server("sqlite", 0, NULL);
}

int main(int argc, char **argv)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(measure_all) };
	int failed, status, c;
	FILE *output;
	pid_t child;

	if (argc > 1) {
		chosen_servers = argv[1];
		return cmocka_run_group_tests(tests, NULL, NULL);
	}
	/* MySQL takes as long as the others together, so it runs beside them. */
	output = tmpfile();
	child = fork();
	REQUIRE(output && child >= 0);
	if (child == 0)
		(void)dup2(fileno(output), STDOUT_FILENO);
	chosen_servers = child == 0 ? "mysql" : "postgresql mariadb sqlite";
	failed = cmocka_run_group_tests(tests, NULL, NULL);
	if (child > 0) {
		failed |= waitpid(child, &status, 0) < 0 || status != 0;
		(void)fseek(output, 0, SEEK_SET);
		while ((c = getc(output)) != EOF)
			putchar(c);
	}
	(void)fclose(output);
	return failed;
}
