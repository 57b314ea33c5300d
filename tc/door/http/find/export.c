#include "tc/door/http/find/export.h"

#include "base/instant.h"
#include "base/log.h"
#include "tc/core/parts/match.h"
#include "tc/door/http/events.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/find/audit_page.h"
#include "tc/door/http/find/csv.h"
#include "tc/door/http/find/tx_cursor.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/routes.h"

#define PAGE_ROWS     250
#define STORE_WAIT_MS 30000

static const struct csv_column tx_columns[] = {
	{ "xid", true },
	{ "business_key", false },
	{ "name", false },
	{ "application", false },
	{ "kind", true },
	{ "status", true },
	{ "finished", true },
	{ "began_at", true },
	{ "ended_at", true },
	{ "age_ms", true },
	{ "branch_count", true },
	{ "ended", true },
	{ "machine", false },
	{ "version", false },
	{ "why", false },
	{ "last_error", false },
	{ "rollback_reason", false },
};

/* The xid of a refused action is whatever its caller sent. */
static const struct csv_column audit_columns[] = {
	{ "id", true },      { "at", true },      { "actor", false },
	{ "action", false }, { "xid", false },    { "branch", false },
	{ "outcome", true }, { "reason", false }, { "change", false },
};

static const struct export_subject {
	const char *name;
	const struct csv_column *columns;
	size_t n_columns;
} subjects[] = {
	[PAGE_OF_ARCHIVE] = { "transactions", tx_columns,
			      ARRAY_LEN(tx_columns) },
	[PAGE_OF_AUDIT_LOG] = { "audit", audit_columns,
				ARRAY_LEN(audit_columns) },
};

struct http_export {
	const struct door_port *port;
	enum page_source source;
	bool as_json;
	uint64_t wall_ms; /* of the request */
	const char *disposition;
	struct tx_cursor transactions;
	struct audit_filter audit;

	struct buf page; /* a JSON array */
	uint64_t rows;   /* written so far */
	struct store_inquiry *inquiry;
	uint64_t asked_ms;
};

static bool reads_store(const struct http_export *x)
{
	return x->source == PAGE_OF_AUDIT_LOG || x->transactions.finished;
}

/* ---- the document ---- */

static void put_export_head(const struct http_export *x, struct buf *out)
{
	const struct export_subject *s = &subjects[x->source];

	if (x->as_json) {
		buf_printf(out, "{\"%s\":[", s->name);
		return;
	}
	buf_put_text(out,
		     "\xef\xbb\xbf"); /* or Excel would not read it as UTF-8 */
	csv_put_heads(out, s->columns, s->n_columns);
	buf_put_text(out, "end_of_export");
}

/* A row is ended by whatever follows it, so that the last one can get the end mark. */
static void put_export_rows(struct http_export *x, struct buf *out)
{
	const struct export_subject *s = &subjects[x->source];
	struct bytes none, row;
	struct json_walk walk;

	json_walk_init(&walk, buf_bytes(&x->page));
	while (json_walk(&walk, &none, &row)) {
		if (x->as_json) {
			buf_put_text(out, x->rows > 0 ? ",\n" : "\n");
			buf_put(out, row);
		} else {
			buf_put_text(out, "\r\n");
			csv_put_object(out, s->columns, s->n_columns, row);
		}
		x->rows++;
	}
}

/* Without rows, an empty one carries the end mark. */
static void reach_end_cell(const struct http_export *x, struct buf *out)
{
	const struct export_subject *s = &subjects[x->source];

	if (x->rows > 0)
		return;
	buf_put_text(out, "\r\n");
	csv_put_object(out, s->columns, s->n_columns, BYTES("{}"));
}

static void put_export_end(const struct http_export *x, uint64_t reach,
			   struct buf *out)
{
	uint64_t since = x->source == PAGE_OF_ARCHIVE
				 ? x->transactions.filter.since_wall_ms
				 : x->audit.since_wall_ms;
	struct json j;

	if (x->as_json) {
		buf_put_text(out, "\n],");
		json_init(&j, out);
		j.closes[j.depth++] = '}'; /* put_export_head() opened it */
		if (reads_store(x))
			page_put_reach(&j, x->source, reach);
		json_number(&j, "count", x->rows);
		json_bool(&j, "complete", true);
		json_end(&j);
		buf_put_char(out, '\n');
		return;
	}
	/* An empty archive or log may have dropped all of its records. */
	if (reach == 0 && reads_store(x))
		reach = x->wall_ms;
	reach_end_cell(x, out);
	buf_put_text(out, "complete");
	if (reach > since) {
		buf_put_text(out, " since ");
		instant_put(out, reach);
	}
	buf_put_text(out, "\r\n");
}

void http_export_abandon(struct http_export *x, const char *why,
			 struct buf *out)
{
	LOG_WARN("an export was broken off", LOG_S("why", why),
		 LOG_U("rows", x->rows));
	if (x->as_json) {
		/* The object stays open, so that no parser accepts it. */
		buf_printf(out, "\n],\"complete\":false,\"error\":\"%s\"\n",
			   why);
		return;
	}
	reach_end_cell(x, out);
	buf_printf(out, "incomplete: %s\r\n", why);
}

/* ---- reading ---- */

/* The reach is read last, since old rows may be dropped while the export runs. */
static int read_export_page(struct http_export *x, struct page_end *end,
			    uint64_t *reach)
{
	struct json j;
	int rc;

	buf_clear(&x->page);
	json_init(&j, &x->page);
	json_array(&j, NULL);
	rc = x->source == PAGE_OF_AUDIT_LOG
		     ? audit_page_read(x->port, &x->audit, &j, end)
		     : tx_cursor_read(&x->transactions, PAGE_ROWS, &j, end);
	json_end(&j);
	if (rc == OK && !end->more && reads_store(x))
		rc = page_read_reach(x->port, x->source, reach);
	return rc == OK ? buf_error(&x->page) : rc;
}

uint64_t http_export_due(const struct http_export *x)
{
	return x->inquiry && store_inquiry_waits(x->port->store(x->port->ctx),
						 x->inquiry)
		       ? x->asked_ms + STORE_WAIT_MS
		       : 0;
}

enum export_progress http_export_next(struct http_export *x, struct buf *out)
{
	struct store *store = x->port->store(x->port->ctx);
	uint64_t now_ms = x->port->now_ms(x->port->ctx);
	uint64_t reach = 0;
	struct page_end end = { 0 };
	int rc;

	if (http_export_due(x) > now_ms)
		return EXPORT_GOES_ON;
	if (!x->inquiry)
		x->asked_ms = now_ms;
	store_inquire(store, &x->inquiry,
		      now_ms - x->asked_ms >= STORE_WAIT_MS);
	rc = read_export_page(x, &end, &reach);
	if (store_inquired(store))
		return EXPORT_GOES_ON;
	store_inquiry_end(store, &x->inquiry);
	if (rc != OK) {
		http_export_abandon(x,
				    rc == E_NOMEM
					    ? "treatyd ran out of memory"
					    : "the store could not be read",
				    out);
		return EXPORT_FAILED;
	}
	put_export_rows(x, out);
	x->transactions.filter.after = x->audit.before = end.next;
	if (end.more)
		return EXPORT_GOES_ON;
	put_export_end(x, reach, out);
	return EXPORT_COMPLETE;
}

const char *http_export_disposition(const struct http_export *x)
{
	return x->disposition;
}

void http_export_fini(struct http_export *x)
{
	if (x->inquiry)
		store_inquiry_end(x->port->store(x->port->ctx), &x->inquiry);
	tx_cursor_fini(&x->transactions);
	buf_fini(&x->page);
}

/* ---- the routes ---- */

static const char *take_export_param(void *ctx, struct target_param p)
{
	struct http_export *x = ctx;
	struct tx_cursor *c = &x->transactions;
	const char *want;
	bool known;

	if (bytes_equal(p.name, BYTES("format"))) {
		x->as_json = match_equal(p.value, BYTES("json"));
		return x->as_json || match_equal(p.value, BYTES("csv"))
			       ? NULL
			       : "csv or json";
	}
	if (x->source == PAGE_OF_AUDIT_LOG) {
		want = audit_page_take(&x->audit, p, x->wall_ms, &known);
		return known ? want : "one of format, " AUDIT_FILTER_NAMES;
	}
	if (bytes_equal(p.name, BYTES("state")))
		return filter_state(p.value, &c->unfinished, &c->finished)
			       ? NULL
			       : FILTER_STATE_WANTED;
	want = filter_take(&c->filter, p, x->wall_ms, &known);
	return known ? want : "one of format, state, " FILTER_NAMES;
}

/* attachment; filename="treaty-audit-20260301T080000Z.csv" */
static const char *name_export_file(const struct http_export *x,
				    struct arena *arena)
{
	struct buf text, time;

	buf_init(&text, &arena->as_mem);
	buf_init(&time, &arena->as_mem);
	instant_put(&time, x->wall_ms);
	buf_printf(&text, "attachment; filename=\"treaty-%s-",
		   subjects[x->source].name);
	for (size_t i = 0; i < time.len && time.data[i] != '.'; i++)
		if (time.data[i] != '-' && time.data[i] != ':')
			buf_put_char(&text, (char)time.data[i]);
	buf_printf(&text, "Z.%s\"", x->as_json ? "json" : "csv");
	return buf_error(&text) == OK ? buf_text(&text) : NULL;
}

static bool read_export_query(struct http_export *x, struct http_call *call,
			      struct http_answer *answer)
{
	struct tx_cursor *c = &x->transactions;
	const char *wrong;
	uint64_t number;

	c->filter.limit = x->audit.limit = PAGE_ROWS;
	x->audit.transactions_only =
		!auth_allows(&call->actor, ACTION_ADMINISTER);
	if (!query_read(call, answer, take_export_param, x))
		return false;
	/* The archive knows a transaction by its number only. The cursor excludes the
	 * higher numbers that end in the same digits. */
	if (tx_number_of_xid(x->port, c->filter.text, &number)) {
		size_t skip = x->port->coordinator.len + 1;

		c->filter.digits = (struct bytes){ c->filter.text.data + skip,
						   c->filter.text.len - skip };
		c->filter.text = BYTES("");
		c->filter.after = number + 1;
	}
	wrong = filter_only_unfinished(&c->filter);
	/* No completed transaction passes such a filter. */
	if (wrong && c->unfinished)
		c->finished = false;
	else if (wrong)
		filter_refuse_finished(answer, wrong);
	return !wrong || c->unfinished;
}

static enum http_verdict begin_export(const struct http_api *api,
				      struct http_call *call,
				      struct http_answer *answer,
				      enum page_source source)
{
	struct http_stream *stream = arena_alloc(call->arena, sizeof *stream);
	struct http_export *x = arena_alloc(call->arena, sizeof *x);
	uint64_t reach = 0;
	int rc = OK;

	if (!stream || !x)
		return http_no_memory(answer);
	*x = (struct http_export){
		.port = api->port,
		.source = source,
		.wall_ms = query_now(api, call),
		.transactions = { .port = api->port,
				  .filter = filter_any(),
				  .unfinished = true,
				  .finished = true },
	};
	if (!read_export_query(x, call, answer) ||
	    !http_stream_allowed(api, answer))
		return HTTP_ANSWERED;
	/* A store that is down gets a proper error, while the status is still open. */
	if (reads_store(x))
		rc = page_read_reach(api->port, source, &reach);
	if (rc != OK)
		return page_answered(api, answer, rc);
	x->disposition = name_export_file(x, call->arena);
	if (!x->disposition)
		return http_no_memory(answer);
	/* Neither allocates before the stream has begun. */
	tx_cursor_init(&x->transactions, answer->body.mem);
	buf_init(&x->page, answer->body.mem);
	(void)http_answer_json(answer, 200);
	if (!x->as_json)
		answer->type = "text/csv; charset=utf-8";
	if (bytes_equal(call->method, BYTES("HEAD")))
		return HTTP_ANSWERED;
	put_export_head(x, &answer->body);
	stream->exporting = x;
	answer->stream = stream;
	return HTTP_ANSWERED;
}

enum http_verdict http_export_transactions(const struct http_api *api,
					   struct http_call *call,
					   struct http_answer *answer,
					   struct request *request)
{
	(void)request;
	return begin_export(api, call, answer, PAGE_OF_ARCHIVE);
}

enum http_verdict http_export_audit(const struct http_api *api,
				    struct http_call *call,
				    struct http_answer *answer,
				    struct request *request)
{
	(void)request;
	return begin_export(api, call, answer, PAGE_OF_AUDIT_LOG);
}
