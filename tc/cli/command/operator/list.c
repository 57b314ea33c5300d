#include "tc/cli/commands.h"

#include "tc/cli/command/find/pages.h"
#include "tc/cli/command/operator/show.h"
#include "tc/cli/filter.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"

#include <stdlib.h>
#include <unistd.h>

/*
 * treaty tx list, saga list, message list. The coordinator lists oldest first; what needs an operator
 * is asked for first, so that it is never behind a page.
 */

#define LIMIT_MAX "1000"
#define LIMIT     50

/* What is listed, and in which columns. */
struct listing {
	const char *path;
	const char *what;
	const struct table_column *columns;
	size_t n_columns;
};

struct list {
	struct cli *cli;
	const struct listing *of;
	struct filter filter;
	const char *after, *sort;
	bool finished, quiet, all;
	struct table table;
	struct bytes next;     /* cursor of the page behind; in the arena */
	bool next_hung;        /* that page is one of those that hang */
	uint64_t total;        /* how many match; 0: nobody has counted */
	size_t rows, rows_max; /* 0: as many as come */
	size_t shown;
	struct buf reach;    /* a line on the archive, or empty */
	bool found;          /* the text was an xid, and here it is */
	struct progress bar; /* of --all */
};

/* ---- columns ---- */

static void cell_age(struct table *t, const cJSON *tx, const char *member)
{
	if (json_is_null(tx, member))
		table_cell(t, BYTES(""));
	else
		cell_span(t, tx, member);
}

static void cell_error(struct table *t, const cJSON *tx, const char *member)
{
	cell_text(t, tx,
		  json_string(tx, member).len > 0 ? member : "rollback_reason");
}

/* The archive knows the name only, which is the machine's. */
static void cell_machine(struct table *t, const cJSON *tx, const char *member)
{
	cell_text(t, tx, json_string(tx, member).len > 0 ? member : "name");
}

static void cell_saga_error(struct table *t, const cJSON *tx,
			    const char *member)
{
	/* No error, but what it waits for. */
	if (cJSON_IsObject(json_member(tx, "awaited")))
		cell_text(t, tx, "why");
	else
		cell_error(t, tx, member);
}

static const struct table_column tx_columns[] = {
	{ "XID", "xid", cell_text },
	{ "STATUS", "status", cell_status },
	{ "AGE", "age_ms", cell_age },
	{ "NEXT", NULL, cell_next },
	{ "BRANCHES", "branch_count", cell_count },
	{ "LOCKS", "lock_count", cell_count },
	{ "NAME", "name", cell_text },
	{ "APPLICATION", "application", cell_text },
	{ "KEY", "business_key", cell_text },
	{ "LAST ERROR", "last_error", cell_error },
};

static const struct table_column message_columns[] = {
	{ "XID", "xid", cell_text },
	{ "STATUS", "status", cell_status },
	{ "AGE", "age_ms", cell_age },
	{ "NEXT", NULL, cell_next },
	{ "DELIVERIES", "branch_count", cell_count },
	{ "NAME", "name", cell_text },
	{ "APPLICATION", "application", cell_text },
	{ "KEY", "business_key", cell_text },
	{ "LAST ERROR", "last_error", cell_error },
};

static const struct table_column saga_columns[] = {
	{ "XID", "xid", cell_text },
	{ "STATUS", "status", cell_status },
	{ "AGE", "age_ms", cell_age },
	{ "NEXT", NULL, cell_next },
	{ "MACHINE", "machine", cell_machine },
	{ "VERSION", "version", cell_text },
	{ "KEY", "business_key", cell_text },
	{ "LAST ERROR", "last_error", cell_saga_error },
};

static const struct listing transactions = { "/api/v1/transactions",
					     "transactions", tx_columns,
					     ARRAY_LEN(tx_columns) };
static const struct listing messages = { "/api/v1/messages", "messages",
					 message_columns,
					 ARRAY_LEN(message_columns) };
static const struct listing sagas = { "/api/v1/sagas", "sagas", saga_columns,
				      ARRAY_LEN(saga_columns) };

/* ---- rows ---- */

static bool is_retrying(struct bytes status)
{
	static const char word[] = "Retrying";

	return status.len >= sizeof word - 1 &&
	       memmem(status.data, status.len, word, sizeof word - 1) != NULL;
}

static void add_row(struct list *l, const cJSON *tx)
{
	struct bytes status = json_string(tx, "status");

	if (l->quiet) {
		put_safe(&l->cli->out, json_string(tx, "xid"));
		buf_put_char(&l->cli->out, '\n');
		return;
	}
	table_add_row(&l->table, tx);
	if (json_flag(tx, "hung"))
		table_row_paint(&l->table, PAINT_RED);
	else if (is_retrying(status) || json_flag(tx, "stopped") ||
		 *terms_forced_end(tx))
		table_row_paint(&l->table, PAINT_YELLOW);
}

/* Who is left out because there are enough is the first of the next page. */
static void add_rows(struct list *l, const cJSON *page, bool hung_only,
		     bool skip_hung)
{
	struct bytes before = BYTES("0");
	const cJSON *tx;

	cJSON_ArrayForEach(tx, page)
	{
		bool skip = skip_hung && json_flag(tx, "hung");

		l->found |= hung_only && !json_flag(tx, "hung");
		if (!skip && l->rows_max > 0 && l->rows == l->rows_max) {
			l->next = arena_bytes(&l->cli->arena, before);
			return;
		}
		if (!skip)
			add_row(l, tx);
		l->rows += !skip;
		before = json_string(tx, "number");
	}
}

/* One page, `hung` or all; with skip_hung those that were shown already are
 * left out. */
static int fetch(struct list *l, bool hung, bool skip_hung)
{
	struct filter filter = l->filter;
	struct answer a;
	struct url u;
	int rc;

	filter.hung = hung;
	url_init(&u, l->cli, l->of->path);
	url_param(&u, "state", l->finished ? "finished" : NULL);
	rc = filter_put(&u, &filter);
	if (rc != EXIT_OK)
		return rc;
	url_param(&u, "sort", l->sort);
	url_param(&u, "after", l->after);
	url_param(&u, "limit", l->all ? LIMIT_MAX : filter.limit);
	if (!l->total && !l->finished && !l->cli->json)
		url_param(&u, "total", "true");
	rc = ask(l->cli, &u, NULL, &a);
	if (rc == EXIT_OK && l->cli->json)
		answer_pass(l->cli, &a);
	if (rc == EXIT_OK)
		l->next = arena_bytes(&l->cli->arena,
				      json_string(a.json, "next"));
	if (rc == EXIT_OK && !json_is_null(a.json, "total"))
		l->total = json_count(a.json, "total");
	l->shown +=
		(size_t)cJSON_GetArraySize(json_member(a.json, "transactions"));
	buf_clear(&l->reach);
	if (l->shown == 0)
		pages_put_reach(&l->reach, a.json);
	if (rc == EXIT_OK && !l->cli->json)
		add_rows(l, json_member(a.json, "transactions"), hung,
			 skip_hung);
	answer_free(&a);
	return rc;
}

static void print_rest(struct list *l)
{
	struct buf *out = &l->cli->out;

	if (l->quiet && l->finished && l->next.len > 0 && l->rows < l->rows_max)
		complain("the search is incomplete; add --all to finish it");
	if (l->quiet)
		return;
	if (l->table.n_cells == 0)
		buf_printf(out,
			   l->next.len ? "no %s %s so far\n" : "no %s %s\n",
			   l->finished ? "completed" : "active", l->of->what);
	else
		table_print_transactions(&l->table);
	if (l->next.len == 0) {
		buf_put(out, buf_bytes(&l->reach));
		return;
	}
	if (l->total > 0)
		buf_printf(out, "%llu%s match; ", (unsigned long long)l->total,
			   l->total < TOTAL_MAX ? "" : " or more");
	if (l->finished && l->rows < l->rows_max)
		buf_put_text(out, "the search is incomplete; to continue");
	else
		buf_put_text(out, "more:");
	buf_printf(out, " add %s--after ", l->next_hung ? "--hung " : "");
	put_safe(out, l->next);
	buf_put_char(out, '\n');
}

/* Page by page to the end; what is no table is printed as it comes. */
static int fetch_all(struct list *l)
{
	int rc;

	progress_begin(&l->bar, l->cli, "reading", 0);
	if (l->quiet && isatty(STDOUT_FILENO))
		l->bar.on = false; /* the lines go where it would be */
	do {
		rc = fetch(l, l->filter.hung, false);
		l->bar.total = l->total;
		progress_at(&l->bar, l->shown);
		l->after = arena_text(&l->cli->arena, l->next);
		if (rc == EXIT_OK && (l->quiet || l->cli->json))
			rc = cli_flush(l->cli);
	} while (rc == EXIT_OK && l->next.len > 0);
	progress_end(&l->bar);
	return rc;
}

/* Those that hang, then the others as long as there is room. */
static int fetch_hung_first(struct list *l)
{
	int rc;

	l->rows_max =
		l->filter.limit ? strtoul(l->filter.limit, NULL, 10) : LIMIT;
	rc = fetch(l, true, false);
	l->next_hung = l->next.len > 0;
	if (rc != EXIT_OK || l->next_hung || l->found)
		return rc;
	l->total = 0; /* of those that hang only */
	return fetch(l, false, true);
}

/* A page of finished ones may be short, or empty, and the next one not. */
static int fetch_finished(struct list *l)
{
	int rc = EXIT_OK;

	l->rows_max =
		l->filter.limit ? strtoul(l->filter.limit, NULL, 10) : LIMIT;
	for (int i = 0; i < SHORT_PAGES_MAX; i++) {
		rc = fetch(l, l->filter.hung, false);
		if (rc != EXIT_OK || l->next.len == 0 || l->rows == l->rows_max)
			break;
		l->after = arena_text(&l->cli->arena, l->next);
	}
	return rc;
}

static int run(struct list *l)
{
	bool hung_first = !l->filter.hung && !l->finished &&
			  !l->filter.status && !l->after && !l->sort &&
			  !l->all && !l->cli->json;
	int rc;

	buf_init(&l->reach, &l->cli->arena.as_mem);
	table_init_columns(&l->table, l->cli, l->of->columns, l->of->n_columns);
	rc = hung_first                     ? fetch_hung_first(l)
	     : l->all                       ? fetch_all(l)
	     : l->finished && !l->cli->json ? fetch_finished(l)
					    : fetch(l, l->filter.hung, false);
	if (rc == EXIT_OK && !l->cli->json)
		print_rest(l);
	if (rc == EXIT_OK && l->shown == 0)
		filter_report_range(l->cli, l->filter.since, l->filter.until,
				    l->quiet || l->cli->json);
	return rc;
}

static int print_count(struct list *l)
{
	struct cli *c = l->cli;
	struct answer a;
	struct url u;
	int rc;

	url_init(&u, c, l->of->path);
	url_param(&u, "state", l->finished ? "finished" : NULL);
	rc = filter_put(&u, &l->filter);
	if (rc != EXIT_OK)
		return rc;
	url_param(&u, "limit", "1");
	url_param(&u, "total", "true");
	rc = ask(c, &u, NULL, &a);
	l->total = json_count(a.json, "total");
	if (rc == EXIT_OK && c->json)
		answer_pass(c, &a);
	else if (rc == EXIT_OK)
		buf_printf(&c->out, "%llu%s\n", (unsigned long long)l->total,
			   l->total < TOTAL_MAX ? "" : " or more");
	if (rc == EXIT_OK && l->total == 0)
		filter_report_range(c, l->filter.since, l->filter.until, true);
	answer_free(&a);
	return rc;
}

static int list(struct cli *c, const struct listing *of, const struct args *a)
{
	struct list l = { .cli = c,
			  .of = of,
			  .filter = filter_of(a),
			  .after = args_text(a, "after"),
			  .sort = args_text(a, "sort"),
			  .finished = args_flag(a, "finished"),
			  .quiet = args_flag(a, "quiet"),
			  .all = args_flag(a, "all") };

	return args_flag(a, "count") ? print_count(&l) : run(&l);
}

int list_in_doubt(struct cli *c)
{
	struct list l = { .cli = c,
			  .of = &transactions,
			  .filter.in_doubt = true };

	return run(&l);
}

int command_list(struct cli *c, const struct args *a)
{
	return list(c, &transactions, a);
}

int command_message_list(struct cli *c, const struct args *a)
{
	return list(c, &messages, a);
}

int command_saga_list(struct cli *c, const struct args *a)
{
	return list(c, &sagas, a);
}
