#include "tc/core/operation.h"

#include "base/credential.h"
#include "tc/core/model.h"
#include "tc/core/parts/document.h"

/*
 * Builds the audit entry of a request to the core. Its detail is the answer's .change, plus
 * what only the log needs: the business key, or the state of a machine or subscriber before
 * and after. Headers and the query of a URL may be secrets, and are left out.
 */

static const char *action_name(enum request_type type)
{
	static const char *const names[RQ_TYPES] = {
		[RQ_COMMIT] = "commit",
		[RQ_ROLLBACK] = "rollback",
		[RQ_CANCEL] = "cancel",
		[RQ_REPORT] = "report",
		[RQ_RETRY] = "retry",
		[RQ_RESOLVE] = "resolve",
		[RQ_MACHINE_PUT] = "machine_put",
		[RQ_MACHINE_DROP] = "machine_drop",
		[RQ_SUBSCRIBE] = "subscribe",
		[RQ_UNSUBSCRIBE] = "unsubscribe",
		[RQ_STOP] = "stop",
		[RQ_RESUME] = "resume",
		[RQ_GIVE_UP] = "give_up",
		[RQ_DELETE] = "delete",
		[RQ_RELEASE] = "release",
		[RQ_END_HOLD] = "hold_release",
	};

	return names[type];
}

/* "saga_forward": which move it is matters. */
static struct bytes action_of(const struct request *rq)
{
	static const char *const moves[] = { "saga_forward", "saga_compensate",
					     "saga_skip", "saga_complete",
					     "saga_refuse" };

	if (rq->replay)
		return BYTES("replay");
	if (rq->type != RQ_SAGA_MOVE)
		return bytes_of(action_name(rq->type));
	if ((int)rq->move < MOVE_FORWARD || rq->move > MOVE_REFUSE)
		return BYTES("saga_move");
	return bytes_of(moves[rq->move]);
}

static void put_side(struct json *j, const char *side, const char *member,
		     struct bytes value)
{
	json_object(j, side);
	json_masked(j, member, value);
	json_end(j);
}

/* ---- state machines ---- */

struct newest_version {
	struct bytes name, version;
	bool found;
};

/* The versions of a machine come oldest first. */
static bool note_version(void *ctx, struct machine_view m)
{
	struct newest_version *newest = ctx;

	if (bytes_equal(m.name, newest->name)) {
		newest->version = m.version;
		newest->found = true;
	}
	return true;
}

static void put_deployment(struct json *j, const struct core *c,
			   const struct answer *a)
{
	struct newest_version newest = { .name = a->name };

	json_text(j, "name", a->name);
	json_text(j, "version", a->version);
	core_machines(c, note_version, &newest);
	if (newest.found)
		put_side(j, "before", "version", newest.version);
	put_side(j, "after", "version",
		 a->existed ? newest.version : a->version);
}

/* ---- subscribers ---- */

/* The URL that a subscriber is called at, or else its resource. */
static struct bytes target_of(struct core *c, struct bytes resource,
			      struct bytes participant)
{
	const struct bytes url = json_member_of(participant, "commit");
	struct buf text;

	if (json_type(url) != JSON_TEXT)
		return resource;
	buf_init(&text, &c->fx.arena.as_mem);
	json_get_text(&text, url);
	return fx_take(&c->fx, &text);
}

/* Cuts the query off, and returns it. */
static struct bytes cut_query(struct bytes *url)
{
	const struct bytes whole = *url;
	const uint8_t *mark =
		whole.len ? memchr(whole.data, '?', whole.len) : NULL;

	if (!mark)
		return BYTES("");
	url->len = (size_t)(mark - whole.data);
	return (struct bytes){ mark, whole.len - url->len };
}

static bool member_differs(struct bytes a, struct bytes b, const char *name)
{
	return !bytes_equal(json_member_of(a, name), json_member_of(b, name));
}

static void put_subscription(struct json *j, struct core *c,
			     const struct request *rq)
{
	const struct topic *topic = topics_find(&c->topics, rq->name);
	const struct subscriber *old =
		topic ? topic_find(topic, rq->subscriber) : NULL;
	struct bytes to, query = BYTES("");
	bool other_query;

	if (old) {
		to = target_of(c, old->resource, old->participant);
		query = cut_query(&to);
		put_side(j, "before", "to", to);
	}
	if (rq->type == RQ_UNSUBSCRIBE)
		return;
	to = target_of(c, rq->resource, rq->participant);
	other_query = !bytes_equal(query, cut_query(&to));
	json_object(j, "after");
	json_masked(j, "to", to);
	if (old &&
	    (other_query || old->gives_no_receipt != rq->gives_no_receipt ||
	     member_differs(old->participant, rq->participant, "headers") ||
	     member_differs(old->participant, rq->participant, "refused")))
		json_bool(j, "settings_changed", true);
	json_end(j);
}

/* ---- the entry ---- */

static struct bytes detail_of_request(struct core *c, const struct request *rq,
				      const struct answer *a)
{
	const struct gtx *g = a->gtx ? gtx_find(c, a->gtx) : NULL;
	struct buf out;
	struct json j;

	buf_init(&out, &c->fx.arena.as_mem);
	json_reopen(&j, &out, a->change);
	if (g && gtx_facts(g).key.len > 0)
		json_text(&j, "business_key", gtx_facts(g).key);
	if (a->err != OK && a->what)
		json_masked(&j, "error", bytes_of(a->what));
	if (a->err == OK && rq->type == RQ_MACHINE_PUT)
		put_deployment(&j, c, a);
	if (a->err == OK && rq->type == RQ_MACHINE_DROP)
		put_side(&j, "before", "version", rq->version);
	if (a->err == OK &&
	    (rq->type == RQ_SUBSCRIBE || rq->type == RQ_UNSUBSCRIBE))
		put_subscription(&j, c, rq);
	json_end(&j);
	return fx_take(&c->fx, &out);
}

void audit_stage(struct core *c, const struct request *rq,
		 const struct answer *a, struct bytes actor,
		 struct bytes reason)
{
	struct audit entry = {
		.wall_ms = c->wall_ms,
		.actor = fx_copy(&c->fx, actor),
		.action = action_of(rq),
		.branch = rq->branch,
		.reason = fx_copy(&c->fx, reason),
		.detail = detail_of_request(c, rq, a),
		.err = a->err,
	};
	struct effect *e;

	if (a->gtx)
		entry.xid = fx_xid(&c->fx, c->config.coordinator, a->gtx);
	e = fx_add(&c->fx, FX_AUDIT);
	e->forced = true;
	e->audit = entry;
}

void audit_stage_result(struct core *c, const struct branch *b, bool is_applied,
			struct bytes outcome)
{
	const struct bytes key = gtx_facts(b->gtx).key;
	struct audit entry = {
		.wall_ms = c->wall_ms,
		.actor = BYTES("agent"),
		.action = BYTES("resolve_result"),
		.xid = fx_xid(&c->fx, c->config.coordinator,
			      b->gtx->party.number),
		.branch = b->id,
		.err = is_applied ? OK : E_DIRTY,
	};
	struct effect *e;
	struct buf out;
	struct json j;

	buf_init(&out, &c->fx.arena.as_mem);
	json_init(&j, &out);
	json_object(&j, NULL);
	if (key.len > 0)
		json_text(&j, "business_key", key);
	json_array(&j, "changes");
	if (outcome.len > 0)
		json_masked(&j, NULL, outcome);
	json_end(&j);
	json_end(&j);
	entry.detail = fx_take(&c->fx, &out);
	e = fx_add(&c->fx, FX_AUDIT);
	e->audit = entry;
}
