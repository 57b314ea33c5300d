#include "tc/host/telemetry/webhook_body.h"

#include "base/credential.h"
#include "base/json.h"
#include "base/trace_context.h"
#include "base/xid.h"
#include "tc/door/http/view.h"
#include "tc/host/telemetry/incident_text.h"

#include <inttypes.h>
#include <sodium.h>

#define BRANCHES_MAX 100 /* in one document */

void webhook_put_id(struct buf *out, struct bytes coordinator,
		    const struct gtx_view *gtx)
{
	xid_format(out, coordinator, gtx->number);
	buf_printf(out, "-%" PRIu64, gtx->hung_wall_ms);
}

struct branches {
	struct json *j;
	size_t n, left_out;
	struct bytes error; /* of the first that hangs */
};

static bool is_hung(enum branch_status s)
{
	return s == BRANCH_COMMIT_UNRETRYABLE ||
	       s == BRANCH_ROLLBACK_UNRETRYABLE || s == BRANCH_STOP_RETRY;
}

static void put_branch(void *ctx, struct branch_view v)
{
	struct branches *b = ctx;

	if (b->n == BRANCHES_MAX) {
		b->left_out++;
		return;
	}
	b->n++;
	if (b->error.len == 0 && is_hung(v.status))
		b->error = v.last_error;
	json_object(b->j, NULL);
	json_id(b->j, "id", v.id);
	json_text(b->j, "mode", bytes_of(branch_mode_name((int)v.mode)));
	json_masked(b->j, "resource", v.resource);
	json_text(b->j, "application", v.application);
	json_text(b->j, "status", bytes_of(branch_status_name((int)v.status)));
	json_bool(b->j, "hung", is_hung(v.status));
	json_number(b->j, "attempts", v.attempts);
	json_masked_or_null(b->j, "last_error", v.last_error);
	json_end(b->j);
}

/* `page` is below the console. */
static void put_link(struct json *j, const char *console_url, const char *page,
		     struct bytes xid)
{
	struct buf link;

	if (console_url[0] == '\0')
		return;
	buf_init(&link, j->out->mem);
	buf_put_text(&link, console_url);
	while (link.len > 0 && link.data[link.len - 1] == '/')
		link.len--;
	buf_put_text(&link, page);
	buf_put(&link, xid);
	if (buf_error(&link) == OK)
		json_text(j, "link", buf_bytes(&link));
	else
		j->out->error = E_NOMEM;
	buf_fini(&link);
}

static void put_facts(struct json *j, struct bytes xid,
		      const struct gtx_view *v)
{
	static const char *const kinds[] = { [KIND_PLAIN] = "plain",
					     [KIND_MESSAGE] = "message",
					     [KIND_SAGA] = "saga" };
	char trace[TRACE_TEXT];

	json_text(j, "xid", xid);
	json_text(j, "status", bytes_of(gtx_status_name((int)v->status)));
	json_text(j, "kind", bytes_of(kinds[v->kind]));
	json_text(j, "name", v->name);
	json_text(j, "application", v->application);
	json_id(j, "began_ms", v->began_wall_ms);
	if (v->hung_wall_ms)
		json_id(j, "since_ms", v->hung_wall_ms);
	else
		json_null(j, "since_ms");
	json_text_or_null(j, "traceparent", trace_format(&v->trace, trace));
}

static void put_document(struct buf *out, const struct core *core,
			 struct bytes coordinator, const char *console_url,
			 uint64_t now_ms, uint64_t wall_ms,
			 const struct gtx_view *v)
{
	struct json j;
	struct branches b = { .j = &j };
	struct gtx_view again;
	struct buf id, xid;

	buf_init(&id, out->mem);
	buf_init(&xid, out->mem);
	webhook_put_id(&id, coordinator, v);
	xid_format(&xid, coordinator, v->number);
	json_init(&j, out);
	json_object(&j, NULL);
	json_text(&j, "id", buf_bytes(&id));
	json_text(&j, "type", BYTES("transaction.hung"));
	json_id(&j, "sent_ms", wall_ms);
	put_facts(&j, buf_bytes(&xid), v);
	put_link(&j, console_url, "/console/transactions/", buf_bytes(&xid));
	json_array(&j, "branches");
	(void)!core_show(core, v->number, now_ms, &again, put_branch, &b);
	json_end(&j);
	json_number(&j, "branches_left_out", b.left_out);
	if (b.error.len == 0)
		b.error = v->last_error;
	json_text(
		&j, "why",
		b.error.len
			? b.error
			: BYTES("the transaction needs an operator; see its branches"));
	json_end(&j);
	if (buf_error(&id) != OK || buf_error(&xid) != OK)
		out->error = E_NOMEM;
	buf_fini(&id);
	buf_fini(&xid);
}

static void no_branch(void *ctx, struct branch_view v)
{
	(void)ctx;
	(void)v;
}

int webhook_put_hung(struct buf *out, const struct core *core, uint64_t number,
		     struct bytes coordinator, const char *console_url,
		     uint64_t now_ms, uint64_t wall_ms, struct gtx_view *view)
{
	int rc = core_show(core, number, now_ms, view, no_branch, NULL);

	if (rc != OK)
		return rc;
	if (!gtx_status_hung((int)view->status) || view->stopped || view->told)
		return E_STATE;
	put_document(out, core, coordinator, console_url, now_ms, wall_ms,
		     view);
	return buf_error(out);
}

/* ---- incidents ---- */

const char *webhook_incident_type(const struct incident *incident, bool late)
{
	if (late)
		return incident->kind == CAUSE_BACKLOG ? "target.backlog"
						       : "resource.late";
	return incident->state == INCIDENT_OPEN ? "incident.opened"
						: "incident.resolved";
}

void webhook_put_incident_id(struct buf *out, struct bytes coordinator,
			     const struct incident *incident, bool late)
{
	buf_put(out, coordinator);
	if (late)
		buf_printf(out, "-%s-%" PRIx64 "-%" PRIu64,
			   incident->kind == CAUSE_BACKLOG ? "backlog" : "late",
			   incident->late_row, incident->since_wall_ms);
	else
		buf_printf(out, "-incident-%016" PRIx64 "-%" PRIu64 "-%s",
			   incident->id, incident->opened_wall_ms,
			   incident->state == INCIDENT_OPEN ? "opened"
							    : "resolved");
}

static void put_late_members(struct json *j, const struct incident *incident,
			     struct bytes coordinator, const char *console_url)
{
	json_text(j, "resource", buf_bytes(&incident->resource));
	json_id(j, "since_ms", incident->since_wall_ms);
	json_number(j, "transactions", incident->shown.n_late);
	view_xid(j, "oldest_xid", coordinator, incident->shown.oldest);
	put_link(j, console_url, "/console/transactions?late=1", BYTES(""));
	json_text(j, "why", incident_error(incident));
}

struct backlog_search {
	const struct core *core;
	uint64_t cause;
	struct backlog_view found;
};

static void find_backlog(void *ctx, const struct backlog_view *v)
{
	struct backlog_search *search = ctx;

	if (core_cause_id(search->core, CAUSE_BACKLOG, v->target) ==
	    search->cause)
		search->found = *v;
}

/* The numbers are 0 if the backlog has drained since the last scan. */
static void put_backlog_members(struct json *j, const struct core *core,
				const struct incident *incident)
{
	struct backlog_search search = { .core = core, .cause = incident->id };

	core_backlogs(core, find_backlog, &search);
	json_text(j, "target", buf_bytes(&incident->resource));
	json_id(j, "since_ms", incident->since_wall_ms);
	json_number(j, "transactions", search.found.transactions);
	json_number(j, "transactions_limit", search.found.transactions_limit);
	json_number(j, "bytes", search.found.bytes);
	json_number(j, "bytes_limit", search.found.bytes_limit);
}

void webhook_put_incident(struct buf *out, const struct core *core,
			  const struct incident *incident, bool late,
			  struct bytes id, struct bytes coordinator,
			  const char *console_url, uint64_t wall_ms)
{
	struct json j;

	json_init(&j, out);
	json_object(&j, NULL);
	json_text(&j, "id", id);
	json_text(&j, "type", bytes_of(webhook_incident_type(incident, late)));
	json_id(&j, "sent_ms", wall_ms);
	json_text(&j, "coordinator", coordinator);
	if (late && incident->kind == CAUSE_BACKLOG) {
		put_backlog_members(&j, core, incident);
	} else if (late) {
		put_late_members(&j, incident, coordinator, console_url);
	} else {
		put_link(&j, console_url, "/console/", BYTES(""));
		json_object(&j, "incident");
		incident_put_json(&j, incident, coordinator, wall_ms);
		json_end(&j);
	}
	json_end(&j);
}

/* ---- tests ---- */

void webhook_put_test(struct buf *out, struct bytes coordinator,
		      struct bytes id, struct bytes actor, uint64_t wall_ms)
{
	struct json j;

	json_init(&j, out);
	json_object(&j, NULL);
	json_text(&j, "id", id);
	json_text(&j, "type", BYTES("test"));
	json_id(&j, "sent_ms", wall_ms);
	json_text(&j, "coordinator", coordinator);
	json_text(&j, "asked_by", actor);
	json_text(&j, "text",
		  BYTES("test alert from Treaty; no action is needed"));
	json_end(&j);
}

void webhook_put_signature(struct buf *out, struct bytes secret,
			   uint64_t seconds, struct bytes body)
{
	crypto_auth_hmacsha256_state state;
	uint8_t mac[crypto_auth_hmacsha256_BYTES];
	char hex[2 * sizeof mac];
	struct buf stamp;

	buf_init(&stamp, out->mem);
	buf_printf(&stamp, "%" PRIu64 ".", seconds);
	crypto_auth_hmacsha256_init(&state, secret.data, secret.len);
	crypto_auth_hmacsha256_update(&state, stamp.data, stamp.len);
	crypto_auth_hmacsha256_update(&state, body.data, body.len);
	crypto_auth_hmacsha256_final(&state, mac);
	sodium_memzero(&state, sizeof state);
	trace_hex(hex, mac, sizeof mac);
	if (buf_error(&stamp) != OK)
		out->error = E_NOMEM;
	buf_printf(out, "Treaty-Signature: t=%" PRIu64 ",v1=%.*s", seconds,
		   (int)sizeof hex, hex);
	buf_fini(&stamp);
}
