#include "tests/conformance/play.h"
#include "tests/fakes/sample.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/*
 *   conformance_test DATABASE [part of a case's name]…
 *       Play the cases on postgresql, postgresql18, mariadb, mysql or sqlite.
 *       Exit 1 if one is not as expected. The word --own selects the cases that
 *       say something of their own about postgresql18 or mysql.
 *   conformance_test --proxy=text|prepared|sample DATABASE [part of a name]…
 *       The same through treaty-proxy, with libpq's or Connector/C's own calls.
 *       The sample is every fifth case, as text and prepared in turn, and those
 *       with several statements in one text.
 *   conformance_test --capture[=managed] [--proxy=…] postgresql|postgresql18 […]
 *       The same under capture; see play.h and captured.h. The word --refused
 *       selects the cases that the parser refuses.
 *   conformance_test --write-docs FILE     write the page of statements
 *   conformance_test --check-docs FILE     exit 1 if the page is not that
 *   conformance_test --count               how many there are
 */

enum shape { BY_LIBRARY, PROXY_TEXT, PROXY_PREPARED, PROXY_SAMPLE };

#define SAMPLE_EVERY 5

static enum shape shape_of(const char *flag)
{
	if (strcmp(flag, "--proxy=text") == 0)
		return PROXY_TEXT;
	if (strcmp(flag, "--proxy=prepared") == 0)
		return PROXY_PREPARED;
	return strcmp(flag, "--proxy=sample") == 0 ? PROXY_SAMPLE : BY_LIBRARY;
}

static uint64_t now_ms(void)
{
	struct timespec t;

	(void)clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * 1000 + (uint64_t)t.tv_nsec / 1000000;
}

/* ---- docs ---- */

static int write_docs(const struct cases *c, const char *path)
{
	struct buf page;
	FILE *f = fopen(path, "w");
	bool ok;

	if (!f) {
		perror(path);
		return 1;
	}
	buf_init(&page, &mem_heap);
	cases_document(c, &page);
	ok = buf_error(&page) == OK &&
	     fwrite(page.data, 1, page.len, f) == page.len;
	ok = fclose(f) == 0 && ok;
	buf_fini(&page);
	return ok ? 0 : 1;
}

static int check_docs(const struct cases *c, const char *path)
{
	struct buf page, there;
	uint8_t block[8192];
	size_t n;
	FILE *f = fopen(path, "r");
	bool same;

	if (!f) {
		perror(path);
		return 1;
	}
	buf_init(&page, &mem_heap);
	buf_init(&there, &mem_heap);
	cases_document(c, &page);
	while ((n = fread(block, 1, sizeof block, f)) > 0)
		buf_put(&there, (struct bytes){ block, n });
	(void)fclose(f);
	same = bytes_equal(buf_bytes(&page), buf_bytes(&there));
	if (!same)
		fprintf(stderr,
			"%s is not what the cases say; run "
			"conformance_test --write-docs\n",
			path);
	buf_fini(&page);
	buf_fini(&there);
	return same ? 0 : 1;
}

static int count(const struct cases *c)
{
	unsigned sum = 0;

	for (enum database d = ON_POSTGRESQL; d < DATABASES; d++) {
		unsigned n = 0;

		for (size_t i = 0; i < c->n; i++)
			n += (c->list[i].on >> d) & 1;
		printf("%s %u\n", database_name(d), n);
		sum += n;
	}
	printf("cases %zu, on all databases %u\n", c->n, sum);
	return c->n >= 300 ? 0 : 1;
}

/* ---- playing ---- */

struct score {
	unsigned played, wrong;
	unsigned refused_as[EXPECT_FAILED +
			    1]; /* by the verdict under capture */
	const char *group;
	unsigned group_played, group_wrong;
};

static void print_group(struct score *s)
{
	if (s->group)
		printf("  %-60s %3u%s\n", s->group, s->group_played,
		       s->group_wrong ? "  WRONG" : "");
	(void)fflush(stdout);
	s->group_played = s->group_wrong = 0;
}

static void play_one(struct ground *g, const struct conf_case *written,
		     struct score *s)
{
	struct conf_case here = case_on(written, g->database), *c = &here;
	enum expect verdict;
	struct buf why;

	if (!s->group || strcmp(s->group, c->group) != 0)
		print_group(s);
	s->group = c->group;
	buf_init(&why, &mem_heap);
	if (!case_is_parsed(c, g->database))
		buf_put_text(&why, "    parsed otherwise\n");
	if (g->proxied && c->has_proxy_expect) {
		c->expect = c->proxy_expect;
		c->steps = c->together = true;
	}
	verdict = play(g, c, &why);
	s->refused_as[verdict] += c->expect == EXPECT_REFUSED && why.len == 0;
	s->played++;
	s->group_played++;
	if (why.len) {
		s->wrong++;
		s->group_wrong++;
		printf("  %s:%u: %s\n    %s\n%s", c->file, c->line, c->name,
		       c->sql, buf_text(&why));
	}
	buf_fini(&why);
}

static bool differs_from_base(const struct conf_case *c, enum database d)
{
	return !(c->on & 1u << database_base(d)) || c->differs[d].has_expect ||
	       c->differs[d].because;
}

static bool is_wanted(const struct conf_case *c, enum database d, char **only,
		      int n)
{
	if (!(c->on & 1u << d))
		return false;
	for (int i = 0; i < n; i++)
		if (strstr(c->name, only[i]) || strstr(c->group, only[i]) ||
		    strstr(c->file, only[i]) ||
		    (strcmp(only[i], "--refused") == 0 &&
		     case_on(c, d).expect == EXPECT_REFUSED) ||
		    (strcmp(only[i], "--own") == 0 && differs_from_base(c, d)))
			return true;
	return n == 0;
}

/* Undo rows of committed transactions go in batches, a little later. */
static unsigned check_clean(struct ground *g)
{
	long undo = -1, locks = -1, unfinished = -1;

	for (int i = 0; i < 600 && (undo || locks || unfinished); i++) {
		if (i)
			(void)usleep(10000);
		undo = ground_count(g, "SELECT count(*) FROM undo_log");
		if (g->captured && undo == 0)
			undo = ground_count(
				g,
				"SELECT count(*) FROM (" CAPTURED_UNDECIDED_SQL
				") r");
		locks = ground_stat(g, "locks_now");
		unfinished = ground_stat(g, "transactions_now");
	}
	if (undo == 0 && locks == 0 && unfinished == 0)
		return 0;
	printf("  left behind: %ld undo rows, %ld locks, %ld transactions\n",
	       undo, locks, unfinished);
	return 1;
}

static int play_all(const struct cases *c, enum database database,
		    enum shape shape, enum captured captured, char **only,
		    int n_only)
{
	uint64_t began = now_ms(), ready;
	struct score s = { 0 };
	struct ground g;

	if (!ground_open(&g, database, shape != BY_LIBRARY, captured,
			 CONFORMANCE_DIR)) {
		(void)ground_close(&g);
		return 1;
	}
	ready = now_ms();
	printf("%s, ready after %llu ms\n", database_name(database),
	       (unsigned long long)(ready - began));
	for (size_t i = 0; i < c->n; i++) {
		const struct conf_case *one = &c->list[i];

		if (shape == PROXY_SAMPLE &&
		    (i + sample_offset()) % SAMPLE_EVERY != 0 &&
		    !one->together && !one->has_proxy_expect)
			continue;
		g.prepared = shape == PROXY_PREPARED ||
			     (shape == PROXY_SAMPLE && i % 2 == 1);
		if (is_wanted(one, database, only, n_only))
			play_one(&g, one, &s);
	}
	print_group(&s);
	s.wrong += check_clean(&g);
	if (captured)
		printf("refused by the parser: %u undone, %u change no row, %u fail, %u still refused\n",
		       s.refused_as[EXPECT_PROTECTED],
		       s.refused_as[EXPECT_PASSED], s.refused_as[EXPECT_FAILED],
		       s.refused_as[EXPECT_REFUSED]);
	printf("%s: %u statements, %u wrong, %llu ms\n",
	       database_name(database), s.played, s.wrong,
	       (unsigned long long)(now_ms() - ready));
	s.wrong += !ground_close(&g);
	return s.wrong || s.played == 0 ? 1 : 0;
}

int main(int argc, char **argv)
{
	struct cases cases;
	enum database database;
	enum shape shape = BY_LIBRARY;
	enum captured captured = CAPTURED_NOT;
	int rc = 2;

	if (!cases_read(&cases, CONFORMANCE_DIR "/cases")) {
		cases_free(&cases);
		return 1;
	}
	for (; argc > 1; argc--, argv++) {
		if (shape_of(argv[1]) != BY_LIBRARY)
			shape = shape_of(argv[1]);
		else if (captured_of_option(argv[1]))
			captured = captured_of_option(argv[1]);
		else
			break;
	}
	database = argc > 1 ? database_of(bytes_of(argv[1])) : DATABASES;
	if (database != DATABASES &&
	    (shape == BY_LIBRARY || database != ON_SQLITE) &&
	    (!captured || database_base(database) == ON_POSTGRESQL))
		rc = play_all(&cases, database, shape, captured, argv + 2,
			      argc - 2);
	else if (argc == 3 && strcmp(argv[1], "--write-docs") == 0)
		rc = write_docs(&cases, argv[2]);
	else if (argc == 3 && strcmp(argv[1], "--check-docs") == 0)
		rc = check_docs(&cases, argv[2]);
	else if (argc == 2 && strcmp(argv[1], "--count") == 0)
		rc = count(&cases);
	else
		fprintf(stderr,
			"usage: conformance_test [--capture[=managed]] [--proxy=text|prepared|sample] "
			"postgresql|postgresql18|"
			"mariadb|mysql|sqlite [word]… | --write-docs FILE | "
			"--check-docs FILE | --count\n");
	cases_free(&cases);
	return rc;
}
