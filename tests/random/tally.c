#include "tests/random/tally.h"

#include <treaty/at.h>

#include <stdio.h>

/* Takes numbers and libpq's decoration out, so that one reason has one text. */
static void put_reason(char *out, size_t size, const char *message)
{
	size_t n = 0;

	if (strncmp(message, "ERROR:  ", 8) == 0)
		message += 8;
	for (; *message && *message != '\n' && n + 1 < size; message++) {
		if (*message < '0' || *message > '9')
			out[n++] = *message;
		else if (n == 0 || out[n - 1] != '#')
			out[n++] = '#';
	}
	out[n] = '\0';
}

static void add_refusal(struct tally *t, const char *sql, struct answer *a)
{
	char why[sizeof t->refusals[0].why];
	size_t i = 0;

	put_reason(why, sizeof why, buf_text(&a->said));
	while (i < t->n_refusals && strcmp(t->refusals[i].why, why) != 0)
		i++;
	if (i == ARRAY_LEN(t->refusals))
		return;
	if (i == t->n_refusals) {
		memcpy(t->refusals[i].why, why, sizeof why);
		(void)snprintf(t->refusals[i].example,
			       sizeof t->refusals[i].example, "%s", sql);
		t->n_refusals++;
	}
	t->refusals[i].n++;
}

static void add_to_row(struct tally_row *row, const struct answer *a)
{
	if (a->rc == TREATY_OK) {
		row->done++;
		row->wrote += a->affected > 0;
	} else if (a->rc == TREATY_E_UNSUPPORTED) {
		row->refused++;
	} else if (a->rc == TREATY_E_CONFLICT || a->rc == TREATY_E_TIMEOUT) {
		row->conflicts++;
	} else {
		row->failed++;
	}
}

void tally_add(struct tally *t, const struct case_step *step, struct answer *a)
{
	add_to_row(&t->all, a);
	for (unsigned i = 0; i < TRAITS; i++)
		if (step->traits & TRAIT_BIT(i))
			add_to_row(&t->traits[i], a);
	if (a->rc == TREATY_E_UNSUPPORTED)
		add_refusal(t, step->sql, a);
}

static void print_row(const char *name, const struct tally_row *row)
{
	if (row->done + row->failed + row->conflicts + row->refused > 0)
		printf("%-20s %8lu %9lu %8lu %9lu %8lu\n", name, row->done,
		       row->wrote, row->failed, row->conflicts, row->refused);
}

void tally_print(const struct tally *t)
{
	static const char *const excuses[EXCUSES] = {
		[EXCUSE_WITH_ORDER] = "the order of a WITH's writes",
		[EXCUSE_SET_DEFAULT_ORDER] =
			"the order of a cascade and SET DEFAULT",
		[EXCUSE_RESTRICT_ORDER] = "the order of a cascade and RESTRICT",
		[EXCUSE_STALE_VIOLATION] = "SQLite's stale count of violations",
		[EXCUSE_HIDDEN_MIGRATION] =
			"a migration that the snapshot hides",
		[EXCUSE_REWRITTEN_TABLE] = "an upsert into a rewritten table",
		[EXCUSE_RETRY_AFTER_MIGRATION] =
			"the parser's conflict after a migration",
		[EXCUSE_YOUNGER_TABLE] =
			"a table that is younger than InnoDB's snapshot",
	};

	printf("%-20s %8s %9s %8s %9s %8s\n", "statements", "accepted",
	       "with rows", "failed", "conflicts", "refused");
	print_row("all", &t->all);
	for (unsigned i = 0; i < TRAITS; i++)
		print_row(trait_name((enum trait)i), &t->traits[i]);
	for (size_t i = 0; i < t->n_refusals; i++)
		printf("%6lu  %s\n        %s\n", t->refusals[i].n,
		       t->refusals[i].why, t->refusals[i].example);
	printf("statements excused for\n");
	for (unsigned i = EXCUSE_NONE + 1; i < EXCUSES; i++)
		printf("%6lu  %s\n", t->excuses[i], excuses[i]);
	printf("%lu cases also replayed serially; %lu cases whose twin diverged\n",
	       t->replayed, t->twin_diverged);
}
