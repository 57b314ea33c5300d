#include "tc/door/http/view.h"

#include "base/credential.h"
#include "base/decimal.h"
#include "base/instant.h"
#include "base/lock_key.h"
#include "base/utf8.h"
#include "base/wire/payload.h"
#include "base/wire/sql_summary.h"
#include "base/xid.h"
#include "tc/door/http/archive.h"
#include "tc/door/participant.h"

/* ---- instants ---- */

void view_instant(struct buf *out, uint64_t wall_ms)
{
	instant_put(out, wall_ms);
}

void view_when(struct json *j, const char *key, uint64_t wall_ms)
{
	if (wall_ms == 0) {
		json_null(j, key);
		return;
	}
	json_raw(j, key, BYTES("\""));
	view_instant(j->out, wall_ms);
	buf_put_char(j->out, '"');
}

/* ---- transactions ---- */

void view_xid(struct json *j, const char *key, struct bytes coordinator,
	      uint64_t number)
{
	struct buf text;

	buf_init(&text, j->out->mem);
	xid_format(&text, coordinator, number);
	json_text(j, key, buf_bytes(&text));
	if (buf_error(&text) != OK)
		j->out->error = E_NOMEM;
	buf_fini(&text);
}

static void put_span(struct json *j, const char *key, uint64_t ms)
{
	if (ms == UINT64_MAX)
		json_null(j, key);
	else
		json_number(j, key, ms);
}

const char *view_kind(enum gtx_kind kind)
{
	switch (kind) {
	case KIND_PLAIN:
		return "plain";
	case KIND_MESSAGE:
		return "message";
	case KIND_SAGA:
		return "saga";
	}
	return "unknown";
}

static void put_identity(struct json *j, struct bytes coordinator,
			 uint64_t number, enum gtx_status status, bool finished)
{
	view_xid(j, "xid", coordinator, number);
	json_id(j, "number", number);
	json_text(j, "status", bytes_of(gtx_status_name((int)status)));
	json_number(j, "status_code", (uint64_t)status);
	json_bool(j, "finished", finished);
	json_bool(j, "hung", !finished && gtx_status_hung((int)status));
}

static void put_awaited(struct json *j, const struct gtx_view *gtx)
{
	if (gtx->n_awaited == 0) {
		json_null(j, "awaited");
		return;
	}
	json_object(j, "awaited");
	json_number(j, "count", gtx->n_awaited);
	json_number(j, "task", gtx->awaited_task);
	json_text(j, "step", gtx->awaited_step);
	view_when(j, "until", gtx->awaited_until_wall_ms);
	json_end(j);
}

static struct bytes next_name(enum next_event next)
{
	static const char *const names[] = {
		[NEXT_NONE] = "",
		[NEXT_ATTEMPT] = "attempt",
		[NEXT_ROLLBACK] = "rollback",
		[NEXT_CHECK] = "check",
		[NEXT_DELIVERY] = "delivery",
		[NEXT_ANSWER] = "answer",
		[NEXT_WAKE] = "wake",
	};

	return bytes_of(names[next]);
}

void view_gtx(struct json *j, struct bytes coordinator,
	      const struct gtx_view *gtx)
{
	put_identity(j, coordinator, gtx->number, gtx->status, false);
	json_text(j, "kind", bytes_of(view_kind(gtx->kind)));
	json_text(j, "name", gtx->name);
	json_text(j, "application", gtx->application);
	if (gtx->owner.len > 0)
		json_text(j, "owner", gtx->owner);
	view_when(j, "began_at", gtx->began_wall_ms);
	json_null(j, "ended_at");
	json_number(j, "age_ms", gtx->age_ms);
	/* A saga without a deadline has none. */
	put_span(j, "timeout_ms",
		 gtx->timeout_ms ? gtx->timeout_ms : UINT64_MAX);
	json_number(j, "branch_count", gtx->n_branches);
	json_number(j, "lock_count", gtx->n_locks);
	put_span(j, "next_due_ms", gtx->next_due_ms);
	json_text_or_null(j, "next_due", next_name(gtx->next));
	json_masked_or_null(j, "last_error", gtx->last_error);
	if (gtx->rollback_reason.len > 0)
		json_masked(j, "rollback_reason", gtx->rollback_reason);
	json_text_or_null(j, "why", bytes_of(gtx->why ? gtx->why : ""));
	json_id(j, "revision", gtx->revision);
	put_span(j, "late_ms", gtx->late_ms ? gtx->late_ms : UINT64_MAX);
	json_bool(j, "stopped", gtx->stopped);
	json_number(j, "stopped_count", gtx->n_stopped);
	json_number(j, "given_up_count", gtx->n_given_up);
	if (gtx->n_skipped > 0)
		json_number(j, "skipped_count", gtx->n_skipped);
	json_null(j, "ended");
	json_masked_or_null(j, "check", gtx->check);
	json_text_or_null(j, "machine", gtx->machine);
	json_text_or_null(j, "version", gtx->version);
	json_text_or_null(j, "business_key", gtx->business_key);
	put_awaited(j, gtx);
	if (gtx_status_hung((int)gtx->status) || gtx->late_ms > 0)
		json_bool(j, "needs_attention", true);
	if (gtx->can_skip != SKIPPABLE_NOTHING)
		json_text(j, "can_skip",
			  gtx->can_skip == SKIPPABLE_STEP
				  ? BYTES("step")
				  : BYTES("compensation"));
	if (gtx->can_cancel != CANCELLABLE_NOTHING)
		json_text(j, "can_cancel",
			  gtx->can_cancel == CANCELLABLE_ALL
				  ? BYTES("all")
				  : BYTES("remaining"));
}

static void put_nulls(struct json *j, const char *const *names, size_t n)
{
	for (size_t i = 0; i < n; i++)
		json_null(j, names[i]);
}

/* How a finished one ended; nothing of it can be stopped. */
static void put_end(struct json *j, enum end_mark mark)
{
	json_bool(j, "stopped", false);
	json_number(j, "stopped_count", 0);
	json_number(j, "given_up_count", 0);
	json_text(j, "ended", bytes_of(end_mark_name((int)mark)));
}

void view_unconfirmed(struct json *j, struct bytes list)
{
	if (list.len > 0 && json_valid(list))
		json_masked_raw(j, "unconfirmed", list);
	else
		json_null(j, "unconfirmed");
}

void view_archived(struct json *j, struct bytes coordinator,
		   const struct archive *gtx)
{
	static const char *const unknown[] = {
		"why", "revision", "check", "awaited", "late_ms", "next_due"
	};
	static const char *const kept[] = { "machine", "version",
					    "business_key" };
	const struct bytes reason = archive_member(gtx, "rollback_reason");
	const struct bytes skipped = archive_member(gtx, "skipped_count");
	const struct bytes owner = archive_member(gtx, "owner");

	put_identity(j, coordinator, gtx->gtx, gtx->status, true);
	json_text(j, "kind", bytes_of(view_kind(gtx->kind)));
	json_text(j, "name", gtx->name);
	json_text(j, "application", gtx->application);
	view_when(j, "began_at", gtx->began_wall_ms);
	view_when(j, "ended_at", gtx->ended_wall_ms);
	json_number(j, "age_ms",
		    gtx->ended_wall_ms > gtx->began_wall_ms
			    ? gtx->ended_wall_ms - gtx->began_wall_ms
			    : 0);
	json_null(j, "timeout_ms");
	json_number(j, "branch_count", gtx->n_branches);
	json_number(j, "lock_count", 0);
	json_null(j, "next_due_ms");
	json_raw(j, "last_error", archive_member(gtx, "last_error"));
	put_nulls(j, unknown, ARRAY_LEN(unknown));
	for (size_t i = 0; i < ARRAY_LEN(kept); i++)
		json_raw(j, kept[i], archive_member(gtx, kept[i]));
	if (json_type(reason) == JSON_TEXT)
		json_raw(j, "rollback_reason", reason);
	if (json_type(skipped) == JSON_NUMBER)
		json_raw(j, "skipped_count", skipped);
	if (json_type(owner) == JSON_TEXT)
		json_raw(j, "owner", owner);
	put_end(j, gtx->mark);
}

void view_outcome(struct json *j, struct bytes coordinator, uint64_t number,
		  enum gtx_status status, enum end_mark mark)
{
	static const char *const unknown[] = {
		"kind",         "name",        "application", "began_at",
		"ended_at",     "age_ms",      "timeout_ms",  "branch_count",
		"lock_count",   "next_due_ms", "last_error",  "why",
		"revision",     "check",       "machine",     "version",
		"business_key", "awaited",     "late_ms",     "next_due",
	};

	const bool finished = gtx_status_finished((int)status);

	put_identity(j, coordinator, number, status, finished);
	put_nulls(j, unknown, ARRAY_LEN(unknown));
	if (finished) {
		put_end(j, mark);
		return;
	}
	json_bool(j, "stopped",
		  status == GTX_STOP_COMMIT || status == GTX_STOP_ROLLBACK);
	json_number(j, "stopped_count", 0);
	json_number(j, "given_up_count", 0);
	json_null(j, "ended");
}

/* ---- branches ---- */

static void put_lock_keys(struct json *j, const char *name,
			  const struct bytes *keys, size_t n)
{
	struct buf text;

	buf_init(&text, j->out->mem);
	json_array(j, name);
	for (size_t i = 0; i < n; i++) {
		buf_clear(&text);
		lock_key_print(&text, keys[i]);
		json_text(j, NULL, buf_bytes(&text));
		if (buf_error(&text) != OK)
			j->out->error = E_NOMEM;
	}
	json_end(j);
	buf_fini(&text);
}

/* Data of the application, if it is text; its length in any case. */
static void put_application_data(struct json *j,
				 const struct branch_view *branch)
{
	struct bytes data = branch->application_data;
	struct payload p;

	if (branch->mode == MODE_MSG && payload_is_typed(data) &&
	    payload_read(&p, data)) {
		data = p.body;
		if (p.content_type.len > 0)
			json_text(j, "content_type", p.content_type);
		else
			json_bool(j, "tombstone", true);
	}
	if (data.len > 0 && utf8_valid(data))
		json_text(j, "application_data", data);
	else
		json_null(j, "application_data");
	json_number(j, "application_data_len", data.len);
}

static void put_detail(struct json *j, struct bytes detail)
{
	if (detail.len == 0)
		json_null(j, "detail");
	else if (json_valid(detail))
		json_raw(j, "detail", detail);
	else
		json_text(j, "detail", detail);
}

/* Its headers may be secrets: only their names are shown. */
void view_participant(struct json *j, const char *key, struct bytes document)
{
	struct participant p;
	struct arena arena;
	struct buf why, text;
	int rc = E_NOTFOUND;

	arena_init(&arena, j->out->mem, 0);
	buf_init(&why, &arena.as_mem);
	buf_init(&text, &arena.as_mem);
	if (document.len > 0)
		rc = participant_read_lenient(&p, &arena, document, &why);
	if (rc == OK)
		participant_put_public(&text, &p);
	if (rc == OK)
		json_raw(j, key, buf_bytes(&text));
	else
		json_null(j, key);
	if (rc == E_NOMEM || buf_error(&text) != OK)
		j->out->error = E_NOMEM;
	arena_fini(&arena);
}

void view_letter(struct json *j, const struct branch_view *branch)
{
	json_text(j, "status",
		  bytes_of(branch_status_name((int)branch->status)));
	json_number(j, "status_code", (uint64_t)branch->status);
	json_masked(j, "resource", branch->resource);
	json_text_or_null(j, "topic", branch->topic);
	json_text_or_null(j, "subscriber", branch->subscriber);
	json_text_or_null(j, "key", branch->key);
	json_number(j, "attempts", branch->attempts);
	json_masked_or_null(j, "last_error", branch->last_error);
	put_application_data(j, branch);
	view_participant(j, "participant", branch->participant);
}

static void put_why(struct json *j, const struct branch_view *branch)
{
	struct bytes why = bytes_of(branch->why ? branch->why : "");
	struct buf text;

	if (branch->waits_for == 0) {
		json_text_or_null(j, "why", why);
		return;
	}
	buf_init(&text, j->out->mem);
	buf_put(&text, why);
	buf_put_text(&text, ": ");
	decimal_put(&text, branch->waits_for);
	if (buf_error(&text) == OK)
		json_text(j, "why", buf_bytes(&text));
	else
		j->out->error = E_NOMEM;
	buf_fini(&text);
}

const char *view_resolution(enum resolution resolution)
{
	return resolution == RESOLVE_USE_UNDO       ? "use_undo"
	       : resolution == RESOLVE_KEEP_CURRENT ? "keep_current"
						    : "values";
}

void view_database(struct json *j, struct bytes database)
{
	if (database.len > 0)
		json_masked(j, "database", database);
}

static void put_sql_summary(struct json *j, struct bytes text)
{
	struct sql_summary s;

	if (!sql_summary_read(&s, text))
		return;
	view_database(j, s.database);
	json_object(j, "sql");
	json_text_or_null(j, "user", s.user);
	json_text_or_null(j, "application_name", s.application);
	json_array(j, "statements");
	for (size_t i = 0; i < s.n_lines; i++) {
		json_object(j, NULL);
		json_text(j, "verb", s.lines[i].verb);
		json_text(j, "table", s.lines[i].table);
		json_number(j, "rows", s.lines[i].rows);
		json_number(j, "count", s.lines[i].count);
		json_end(j);
	}
	json_end(j);
	json_number(j, "omitted", s.omitted);
	json_end(j);
}

void view_branch(struct json *j, const struct branch_view *branch,
		 const char *address)
{
	json_object(j, NULL);
	json_id(j, "id", branch->id);
	json_text(j, "mode", bytes_of(branch_mode_name((int)branch->mode)));
	json_text(j, "status",
		  bytes_of(branch_status_name((int)branch->status)));
	json_number(j, "status_code", (uint64_t)branch->status);
	json_masked(j, "resource", branch->resource);
	json_text(j, "application", branch->application);
	json_text(j, "instance", branch->instance);
	json_text_or_null(j, "address", bytes_of(address));
	json_number(j, "attempts", branch->attempts);
	put_span(j, "next_due_ms", branch->next_due_ms);
	json_bool(j, "in_flight", branch->in_flight);
	json_masked_or_null(j, "last_error", branch->last_error);
	put_why(j, branch);
	put_application_data(j, branch);
	put_lock_keys(j, "lock_keys", branch->lock_keys, branch->n_lock_keys);
	put_lock_keys(j, "released", branch->released, branch->n_released);
	json_bool(j, "stopped", branch->stopped);
	json_bool(j, "given_up", branch->given_up);
	if (branch->no_agent)
		json_bool(j, "no_agent", true);
	prepared_put_json(j, &branch->prepared);
	put_detail(j, branch->detail);
	if (branch->resolution != RESOLVE_NONE)
		json_text(j, "resolution",
			  bytes_of(view_resolution(branch->resolution)));
	/* That of an agent's AT or XA branch only identifies the database server. */
	view_participant(j, "participant",
			 (branch->mode == MODE_AT || branch->mode == MODE_XA) &&
					 !url_is_http(branch->resource)
				 ? BYTES("")
				 : branch->participant);
	json_text_or_null(j, "topic", branch->topic);
	json_text_or_null(j, "subscriber", branch->subscriber);
	json_text_or_null(j, "key", branch->key);
	put_sql_summary(j, branch->sql);
	json_end(j);
}

static void put_line(struct json *j, const struct history *line)
{
	json_text(j, "kind", bytes_of(history_kind_name((int)line->kind)));
	if (line->branch)
		json_id(j, "branch", line->branch);
	else
		json_null(j, "branch");
	if (line->task)
		json_number(j, "task", line->task - 1);
	else
		json_null(j, "task");
	if (line->attempt)
		json_number(j, "attempt", line->attempt);
	else
		json_null(j, "attempt");
	json_masked(j, "text", line->text);
}

void view_history(struct json *j, const struct history *line)
{
	json_object(j, NULL);
	view_when(j, "at", line->wall_ms);
	put_line(j, line);
	json_end(j);
}

void view_timeline(struct json *j, const struct history *line)
{
	json_object(j, NULL);
	json_number(j, "at_ms", line->wall_ms);
	put_line(j, line);
	json_end(j);
}

/* ---- counters ---- */

const char *view_state(enum host_state state)
{
	static const char *const names[] = {
		[HOST_LOADING] = "loading",
		[HOST_READY] = "ready",
		[HOST_DRAINING] = "draining",
		[HOST_STANDBY] = "standby",
	};

	return names[state];
}

void view_lock_key(struct buf *out, struct bytes key)
{
	struct bytes resource, table, values;

	if (lock_key_parse(key, &resource, &table, &values) == OK &&
	    bytes_equal(resource, BYTES(QUEUE_RESOURCE))) {
		buf_put_text(out, "a row of ");
		buf_put(out, table);
	} else {
		lock_key_print(out, key);
	}
}

void view_unwatched(struct json *j, const struct core *core)
{
	struct unwatched_view all[100];
	const size_t n = core_unwatched(core, all, ARRAY_LEN(all));

	json_array(j, "unwatched");
	for (size_t i = 0; i < n; i++) {
		json_object(j, NULL);
		json_masked(j, "resource", all[i].resource);
		view_database(j, core_database(core, all[i].resource));
		json_bool(j, "no_agent", all[i].no_agent);
		json_end(j);
	}
	json_end(j);
}

#define PREPARED_HOLDERS_MAX 100

struct prepared_holders {
	struct json *json;
	const struct door_port *port;
	size_t n;
};

static bool put_prepared_holder(void *ctx, const struct prepared_holder_view *v)
{
	struct prepared_holders *list = ctx;
	const struct door_port *port = list->port;
	struct json *j = list->json;

	if (list->n++ == 0)
		json_array(j, "prepared");
	json_object(j, NULL);
	view_xid(j, "xid", port->coordinator, v->gtx);
	json_text(j, "name", v->name);
	json_id(j, "branch", v->branch);
	json_masked(j, "resource", v->resource);
	view_database(j, core_database(port->core(port->ctx), v->resource));
	json_text(j, "application", v->application);
	json_bool(j, "no_agent", v->no_agent);
	json_end(j);
	return list->n < PREPARED_HOLDERS_MAX;
}

void view_prepared_holders(struct json *j, const struct door_port *port)
{
	struct prepared_holders list = { j, port, 0 };

	core_prepared_holders(port->core(port->ctx), port->now_ms(port->ctx),
			      put_prepared_holder, &list);
	if (list.n > 0)
		json_end(j);
}

void view_core_stats(struct json *j, const char *key,
		     const struct core_stats *s)
{
	json_object(j, key);
	json_number(j, "begun", s->begun);
	json_number(j, "committed", s->committed);
	json_number(j, "rolled_back", s->rolled_back);
	json_number(j, "timed_out", s->timed_out);
	json_number(j, "hung", s->hung);
	json_number(j, "branches", s->branches);
	json_number(j, "commands", s->commands);
	json_number(j, "retries", s->retries);
	json_number(j, "lock_conflicts", s->lock_conflicts);
	json_number(j, "lock_waits", s->lock_waits);
	json_number(j, "deadlocks", s->deadlocks);
	json_number(j, "messages", s->messages);
	json_number(j, "delivered", s->delivered);
	json_number(j, "checks", s->checks);
	json_number(j, "dead_letters", s->dead_letters);
	json_number(j, "rows_forced", s->rows_forced);
	json_number(j, "rows_lazy", s->rows_lazy);
	json_number(j, "transactions_now", s->gtx_now);
	json_number(j, "locks_now", s->locks_now);
	json_number(j, "waiters_now", s->waiters_now);
	json_number(j, "peers_now", s->peers_now);
	json_number(j, "tombstones_now", s->tombstones_now);
	json_number(j, "origins_now", s->origins_now);
	json_number(j, "dead_letters_now", s->dead_letters_now);
	json_number(j, "subscribers_now", s->subscribers_now);
	json_end(j);
}

void view_store_stats(struct json *j, const char *key,
		      const struct store_stats *s)
{
	json_object(j, key);
	json_number(j, "batches", s->batches);
	json_number(j, "batches_durable", s->batches_durable);
	json_number(j, "rows", s->rows);
	json_number(j, "syncs", s->syncs);
	json_number(j, "sync_us_total", s->sync_us_total);
	json_number(j, "keys", s->keys);
	json_end(j);
}

void view_caller_stats(struct json *j, const char *key,
		       const struct door_stats *s)
{
	json_object(j, key);
	json_number(j, "calls", s->messages_out);
	json_number(j, "answers", s->messages_in);
	json_number(j, "failures", s->malformed);
	json_number(j, "refused", s->refused);
	json_number(j, "connections_opened", s->accepted);
	json_end(j);
}

/* ---- what is unfinished ---- */

static void put_statuses(struct json *j, const struct core_census *census)
{
	json_array(j, "statuses");
	for (int status = 0; status < GTX_STATUSES; status++) {
		uint64_t n = 0;

		for (size_t kind = 0; kind < CENSUS_KINDS; kind++)
			n += census->gtx[kind][status];
		if (n == 0)
			continue;
		json_object(j, NULL);
		json_text(j, "status", bytes_of(gtx_status_name(status)));
		json_number(j, "status_code", (uint64_t)status);
		json_bool(j, "hung", gtx_status_hung(status));
		json_number(j, "count", n);
		json_end(j);
	}
	json_end(j);
}

void view_unfinished(struct json *j, const char *key,
		     const struct core_census *census)
{
	json_object(j, key);
	view_census(j, census);
	json_end(j);
}

void view_census(struct json *j, const struct core_census *census)
{
	put_statuses(j, census);
	json_array(j, "ages");
	for (size_t i = 0; i < CENSUS_AGES; i++) {
		json_object(j, NULL);
		json_number(j, "older_than_ms", census_ages_s[i] * 1000);
		json_number(j, "count", census->older[i]);
		json_number(j, "hung", census->hung_older[i]);
		json_end(j);
	}
	json_end(j);
	json_number(j, "oldest_ms", census->oldest_ms);
	json_number(j, "oldest_hung_ms", census->oldest_hung_ms);
	json_number(j, "oldest_decided_ms", census->oldest_decided_ms);
	json_number(j, "late", census->late);
	json_number(j, "oldest_late_ms", census->oldest_late_ms);
}
