#include "tc/cli/command/operator/batch.h"

#include "base/json.h"
#include "tc/cli/client.h"
#include "tc/cli/command/operator/job.h"
#include "tc/cli/interrupt.h"
#include "tc/cli/progress.h"
#include "tc/cli/say.h"
#include "tc/cli/table.h"
#include "tc/cli/turn.h"

#include <stdlib.h>

#define LIMIT_MAX     1000 /* of a page; more is another run */
#define BUSY_MAX      20
#define BUSY_PAUSE_MS 500

enum fate {
	FATE_NOT_ASKED,
	FATE_DONE, /* or would be, in a dry run */
	FATE_REFUSED,
	FATE_UNKNOWN, /* it was ordered, and no answer came */
	FATES
};

struct found {
	const char *xid;
	struct bytes status, name;
	const char *revision;
	/* Then: */
	enum fate fate;
	struct bytes now; /* status, or what the coordinator said */
};

struct batch {
	struct order *order;
	const struct filter *filter;
	struct cli *cli;
	struct found *found;
	size_t n, limit;
	bool more;      /* match than the limit lets */
	uint64_t total; /* how many match; 0: not counted */
	size_t fates[FATES];
};

static int take_limit(struct batch *b)
{
	const char *text = b->filter->limit;

	b->limit = LIMIT_MAX;
	if (!text)
		return EXIT_OK;
	b->limit = strtoul(text, NULL, 10);
	if (strlen(text) < 5 && text[strspn(text, "0123456789")] == '\0' &&
	    b->limit >= 1 && b->limit <= LIMIT_MAX)
		return EXIT_OK;
	complain("--limit must be a number from 1 to %d, not \"%s\"", LIMIT_MAX,
		 text);
	return EXIT_USAGE;
}

/* ---- which ---- */

static void keep(struct batch *b, const cJSON *tx)
{
	struct arena *arena = &b->cli->arena;
	struct found *f = &b->found[b->n];

	*f = (struct found){
		.xid = arena_text(arena, json_string(tx, "xid")),
		.status = arena_bytes(arena, json_string(tx, "status")),
		.name = arena_bytes(arena, json_string(tx, "name")),
		.revision = arena_text(arena, json_string(tx, "revision")),
	};
	if (f->xid && f->revision)
		b->n++;
	else
		b->cli->out.error = E_NOMEM;
}

static int find(struct batch *b)
{
	struct buf limit;
	struct answer a;
	const cJSON *tx;
	struct url u;
	int rc;

	buf_init(&limit, &b->cli->arena.as_mem);
	buf_printf(&limit, "%zu", b->limit);
	b->found = arena_array(&b->cli->arena, b->limit, sizeof *b->found);
	if (!b->found || buf_error(&limit) != OK) {
		complain("out of memory; nothing was done");
		return EXIT_FAILED;
	}
	url_init(&u, b->cli, "/api/v1/transactions");
	rc = filter_put(&u, b->filter);
	if (rc != EXIT_OK)
		return rc;
	url_param(&u, "limit", buf_text(&limit));
	url_param(&u, "total", b->cli->json ? NULL : "true");
	rc = ask(b->cli, &u, NULL, &a);
	if (rc == EXIT_OK) {
		cJSON_ArrayForEach(
			tx, json_member(a.json, "transactions")) if (b->n <
								     b->limit)
			keep(b, tx);
		b->more = !json_is_null(a.json, "next");
		b->total = json_count(a.json, "total");
	}
	answer_free(&a);
	return rc == EXIT_OK ? buf_error(&b->cli->out) == OK ? rc : EXIT_FAILED
			     : rc;
}

/* "100 of 3200", or "12" if the limit left none out. */
static void put_matched(struct batch *b)
{
	buf_printf(&b->cli->out, "%zu", b->n);
	if (b->more && b->total > b->n)
		buf_printf(&b->cli->out, " of %llu%s",
			   (unsigned long long)b->total,
			   b->total < TOTAL_MAX ? "" : " or more");
}

static void print_found(struct batch *b)
{
	static const char *const heads[] = { "XID", "STATUS", "NAME" };
	struct table t;

	table_init(&t, b->cli, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < b->n; i++) {
		table_cell(&t, bytes_of(b->found[i].xid));
		table_cell(&t, b->found[i].status);
		table_cell(&t, b->found[i].name);
	}
	table_print(&t);
	if (!b->more)
		return;
	buf_put_text(&b->cli->out, "these are the first ");
	put_matched(b);
	buf_put_text(&b->cli->out, b->filter->limit ? " matches (see --limit)\n"
						    : " matches\n");
}

/* ---- one by one ---- */

static void judge(struct batch *b, struct found *f, int rc,
		  const struct answer *a)
{
	struct arena *arena = &b->cli->arena;
	const cJSON *changes =
		json_member(json_member(a->json, "change"), "changes");
	const char *first =
		cJSON_GetStringValue(cJSON_GetArrayItem(changes, 0));

	if (rc == EXIT_UNREACHABLE)
		return; /* nothing has left */
	f->fate = rc == EXIT_OK ? FATE_DONE
		  : a->unknown  ? FATE_UNKNOWN
				: FATE_REFUSED;
	if (rc == EXIT_OK && b->order->dry_run)
		f->now = arena_bytes(arena, bytes_of(first));
	else
		f->now = arena_bytes(
			arena, json_string(a->json, rc == EXIT_OK ? "status"
								  : "detail"));
}

/* "Too many requests" was not done; everything else was judged. False: nobody
 * answers any more. */
static bool order_one(struct batch *b, struct found *f)
{
	struct order *o = b->order;
	struct answer a;
	bool answered;
	int rc;

	buf_clear(&o->path);
	order_path(o, "transactions");
	order_path(o, f->xid);
	order_path(o, o->what);
	o->revision = f->revision;
	for (int i = 0;; i++) {
		rc = order_ask(o, o->dry_run, &a);
		if (a.status != 429 || i == BUSY_MAX)
			break;
		answer_free(&a);
		pause_ms(BUSY_PAUSE_MS);
	}
	judge(b, f, rc, &a);
	answered = a.status != 0;
	answer_free(&a);
	return answered;
}

static void order_all(struct batch *b)
{
	struct progress bar;
	bool answered = true;

	progress_begin(&bar, b->cli, b->order->what, b->n);
	b->cli->quiet = true; /* what is refused has its line in the table */
	for (size_t i = 0; i < b->n && answered && !b->cli->over(); i++) {
		answered = order_one(b, &b->found[i]);
		progress_at(&bar, i + 1);
	}
	b->cli->quiet = false;
	progress_end(&bar);
	for (size_t i = 0; i < b->n; i++)
		b->fates[b->found[i].fate]++;
	if (!answered && !b->cli->over())
		complain("%s stopped responding; the remaining requests were "
			 "not sent",
			 b->cli->server);
	if (b->fates[FATE_UNKNOWN] > 0)
		complain("requests marked \"unknown\" were sent and may have "
			 "taken effect: check those transactions before you "
			 "retry");
}

/* ---- what came of it ---- */

static const char *const fate_names[FATES] = {
	[FATE_NOT_ASKED] = "not asked",
	[FATE_DONE] = "done",
	[FATE_REFUSED] = "refused",
	[FATE_UNKNOWN] = "unknown",
};

static void print_results(struct batch *b)
{
	static const char *const heads[] = { "XID", "RESULT", "DETAIL" };
	struct buf *out = &b->cli->out;
	bool dry = b->order->dry_run;
	struct table t;

	table_init(&t, b->cli, heads, ARRAY_LEN(heads));
	for (size_t i = 0; i < b->n; i++) {
		const struct found *f = &b->found[i];

		table_cell(&t, bytes_of(f->xid));
		if (dry && f->fate == FATE_DONE)
			table_cell(&t, BYTES("would be done"));
		else if (f->fate == FATE_NOT_ASKED)
			table_cell(&t, BYTES("not sent"));
		else
			table_cell(&t, bytes_of(fate_names[f->fate]));
		table_cell(&t, f->now);
		if (f->fate != FATE_DONE)
			table_row_paint(&t, PAINT_RED);
	}
	table_print(&t);
	buf_printf(out, "%zu %s, %zu refused", b->fates[FATE_DONE],
		   dry ? "would be done" : "done", b->fates[FATE_REFUSED]);
	if (b->fates[FATE_UNKNOWN] > 0)
		buf_printf(out, ", %zu unknown", b->fates[FATE_UNKNOWN]);
	if (b->fates[FATE_NOT_ASKED] > 0)
		buf_printf(out, ", %zu not sent", b->fates[FATE_NOT_ASKED]);
	buf_put_text(out, ", ");
	put_matched(b);
	buf_put_text(out, " matched\n");
}

static void pass_results(struct batch *b)
{
	struct json j;

	json_init(&j, &b->cli->out);
	json_object(&j, NULL);
	json_number(&j, "matched", b->n);
	json_bool(&j, "more", b->more);
	json_number(&j, "done", b->fates[FATE_DONE]);
	json_number(&j, "refused", b->fates[FATE_REFUSED]);
	json_number(&j, "unknown", b->fates[FATE_UNKNOWN]);
	json_bool(&j, "dry_run", b->order->dry_run);
	json_array(&j, "results");
	for (size_t i = 0; i < b->n; i++) {
		const struct found *f = &b->found[i];

		json_object(&j, NULL);
		json_text(&j, "xid", bytes_of(f->xid));
		json_text(&j, "outcome", bytes_of(fate_names[f->fate]));
		if (f->fate == FATE_DONE || f->fate == FATE_REFUSED)
			json_bool(&j, "ok", f->fate == FATE_DONE);
		else
			json_null(&j, "ok");
		json_text_or_null(&j,
				  f->fate == FATE_DONE && !b->order->dry_run
					  ? "status"
					  : "detail",
				  f->now);
		json_end(&j);
	}
	json_end(&j);
	json_end(&j);
	buf_put_char(&b->cli->out, '\n');
}

static int ask_first(struct batch *b)
{
	struct buf question;

	if (!b->cli->json)
		print_found(b);
	if (b->order->dry_run)
		return EXIT_OK;
	buf_init(&question, &b->cli->arena.as_mem);
	buf_printf(&question, "Proceed with %s on these %zu?",
		   b->order->command, b->n);
	/* Many at once are never harmless. */
	if (b->order->care == CARE_NONE)
		b->order->care = CARE_SURE;
	return order_confirm(b->order, buf_text(&question));
}

static int exit_of(const struct batch *b)
{
	bool not_all = b->more && !b->filter->limit;

	if (not_all)
		complain("only the first %d matches were handled, because this "
			 "treatyd is older than 0.3.0; upgrade it, or narrow "
			 "the filter and repeat the command",
			 LIMIT_MAX);
	return b->fates[FATE_UNKNOWN] > 0              ? EXIT_FAILED
	       : b->fates[FATE_NOT_ASKED] > 0          ? EXIT_UNREACHABLE
	       : b->fates[FATE_REFUSED] > 0 || not_all ? EXIT_PARTIAL
						       : EXIT_OK;
}

int batch_run(struct order *o, const struct filter *filter)
{
	struct batch b = { .order = o, .filter = filter, .cli = o->cli };
	int rc = take_limit(&b);
	bool held;

	if (rc == EXIT_OK)
		rc = job_run_all(o, filter, filter->limit ? b.limit : 0);
	if (rc != JOB_UNSUPPORTED)
		return rc;
	rc = find(&b);
	if (rc == EXIT_OK && b.n == 0) {
		if (!b.cli->json)
			buf_put_text(&b.cli->out, "no matching transactions\n");
		else
			pass_results(&b);
		return EXIT_OK;
	}
	if (rc == EXIT_OK)
		rc = ask_first(&b);
	if (rc == EXIT_OK && !o->dry_run)
		rc = order_reason(o);
	if (rc != EXIT_OK)
		return rc;
	held = interrupt_begin(b.cli);
	order_all(&b);
	if (b.cli->json)
		pass_results(&b);
	else
		print_results(&b);
	rc = cli_flush(b.cli) == EXIT_OK ? exit_of(&b) : EXIT_FAILED;
	if (held)
		interrupt_end(b.cli, true);
	return rc;
}
