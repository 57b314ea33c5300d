#include "tc/door/http/route/show.h"

#include "base/credential.h"
#include "tc/door/http/archive.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/route/agent.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/transaction.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"

/*
 * GET /api/v1/transactions/{xid}. An unfinished one comes from the core with
 * its branches; a finished one from the archive; one that the archive has
 * dropped may still have a tombstone. Of another owner's work, a service gets only
 * the status.
 */

/* What is known of its course besides the lines of its history. */
struct course {
	int kind; /* enum gtx_kind; < 0: not known */
	uint64_t began_ms, ended_ms;
	enum gtx_status status;
	enum end_mark mark;
	uint64_t owner; /* owner_hash() */
};

struct parts {
	struct json *json;
	struct bytes coordinator;
	struct course *course;
	bool run; /* what the archive kept of a saga's run belongs here */
	const struct agent_rows *agents;
	struct arena *arena;
	int rc;
};

void http_put_run(struct json *j, struct bytes run)
{
	if (run.len > 0 && json_valid(run))
		json_raw(j, "run", run);
	else
		json_null(j, "run");
}

/* Copies an object with "abandoned" in place of its member `name`. */
static void put_abandoned(struct buf *out, struct bytes object,
			  struct bytes name);

static bool is_settled(struct bytes task)
{
	static const char *const states[] = { "\"done\"", "\"refused\"",
					      "\"unknown\"", "\"skipped\"",
					      "\"dropped\"" };
	struct bytes key, value;
	struct json_walk w;

	for (json_walk_init(&w, task); json_walk(&w, &key, &value);)
		for (size_t i = 0; i < ARRAY_LEN(states); i++)
			if (bytes_equal(key, BYTES("\"is\"")) &&
			    bytes_equal(value, bytes_of(states[i])))
				return true;
	return false;
}

static void put_abandoned_path(struct buf *out, struct bytes path)
{
	struct bytes key, task;
	struct json_walk w;
	size_t n = 0;

	buf_put_char(out, '[');
	for (json_walk_init(&w, path); json_walk(&w, &key, &task);) {
		buf_put_text(out, n++ ? "," : "");
		if (is_settled(task))
			buf_put(out, task);
		else
			put_abandoned(out, task, BYTES("\"is\""));
	}
	buf_put_char(out, ']');
}

static void put_abandoned(struct buf *out, struct bytes object,
			  struct bytes name)
{
	struct bytes key, value;
	struct json_walk w;
	size_t n = 0;

	buf_put_char(out, '{');
	for (json_walk_init(&w, object); json_walk(&w, &key, &value);) {
		if (bytes_equal(key, BYTES("\"failing\"")))
			continue;
		buf_put_text(out, n++ ? "," : "");
		buf_put(out, key);
		buf_put_char(out, ':');
		if (bytes_equal(key, name))
			buf_put_text(out, "\"abandoned\"");
		else if (bytes_equal(key, BYTES("\"path\"")))
			put_abandoned_path(out, value);
		else
			buf_put(out, value);
	}
	buf_put_char(out, '}');
}

/* The archive has a force-completed run as it stood, such as "hung". */
void http_put_archived_run(void *json, const struct archive *gtx)
{
	struct json *j = json;
	struct buf run;

	if (gtx->mark == END_CONFIRMED || gtx->detail.len == 0 ||
	    !json_valid(gtx->detail)) {
		http_put_run(j, gtx->detail);
		return;
	}
	buf_init(&run, j->out->mem);
	put_abandoned(&run, gtx->detail, BYTES("\"status\""));
	if (buf_error(&run) == OK)
		http_put_run(j, buf_bytes(&run));
	else
		j->out->error = E_NOMEM;
	buf_fini(&run);
}

static void each_branch(void *ctx, struct branch_view branch)
{
	struct parts *parts = ctx;

	const struct agent_row *agent = agent_rows_find(
		parts->agents, branch.application, branch.instance);

	view_branch(parts->json, &branch, agent ? agent->agent.address : NULL);
}

static void each_past(void *ctx, struct branch_view branch)
{
	view_branch(ctx, &branch, "");
}

static void the_archived(void *ctx, const struct archive *gtx)
{
	struct parts *parts = ctx;

	*parts->course = (struct course){ .kind = (int)gtx->kind,
					  .began_ms = gtx->began_wall_ms,
					  .ended_ms = gtx->ended_wall_ms,
					  .status = gtx->status,
					  .mark = gtx->mark };
	view_archived(parts->json, parts->coordinator, gtx);
	view_unconfirmed(parts->json, gtx->unconfirmed);
	if (parts->run)
		http_put_archived_run(parts->json, gtx);
	json_array(parts->json, "branches");
	parts->rc = archive_branches(gtx, parts->arena, each_past, parts->json);
	json_end(parts->json);
	if (parts->rc == OK)
		parts->rc =
			archive_owner(gtx, parts->arena, &parts->course->owner);
}

/* The branches are handed out during core_show(), its own view is only there
 * at the end: so they are written aside, and put behind it. */
static int show_unfinished(const struct http_api *api, struct http_call *call,
			   struct json *j, struct course *course,
			   const struct bytes *run)
{
	const struct door_port *port = api->port;
	struct gtx_view gtx;
	struct buf branches;
	struct json inner;
	struct agent_rows agents;
	struct parts parts = { .json = &inner, .agents = &agents };
	int rc = agent_rows_read(&agents, api, call->arena);

	if (rc != OK)
		return rc;
	buf_init(&branches, &call->arena->as_mem);
	json_init(&inner, &branches);
	json_array(&inner, NULL);
	rc = core_show(port->core(port->ctx), call->number,
		       port->now_ms(port->ctx), &gtx, each_branch, &parts);
	if (rc != OK)
		return rc;
	json_end(&inner);
	*course = (struct course){ .kind = (int)gtx.kind,
				   .began_ms = gtx.began_wall_ms,
				   .status = gtx.status,
				   .owner = owner_hash(gtx.owner) };
	view_gtx(j, port->coordinator, &gtx);
	json_null(j, "unconfirmed");
	if (run)
		http_put_run(j, *run);
	json_raw(j, "branches", buf_bytes(&branches));
	return buf_error(&branches);
}

static int show_finished(const struct http_api *api, struct http_call *call,
			 struct json *j, struct course *course)
{
	const struct door_port *port = api->port;
	const struct core *core = port->core(port->ctx);
	struct parts parts = { .json = j,
			       .coordinator = port->coordinator,
			       .course = course,
			       .run = course->kind == KIND_SAGA,
			       .arena = call->arena };
	int rc = store_archived_one(port->store(port->ctx), call->number,
				    the_archived, &parts);

	if (rc == E_NOTFOUND &&
	    core_outcome(core, call->number, &course->status) == OK) {
		course->mark = core_end_mark(core, call->number);
		course->owner = core_tombstone_owner(core, call->number);
		view_outcome(j, port->coordinator, call->number, course->status,
			     course->mark);
		json_null(j, "unconfirmed");
		if (parts.run)
			json_null(j, "run");
		json_array(j, "branches");
		json_end(j);
		rc = OK;
	}
	return rc == OK ? parts.rc : rc;
}

struct own_orphans {
	struct json *json;
	const struct core *core;
	struct bytes xid;
	size_t n;
};

static void put_own_orphan(void *ctx, struct orphaned_view v)
{
	struct own_orphans *own = ctx;

	if (!bytes_equal(v.captured, own->xid))
		return;
	if (own->n++ == 0)
		json_array(own->json, "orphaned");
	json_object(own->json, NULL);
	json_masked(own->json, "resource", v.resource);
	view_database(own->json, core_database(own->core, v.resource));
	if (v.reason)
		json_text(own->json, "reason", bytes_of(v.reason));
	json_end(own->json);
}

/* The databases in which its captured rows are still locked, whatever its status says. */
static void show_orphans(const struct door_port *port, struct bytes xid,
			 struct json *j)
{
	struct own_orphans own = { j, port->core(port->ctx), xid, 0 };

	(void)core_orphaned(own.core, port->now_ms(port->ctx), put_own_orphan,
			    &own);
	if (own.n > 0)
		json_end(j);
}

/* ---- its course ---- */

struct lines {
	struct json *history, *timeline;
	uint64_t number;
	bool ended; /* a line says so */
};

static void each_line(void *ctx, const struct history *line)
{
	struct lines *lines = ctx;

	lines->ended |= line->kind == HISTORY_ENDED;
	view_history(lines->history, line);
	view_timeline(lines->timeline, line);
}

static void put_point(struct lines *lines, enum history_kind kind,
		      uint64_t wall_ms, const char *text)
{
	const struct history line = { .gtx = lines->number,
				      .wall_ms = wall_ms,
				      .kind = kind,
				      .text = bytes_of(text) };

	view_timeline(lines->timeline, &line);
}

/* `history` is what was written down; `timeline` also has the beginning and the
 * end, which for all but sagas stand elsewhere. */
static int show_history(const struct http_api *api, struct http_call *call,
			struct json *j, const struct course *course)
{
	const struct door_port *port = api->port;
	struct json timeline;
	struct lines lines = { j, &timeline, call->number, false };
	struct buf aside;
	int rc;

	buf_init(&aside, &call->arena->as_mem);
	json_init(&timeline, &aside);
	json_array(&timeline, NULL);
	/* That of a saga is the first line. */
	if (course->kind != KIND_SAGA && course->began_ms)
		put_point(&lines, HISTORY_BEGUN, course->began_ms, "begun");
	json_array(j, "history");
	rc = store_history(port->store(port->ctx), call->number, each_line,
			   &lines);
	json_end(j);
	if (!lines.ended && course->ended_ms)
		put_point(&lines, HISTORY_ENDED, course->ended_ms,
			  gtx_status_name((int)course->status));
	json_end(&timeline);
	json_raw(j, "timeline", buf_bytes(&aside));
	return rc == OK ? buf_error(&aside) : rc;
}

/* The numbers of a store begin at one of many places, all above this, and those
 * of an old one with 1. So what is typed as a small number alone, and was not
 * given, is of no life of the coordinator: it is a mistake. */
#define NUMBER_MIN UINT64_C(1000000000)

static bool is_none(struct bytes text)
{
	uint64_t number;

	return http_number(text, NUMBER_MIN - 1, &number);
}

static void say_unknown(const struct http_api *api,
			const struct http_call *call,
			struct http_answer *answer, int kind)
{
	const struct door_port *port = api->port;
	struct bytes text = http_trim(call->vars[0]);

	if (core_gave(port->core(port->ctx), call->number))
		http_problem(answer, PROBLEM_NO_TRANSACTION,
			     "the coordinator has no record of %s %.*s; its "
			     "outcome cannot be inferred from this, because "
			     "records of completed transactions expire",
			     kind < 0 ? "transaction"
				      : view_kind((enum gtx_kind)kind),
			     SHORT(call->xid));
	else if (is_none(text))
		http_problem(
			answer, PROBLEM_NO_TRANSACTION,
			"no such transaction: %.*s; an xid looks like "
			"%.*s:2718281828000000001, and the number alone is "
			"also accepted",
			SHORT(text), SHORT(port->coordinator));
	else
		http_problem(
			answer, PROBLEM_OTHER_LIFE,
			"the outcome of transaction %.*s is unknown: it is "
			"not recorded, and began before treatyd restarted "
			"or its store was replaced or restored",
			SHORT(call->xid));
}

/* Everything but the history, as long as it is of the right kind. */
static int show(const struct http_api *api, struct http_call *call,
		struct json *j, int want, const struct bytes *run,
		struct course *course)
{
	int rc;

	*course = (struct course){ .kind = want };
	rc = show_unfinished(api, call, j, course, run);
	if (rc == E_NOTFOUND)
		rc = show_finished(api, call, j, course);
	return rc == OK && want >= 0 && course->kind != want ? E_NOTFOUND : rc;
}

/* Replaces the answer. A saga's route refuses, since a missing run would pass for an empty result. */
static void show_status_only(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer, int kind,
			     const struct course *course)
{
	static const char *const lists[] = { "branches", "history",
					     "timeline" };
	struct json j;

	if (kind == KIND_SAGA) {
		http_problem(
			answer, PROBLEM_FORBIDDEN,
			"%.*s belongs to another service, so %.*s can only read its status, from /api/v1/transactions; " OWNER_REMEDY,
			SHORT(call->xid), SHORT(call->actor.name));
		return;
	}
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	view_outcome(&j, api->port->coordinator, call->number, course->status,
		     course->mark);
	json_bool(&j, "status_only", true);
	json_null(&j, "unconfirmed");
	for (size_t i = 0; i < ARRAY_LEN(lists); i++)
		json_raw(&j, lists[i], BYTES("[]"));
	json_end(&j);
}

enum http_verdict http_show_kind(const struct http_api *api,
				 struct http_call *call,
				 struct http_answer *answer, int kind,
				 const struct bytes *run)
{
	struct course course;
	struct json j;
	int rc;

	if (!http_which(api, call, answer))
		return HTTP_ANSWERED;
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	rc = show(api, call, &j, kind, run, &course);
	if (rc == E_NOTFOUND) {
		say_unknown(api, call, answer, kind);
		return HTTP_ANSWERED;
	}
	if (rc == OK && owner_excludes(course.owner, call->actor.name,
				       http_read_reach(call))) {
		show_status_only(api, call, answer, kind, &course);
		return HTTP_ANSWERED;
	}
	if (rc == OK) {
		show_orphans(api->port, call->xid, &j);
		rc = show_history(api, call, &j, &course);
	}
	json_end(&j);
	if (rc == E_NOMEM)
		return http_no_memory(answer);
	if (rc != OK)
		http_store_problem(api, answer, rc);
	return HTTP_ANSWERED;
}

enum http_verdict http_show(const struct http_api *api, struct http_call *call,
			    struct http_answer *answer, struct request *request)
{
	(void)request;
	return http_show_kind(api, call, answer, -1, NULL);
}
