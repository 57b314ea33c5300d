#include "tc/cli/command/operator/job.h"

#include "base/backoff.h"
#include "base/decimal.h"
#include "base/json.h"
#include "tc/cli/commands.h"
#include "tc/cli/interrupt.h"
#include "tc/cli/progress.h"
#include "tc/cli/table.h"
#include "tc/cli/terms.h"
#include "tc/cli/token.h"
#include "tc/cli/turn.h"

#include <inttypes.h>
#include <signal.h>

#include <curl/curl.h>

/* treaty job list, show, results, watch, cancel; and the job behind --all-matching. */

#define POLL_MS     200
#define PATIENCE_MS 30000 /* for a restart or takeover */
#define ROWS_SHOWN  100
#define LIMIT_MAX   1000

struct cli_job {
	struct cli *cli;
	const char *id;
	struct answer state; /* the last one that the coordinator sent */
};

static uint64_t job_count(const struct cli_job *job, const char *name)
{
	return json_count(job->state.json, name);
}

static void job_url(struct url *u, const struct cli_job *job, const char *tail)
{
	url_init(u, job->cli, "/api/v1/jobs");
	url_segment(u, job->id);
	if (tail)
		url_segment(u, tail);
}

static bool is_interrupted(const struct cli *c)
{
	return c->over && c->over();
}

/* Like ask(), for a request that is safe to repeat. It waits for a coordinator that
 * restarts or fails over. */
static int request_with_retry(struct cli *c, struct url *u,
			      const struct buf *body, struct answer *a)
{
	uint64_t until_ms = clock_ms() + PATIENCE_MS;

	for (;;) {
		bool again;
		int rc;

		c->quiet = true;
		rc = ask(c, u, body, a);
		c->quiet = false;
		if (rc == EXIT_OK || is_interrupted(c))
			return rc;
		if (a->status == 401) /* a restart replaces the local token */
			renew_credentials(c, c);
		again = a->status == 0 || a->status >= 500 ||
			bytes_equal(json_string(a->json, "code"),
				    BYTES("too_many"));
		answer_free(a);
		if (!again || clock_ms() >= until_ms)
			return ask(c, u, body, a); /* this one complains */
		pause_ms(POLL_MS);
	}
}

/* Gets the job's state, or posts `verb` to it. The state stays as it was on a failure. */
static int request_job(struct cli_job *job, const char *verb,
		       const char *reason, bool retry)
{
	struct answer a;
	struct buf body;
	struct url u;
	int rc;

	job_url(&u, job, verb);
	buf_init(&body, &job->cli->arena.as_mem);
	buf_put_text(&body, "{\"reason\":");
	json_put_text(&body, bytes_of(reason));
	buf_put_char(&body, '}');
	rc = (retry ? request_with_retry : ask)(job->cli, &u,
						verb ? &body : NULL, &a);
	answer_free(rc == EXIT_OK ? &job->state : &a);
	if (rc == EXIT_OK)
		job->state = a;
	return rc;
}

/* Shows progress until the job has finished, or Control-C. */
static int follow_job(struct cli_job *job, const char *what)
{
	struct progress bar;
	uint64_t wait_ms = 5;
	int rc = EXIT_OK;

	progress_begin(&bar, job->cli, what, 0);
	while (rc == EXIT_OK && !json_flag(job->state.json, "finished")) {
		bool counting =
			bytes_equal(json_string(job->state.json, "state"),
				    BYTES("counting"));

		bar.total = counting ? 0 : job_count(job, "matched");
		progress_at(&bar,
			    counting ? job_count(job, "total")
				     : bar.total - job_count(job, "pending"));
		pause_ms(wait_ms);
		wait_ms = backoff_next(wait_ms, 0, POLL_MS);
		rc = is_interrupted(job->cli)
			     ? EXIT_FAILED
			     : request_job(job, NULL, NULL, true);
	}
	progress_end(&bar);
	return rc;
}

static int job_exit_status(const struct cli_job *job)
{
	bool completed = bytes_equal(json_string(job->state.json, "state"),
				     BYTES("completed"));

	return completed && job_count(job, "refused") == 0 ? EXIT_OK
							   : EXIT_PARTIAL;
}

/* ---- printing ---- */

/* "10 done, 2 refused, 12 of 40 matched" */
/* The warnings of a dry run, or what has become of a real job's transactions. */
static void print_present_counts(struct cli *c, const cJSON *job)
{
	const cJSON *now = json_member(job, "now");
	const struct bytes action = json_string(job, "action");
	const bool dry_run = json_flag(job, "dry_run");
	const bool forces = bytes_equal(action, BYTES("give-up")) ||
			    bytes_equal(action, BYTES("delete"));
	const bool pauses = bytes_equal(action, BYTES("stop"));

	if (!dry_run && !pauses && json_count(now, "hung") > 0)
		buf_printf(&c->out, "needing attention now: %" PRIu64 "\n",
			   json_count(now, "hung"));
	if (!forces && !pauses && json_count(now, "no_agent") > 0)
		buf_printf(
			&c->out,
			"warning: no agent is connected for %" PRIu64
			" of them, which cannot complete until one connects\n",
			json_count(now, "no_agent"));
	if (dry_run && forces && json_count(now, "prepared") > 0)
		buf_printf(
			&c->out,
			"warning: XA branches of %" PRIu64
			" of them stay prepared and block other writers; do not redo or undo their work by hand, "
			"but end them as \"treaty tx show\" says\n",
			json_count(now, "prepared"));
	if (dry_run && bytes_equal(action, BYTES("commit")))
		buf_put_text(
			&c->out,
			"warning: their applications have not asked to commit, and may have done only part of their work\n");
}

static void print_counts(struct cli *c, const cJSON *job)
{
	static const char *const rare[] = { "skipped", "pending", "cancelled" };
	uint64_t matched = json_count(job, "matched");

	buf_printf(&c->out, "%" PRIu64 " %s, %" PRIu64 " refused, ",
		   json_count(job, "done"),
		   json_flag(job, "dry_run") ? "would be done" : "done",
		   json_count(job, "refused"));
	for (size_t i = 0; i < ARRAY_LEN(rare); i++)
		if (json_count(job, rare[i]) > 0)
			buf_printf(&c->out, "%" PRIu64 " %s, ",
				   json_count(job, rare[i]), rare[i]);
	buf_printf(&c->out, "%" PRIu64, matched);
	if (json_count(job, "total") > matched)
		buf_printf(&c->out, " of %" PRIu64, json_count(job, "total"));
	buf_put_text(&c->out, " matched\n");
	print_present_counts(c, job);
}

static bool is_outcome(const cJSON *result, const char *outcome)
{
	return bytes_equal(json_string(result, "outcome"), bytes_of(outcome));
}

/* Adds the present status where it differs from the one that the action left. */
static struct bytes status_then_and_now(struct cli *c, const cJSON *result)
{
	const cJSON *now = json_member(result, "now");
	const struct bytes status = json_string(now, "status");
	struct buf text;

	buf_init(&text, &c->arena.as_mem);
	buf_put(&text, terms_status(c, result));
	if (status.len > 0 &&
	    !bytes_equal(status, json_string(result, "status"))) {
		buf_put_text(&text, text.len > 0 ? ", now " : "now ");
		buf_put(&text, status);
	}
	if (json_flag(now, "no_agent"))
		buf_put_text(&text, " (no agent is connected)");
	return buf_bytes(&text);
}

static void cell_xid(struct table *t, const cJSON *result, const char *member)
{
	struct bytes key = json_string(result, "business_key");

	table_xid(t, json_string(result, member),
		  key.len > 0 ? key : json_string(result, "name"));
}

static void print_result_rows(struct cli *c, const cJSON *page, bool dry_run)
{
	const char *const heads[] = { c->width > 0 ? "TRANSACTION" : "XID",
				      "RESULT", "DETAIL" };
	const cJSON *r;
	struct table t;

	table_init(&t, c, heads, ARRAY_LEN(heads));
	cJSON_ArrayForEach(r, json_member(page, "results"))
	{
		cell_xid(&t, r, "xid");
		table_cell(&t, dry_run && is_outcome(r, "done")
				       ? BYTES("would be done")
				       : json_string(r, "outcome"));
		table_cell(&t, json_is_null(r, "detail")
				       ? status_then_and_now(c, r)
				       : json_string(r, "detail"));
		if (is_outcome(r, "refused") || is_outcome(r, "cancelled"))
			table_row_paint(&t, PAINT_RED);
	}
	table_print(&t);
}

static int request_results(struct cli_job *job, const char *outcome,
			   const char *after, const char *limit,
			   struct answer *a)
{
	struct url u;

	job_url(&u, job, "results");
	url_param(&u, "outcome", outcome);
	url_param(&u, "after", after);
	url_param(&u, "limit", limit);
	return request_with_retry(job->cli, &u, NULL, a);
}

/* The cursor of the next page, in the arena; NULL after the last one. */
static const char *next_cursor(struct cli *c, const cJSON *page)
{
	if (json_is_null(page, "next"))
		return NULL;
	return arena_text(&c->arena, json_string(page, "next"));
}

/* The results of a finished job; of a large one, only the first refusals. */
static int print_outcome(struct cli_job *job)
{
	bool large = job_count(job, "matched") > ROWS_SHOWN;
	struct cli *c = job->cli;
	struct answer a = { .status = 0 };
	int rc = EXIT_OK;

	if (!large || job_count(job, "refused") > 0)
		rc = request_results(job, large ? "refused" : NULL, NULL, "100",
				     &a);
	if (rc == EXIT_OK && a.json)
		print_result_rows(c, a.json,
				  json_flag(job->state.json, "dry_run"));
	answer_free(&a);
	if (large)
		buf_printf(&c->out,
			   "all results: treaty job results %s --all\n",
			   job->id);
	print_counts(c, job->state.json);
	return rc;
}

static void put_outcome_result(struct json *j, const cJSON *r, bool dry_run)
{
	bool ok = is_outcome(r, "done") || is_outcome(r, "skipped");
	const char *said = ok && !dry_run ? "status" : "detail";

	json_object(j, NULL);
	json_text(j, "xid", json_string(r, "xid"));
	json_text(j, "outcome", json_string(r, "outcome"));
	if (ok || is_outcome(r, "refused"))
		json_bool(j, "ok", ok);
	else
		json_null(j, "ok");
	json_text_or_null(j, said, json_string(r, said));
	json_end(j);
}

/* The same as one JSON document with every result. */
static int pass_outcome(struct cli_job *job)
{
	static const char *const counts[] = { "done", "refused", "unknown",
					      "skipped", "cancelled" };
	bool dry_run = json_flag(job->state.json, "dry_run");
	struct cli *c = job->cli;
	const char *after = NULL;
	struct json j;
	int rc;

	json_init(&j, &c->out);
	json_object(&j, NULL);
	json_number(&j, "matched", job_count(job, "matched"));
	json_bool(&j, "more",
		  job_count(job, "total") > job_count(job, "matched"));
	for (size_t i = 0; i < ARRAY_LEN(counts); i++)
		json_number(&j, counts[i], job_count(job, counts[i]));
	json_bool(&j, "dry_run", dry_run);
	json_text(&j, "job", bytes_of(job->id));
	json_array(&j, "results");
	do {
		struct answer a;
		const cJSON *r;

		rc = request_results(job, NULL, after, "1000", &a);
		cJSON_ArrayForEach(r, json_member(a.json, "results"))
			put_outcome_result(&j, r, dry_run);
		after = next_cursor(c, a.json);
		answer_free(&a);
	} while (rc == EXIT_OK && after);
	json_end(&j);
	json_end(&j);
	buf_put_char(&c->out, '\n');
	if (rc != EXIT_OK)
		buf_clear(&c->out);
	return rc;
}

static int report_outcome(struct cli_job *job)
{
	int rc = job->cli->json ? pass_outcome(job) : print_outcome(job);

	return rc == EXIT_OK ? job_exit_status(job) : EXIT_FAILED;
}

/* ---- --all-matching ---- */

/* The query of a list as a JSON object, so that both have the same filters. */
static int put_filter_object(struct cli *c, struct buf *out,
			     const struct filter *filter)
{
	const char *at;
	struct url u;
	int rc;

	url_init(&u, c, "");
	buf_clear(&u.text);
	rc = filter_put(&u, filter);
	buf_put_char(out, '{');
	for (at = buf_text(&u.text); rc == EXIT_OK && *at;) {
		const char *name = at + 1, *value = strchr(name, '=') + 1;
		size_t len = strcspn(value, "&");
		int decoded_len = 0;
		char *decoded = curl_easy_unescape(NULL, len > 0 ? value : "",
						   (int)len, &decoded_len);

		buf_printf(out, "%s\"%.*s\":", *at == '&' ? "," : "",
			   (int)(value - 1 - name), name);
		json_put_text(out, bytes_of(decoded));
		if (!decoded) {
			complain("out of memory; nothing was sent");
			rc = EXIT_FAILED;
		}
		curl_free(decoded);
		at = value + len;
	}
	buf_put_char(out, '}');
	return rc;
}

/* *limit stays 0, which selects all, without --limit. */
static int take_limit(const char *text, uint64_t *limit)
{
	if (!text ||
	    (decimal_read(bytes_of(text), LIMIT_MAX, limit) && *limit > 0))
		return EXIT_OK;
	complain("--limit must be a number from 1 to %d, not \"%s\"", LIMIT_MAX,
		 text);
	return EXIT_USAGE;
}

static int make_dry_run(struct cli_job *job, const struct order *o,
			const struct filter *filter)
{
	struct cli *c = job->cli;
	uint64_t limit = 0;
	struct buf body;
	struct url u;
	int rc = take_limit(filter->limit, &limit);

	if (rc != EXIT_OK)
		return rc;
	buf_init(&body, &c->arena.as_mem);
	buf_printf(&body, "{\"action\":\"%s\",", o->what);
	if (limit > 0)
		buf_printf(&body, "\"limit\":%" PRIu64 ",", limit);
	buf_put_text(&body, "\"filter\":");
	rc = put_filter_object(c, &body, filter);
	buf_put_char(&body, '}');
	if (rc != EXIT_OK)
		return rc;
	url_init(&u, c, "/api/v1/jobs");
	url_param(&u, "dry_run", "1");
	u.dry = true;
	rc = ask(c, &u, &body, &job->state);
	if (rc != EXIT_OK)
		return rc;
	job->id = arena_text(&c->arena, json_string(job->state.json, "id"));
	return follow_job(job, "dry run");
}

static void print_applications_matched(struct cli *c, const cJSON *job)
{
	const cJSON *all = json_member(job, "applications"), *one;
	const char *between = "by application: ";

	cJSON_ArrayForEach(one, all)
	{
		const struct bytes name = json_string(one, "application");

		buf_put_text(&c->out, between);
		put_safe(&c->out, json_is_null(one, "application")
					  ? BYTES("(other)")
				  : name.len > 0 ? name
						 : BYTES("(none)"));
		buf_printf(&c->out, " %" PRIu64, json_count(one, "matched"));
		between = ", ";
	}
	if (cJSON_GetArraySize(all) > 0)
		buf_put_char(&c->out, '\n');
	if (json_count(job, "by_digits") > 0)
		buf_printf(
			&c->out,
			"matched only by the last digits of the xid: %" PRIu64
			"\n",
			json_count(job, "by_digits"));
}

static int print_selection(struct cli_job *job)
{
	static const struct table_column columns[] = {
		{ "XID", "xid", cell_xid },
		{ "STATUS", "status", cell_text },
		{ "NAME", "name", cell_text },
	};
	uint64_t matched = job_count(job, "matched");
	struct cli *c = job->cli;
	struct answer a;
	const cJSON *r;
	struct table t;
	int rc = request_results(job, NULL, NULL,
				 matched > ROWS_SHOWN ? "20" : "100", &a);

	table_init_columns(&t, c, columns, ARRAY_LEN(columns));
	cJSON_ArrayForEach(r, json_member(a.json, "results"))
		table_add_row(&t, r);
	answer_free(&a);
	if (rc != EXIT_OK)
		return rc;
	table_print_transactions(&t);
	if (matched > ROWS_SHOWN)
		buf_printf(&c->out, "and %" PRIu64 " more\n", matched - 20);
	if (job_count(job, "total") > matched)
		buf_printf(&c->out,
			   "these are the first %" PRIu64 " of %" PRIu64
			   " matches (see --limit)\n",
			   matched, job_count(job, "total"));
	print_applications_matched(c, job->state.json);
	print_present_counts(c, job->state.json);
	return EXIT_OK;
}

static int confirm_job(struct cli_job *job, struct order *o)
{
	struct buf question;
	int rc;

	/* Nobody reads the preview of a script, whose "4711" may have meant an order. */
	if (o->yes && job_count(job, "by_digits") > 0 &&
	    strcmp(o->what, "retry") != 0) {
		complain(
			"--text also matches the last digits of an xid; nothing was done, so omit --yes, give at least 6 digits of the xid, or use --business-key");
		return EXIT_USAGE;
	}
	buf_init(&question, &o->cli->arena.as_mem);
	if (job_count(job, "refused") > 0)
		buf_printf(&question, "%" PRIu64 " would be refused. ",
			   job_count(job, "refused"));
	buf_printf(&question, "Proceed with %s on these %" PRIu64 "?",
		   o->command, job_count(job, "matched"));
	o->care = CARE_SURE; /* a bulk action is never harmless */
	rc = order_confirm(o, buf_text(&question));
	return rc == EXIT_OK ? order_reason(o) : rc;
}

/* Starts the job and waits for it. Control-C cancels it. */
static int start_job(struct cli_job *job, const struct order *o)
{
	struct cli *c = job->cli;
	bool held, interrupted, refused;
	int rc = cli_flush(c);

	if (rc != EXIT_OK)
		return rc;
	held = interrupt_begin(c);
	rc = request_job(job, "start", o->reason, true);
	refused =
		rc == EXIT_USAGE || rc == EXIT_NOT_FOUND || rc == EXIT_REFUSED;
	if (rc == EXIT_OK)
		rc = follow_job(job, o->what);
	interrupted = is_interrupted(c);
	if (held)
		interrupt_end(c, false);
	if (interrupted && rc != EXIT_OK)
		rc = request_job(job, "cancel", "interrupted by Control-C",
				 false);
	if (rc == EXIT_OK && !json_flag(job->state.json, "dry_run")) {
		rc = report_outcome(job);
	} else if (!refused) {
		complain("the outcome is unknown: job %s may still be running; "
			 "see treaty job watch %s",
			 job->id, job->id);
		rc = EXIT_FAILED;
	}
	if (interrupted && cli_flush(c) == EXIT_OK)
		(void)raise(SIGINT);
	return rc;
}

int job_run_all(struct order *o, const struct filter *filter)
{
	struct cli_job job = { .cli = o->cli };
	int rc = make_dry_run(&job, o, filter);
	bool none = job_count(&job, "matched") == 0;

	if (rc == EXIT_OK && !json_is_null(job.state.json, "cancelled_by")) {
		complain("the dry run was cancelled; nothing was done");
		rc = EXIT_FAILED;
	}
	if (rc == EXIT_OK && !o->cli->json && !none)
		rc = print_selection(&job);
	if (rc == EXIT_OK && none && !o->cli->json) {
		buf_put_text(&o->cli->out, "no matching transactions\n");
	} else if (rc == EXIT_OK && (none || o->dry_run)) {
		cJSON_ReplaceItemInObject(job.state.json, "dry_run",
					  cJSON_CreateBool(o->dry_run));
		rc = report_outcome(&job);
	} else if (rc == EXIT_OK) {
		rc = confirm_job(&job, o);
		if (rc == EXIT_OK)
			rc = start_job(&job, o);
	}
	if (rc == EXIT_OK && none)
		filter_report_range(o->cli, filter->since, filter->until,
				    o->cli->json);
	answer_free(&job.state);
	return rc;
}

/* ---- treaty job ---- */

static void print_jobs(struct cli *c, const cJSON *answer)
{
	static const struct table_column columns[] = {
		{ "ID", "id", cell_text },
		{ "STARTED", "created", cell_text },
		{ "ACTION", "action", cell_text },
		{ "STATE", "state", cell_text },
		{ "MATCHED", "matched", cell_count },
		{ "DONE", "done", cell_count },
		{ "REFUSED", "refused", cell_count },
		{ "ACTOR", "actor", cell_text },
		{ "REASON", "reason", cell_text },
	};
	const cJSON *jobs = json_member(answer, "jobs");

	if (cJSON_GetArraySize(jobs) == 0)
		buf_put_text(&c->out, "no jobs\n");
	else
		print_table(c, columns, ARRAY_LEN(columns), jobs, NULL);
}

int command_job_list(struct cli *c, const struct args *)
{
	return show_path(c, "/api/v1/jobs", print_jobs);
}

static void print_job(struct cli_job *job)
{
	static const char *const members[][2] = {
		{ "id", "job" },        { "action", "action" },
		{ "state", "state" },   { "actor", "actor" },
		{ "reason", "reason" }, { "created", "started" },
		{ "ended", "ended" },   { "cancelled_by", "cancelled by" },
	};
	const cJSON *state = job->state.json, *member;
	struct cli *c = job->cli;

	if (c->json) {
		answer_pass(c, &job->state);
		return;
	}
	for (size_t i = 0; i < ARRAY_LEN(members); i++) {
		if (json_is_null(state, members[i][0]))
			continue;
		buf_printf(&c->out, "%-14s", members[i][1]);
		put_safe(&c->out, json_string(state, members[i][0]));
		buf_put_char(&c->out, '\n');
	}
	cJSON_ArrayForEach(member, json_member(state, "filter"))
	{
		char *value = cJSON_PrintUnformatted(member);

		buf_printf(&c->out, "%-14s", "filter");
		put_safe(&c->out, bytes_of(member->string));
		buf_put_char(&c->out, '=');
		put_safe(&c->out, bytes_of(value));
		buf_put_char(&c->out, '\n');
		cJSON_free(value);
	}
	print_counts(c, state);
}

int command_job_show(struct cli *c, const struct args *args)
{
	struct cli_job job = { .cli = c, .id = args->words[0] };
	int rc;

	rc = request_job(&job, NULL, NULL, false);
	if (rc == EXIT_OK)
		print_job(&job);
	answer_free(&job.state);
	return rc;
}

int command_job_watch(struct cli *c, const struct args *args)
{
	struct cli_job job = { .cli = c, .id = args->words[0] };
	int rc;

	rc = request_job(&job, NULL, NULL, false);
	if (rc == EXIT_OK && follow_job(&job, "job") != EXIT_OK)
		rc = EXIT_FAILED;
	if (rc == EXIT_OK) {
		print_job(&job);
		rc = job_exit_status(&job);
	}
	answer_free(&job.state);
	return rc;
}

int command_job_cancel(struct cli *c, const struct args *args)
{
	struct cli_job job = { .cli = c, .id = args->words[0] };
	int rc;

	rc = request_job(&job, "cancel", args_text(args, "reason"), false);
	if (rc == EXIT_OK)
		print_job(&job);
	if (rc == EXIT_OK && json_is_null(job.state.json, "cancelled_by")) {
		complain("job %s had already completed", job.id);
		rc = EXIT_REFUSED;
	}
	answer_free(&job.state);
	return rc;
}

int command_job_results(struct cli *c, const struct args *args)
{
	const char *after = args_text(args, "after");
	const char *limit = args_text(args, "limit");
	const bool all = args_flag(args, "all");
	struct cli_job job = { .cli = c, .id = args->words[0] };
	int rc;

	rc = request_job(&job, NULL, NULL, false);
	while (rc == EXIT_OK) {
		struct answer a;

		rc = request_results(&job, args_text(args, "outcome"), after,
				     all && !limit ? "1000" : limit, &a);
		if (rc == EXIT_OK && c->json)
			answer_pass(c, &a);
		else if (rc == EXIT_OK)
			print_result_rows(c, a.json,
					  json_flag(job.state.json, "dry_run"));
		if (!all && !c->json)
			print_next(c, a.json, "after");
		after = all ? next_cursor(c, a.json) : NULL;
		answer_free(&a);
		if (rc == EXIT_OK)
			rc = cli_flush(c);
		if (!after)
			break;
	}
	answer_free(&job.state);
	return rc;
}
