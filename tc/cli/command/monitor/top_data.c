#include "tc/cli/command/monitor/top_data.h"

#include "tc/cli/command/operator/show.h"

#include "tc/cli/client.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"

#include <stdlib.h>

/* What treaty top shows: reading it, ordering it, and as text. */

static const struct {
	const char *name;
} sorts[SORTS] = {
	[SORT_HUNG] = { "attention" },    [SORT_AGE] = { "age" },
	[SORT_BRANCHES] = { "branches" }, [SORT_LOCKS] = { "locks" },
	[SORT_NAME] = { "name" },
};

const char *top_sort_name(enum top_sort by)
{
	return sorts[by].name;
}

/* ---- reading ---- */

static int read_one(struct cli *c, struct answer *out, const char *path)
{
	struct url u;

	url_init(&u, c, path);
	return ask(c, &u, NULL, out);
}

static int read_page(struct cli *c, struct answer *out,
		     const struct filter *filter, bool hung)
{
	struct filter f = *filter;
	struct url u;

	f.hung = hung;
	url_init(&u, c, "/api/v1/transactions");
	url_param(&u, "limit", "500");
	return filter_put(&u, &f) == EXIT_OK ? ask(c, &u, NULL, out)
					     : EXIT_USAGE;
}

static void take_rows(struct top_data *d, const struct answer *of,
		      bool skip_hung)
{
	const cJSON *tx;

	cJSON_ArrayForEach(tx, json_member(of->json, "transactions"))
	{
		if (skip_hung && json_flag(tx, "hung"))
			continue;
		if (d->n == TOP_ROWS_MAX) {
			d->more = true;
			return;
		}
		d->rows[d->n++] = tx;
	}
	d->more |= !json_is_null(of->json, "next");
}

static void take_rates(struct top_rates *r, const cJSON *core)
{
	const uint64_t now[4] = {
		json_count(core, "begun"),
		json_count(core, "committed"),
		json_count(core, "rolled_back"),
		json_count(core, "retries"),
	};
	uint64_t *old[4] = { &r->begun, &r->committed, &r->rolled_back,
			     &r->retries };
	uint64_t at = clock_ms(), ms = at - r->at_ms;

	for (size_t i = 0; i < 4; i++) {
		/* It was started again: its counters begin anew. */
		uint64_t more = now[i] >= *old[i] ? now[i] - *old[i] : now[i];

		r->per_ks[i] = r->at_ms && ms > 0 ? more * 1000000 / ms : 0;
		*old[i] = now[i];
	}
	r->at_ms = at;
}

static void free_answers(struct top_data *d)
{
	answer_free(&d->stats);
	answer_free(&d->unfinished);
	answer_free(&d->hung);
	answer_free(&d->list);
}

static int read_all(struct top_data *d, struct cli *c,
		    const struct filter *filter)
{
	int rc = read_one(c, &d->stats, "/api/v1/stats");

	if (rc == EXIT_OK)
		rc = read_one(c, &d->unfinished, "/api/v1/unfinished");
	if (rc == EXIT_OK)
		rc = read_page(c, &d->hung, filter, true);
	if (rc == EXIT_OK && !filter->hung)
		rc = read_page(c, &d->list, filter, false);
	return rc;
}

int top_read(struct top_data *d, struct cli *c, const struct filter *filter)
{
	struct top_data fresh = { .rates = d->rates, .any = true };
	int rc = read_all(&fresh, c, filter);

	if (rc != EXIT_OK) {
		free_answers(&fresh);
		return rc;
	}
	take_rows(&fresh, &fresh.hung, false);
	if (!filter->hung)
		take_rows(&fresh, &fresh.list, true);
	take_rates(&fresh.rates, json_member(fresh.stats.json, "core"));
	top_free(d);
	*d = fresh;
	return EXIT_OK;
}

void top_free(struct top_data *d)
{
	if (d->any)
		free_answers(d);
	d->any = false;
	d->n = 0;
}

/* ---- order ---- */

static uint64_t number_of(const cJSON *tx)
{
	const char *xid = cJSON_GetStringValue(json_member(tx, "xid"));
	const char *digits = xid ? strrchr(xid, ':') : NULL;

	return digits ? strtoull(digits + 1, NULL, 10) : 0;
}

/* Larger first; what is equal, oldest first. */
static int compare_count(const cJSON *a, const cJSON *b, const char *member)
{
	uint64_t x = json_count(a, member), y = json_count(b, member);

	if (x != y)
		return x < y ? 1 : -1;
	return number_of(a) < number_of(b) ? -1 : 1;
}

static int by_hung(const void *pa, const void *pb)
{
	const cJSON *a = *(const cJSON *const *)pa;
	const cJSON *b = *(const cJSON *const *)pb;
	bool x = json_flag(a, "hung"), y = json_flag(b, "hung");

	return x != y ? y - x : compare_count(a, b, "age_ms");
}

static int by_age(const void *a, const void *b)
{
	return compare_count(*(const cJSON *const *)a, *(const cJSON *const *)b,
			     "age_ms");
}

static int by_branches(const void *a, const void *b)
{
	return compare_count(*(const cJSON *const *)a, *(const cJSON *const *)b,
			     "branch_count");
}

static int by_locks(const void *a, const void *b)
{
	return compare_count(*(const cJSON *const *)a, *(const cJSON *const *)b,
			     "lock_count");
}

static int by_name(const void *pa, const void *pb)
{
	const cJSON *a = *(const cJSON *const *)pa;
	const cJSON *b = *(const cJSON *const *)pb;
	int order =
		bytes_compare(json_string(a, "name"), json_string(b, "name"));

	return order ? order : compare_count(a, b, "age_ms");
}

void top_sort(struct top_data *d, enum top_sort by)
{
	static int (*const orders[SORTS])(const void *a, const void *b) = {
		[SORT_HUNG] = by_hung,         [SORT_AGE] = by_age,
		[SORT_BRANCHES] = by_branches, [SORT_LOCKS] = by_locks,
		[SORT_NAME] = by_name,
	};

	qsort(d->rows, d->n, sizeof d->rows[0], orders[by]);
}

/* ---- as text ---- */

static uint64_t count_hung(const cJSON *unfinished)
{
	const cJSON *s;
	uint64_t n = 0;

	cJSON_ArrayForEach(s, json_member(unfinished, "statuses"))
	{
		if (json_flag(s, "hung"))
			n += json_count(s, "count");
	}
	return n;
}

static void put_rate(struct buf *out, const char *name, uint64_t per_ks)
{
	buf_printf(out, "%s %llu.%llu/s", name,
		   (unsigned long long)(per_ks / 1000),
		   (unsigned long long)(per_ks % 1000 / 100));
}

static void put_number(struct buf *out, const char *name, uint64_t n)
{
	buf_printf(out, "%s %llu", name, (unsigned long long)n);
}

static void print_now(struct cli *c, const struct top_data *d)
{
	const cJSON *core = json_member(d->stats.json, "core");
	uint64_t hung = count_hung(d->unfinished.json);
	struct buf *out = &c->out;

	put_number(out, "active", json_count(core, "transactions_now"));
	put_number(out, ", attention", hung);
	if (hung > 0) {
		buf_put_text(out, " (oldest ");
		put_span(out, json_count(d->unfinished.json, "oldest_hung_ms"));
		buf_put_char(out, ')');
	}
	put_number(out, ", dead letters", json_count(core, "dead_letters_now"));
	put_number(out, ", locks", json_count(core, "locks_now"));
	put_number(out, ", waiters", json_count(core, "waiters_now"));
	put_number(out, ", agents", json_count(core, "peers_now"));
	buf_put_char(out, '\n');
}

void top_print_head(struct cli *c, const struct top_data *d)
{
	static const char *const names[] = { "begun", ", committed",
					     ", rolled back", ", retries" };
	struct buf *out = &c->out;

	buf_put_text(out, "treaty top, ");
	put_safe(out, json_string(d->stats.json, "coordinator"));
	buf_put_text(out, ", ");
	put_safe(out, json_string(d->stats.json, "version"));
	buf_put_text(out, ", ");
	put_safe(out, json_string(d->stats.json, "state"));
	buf_put_text(out, ", up ");
	put_span(out, json_count(d->stats.json, "uptime_ms"));
	buf_put_char(out, '\n');
	print_now(c, d);
	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		put_rate(out, names[i], d->rates.per_ks[i]);
	buf_put_char(out, '\n');
}

void top_print_rows(struct cli *c, const struct top_data *d, size_t from,
		    size_t n, bool flat)
{
	static const struct table_column columns[] = {
		{ "XID", "xid", cell_text },
		{ "STATUS", "status", cell_status },
		{ "AGE", "age_ms", cell_span },
		{ "NAME", "name", cell_text },
		{ "APP", "application", cell_text },
		{ "NEXT", NULL, cell_next },
		{ "BR", "branch_count", cell_count },
		{ "LOCKS", "lock_count", cell_count },
		{ "LAST ERROR", "last_error", cell_text },
	};
	struct table t;

	table_init_columns(&t, c, columns, ARRAY_LEN(columns));
	t.flat = flat;
	for (size_t i = from; i < d->n && i < from + n; i++)
		table_add_row(&t, d->rows[i]);
	table_print_transactions(&t);
}
