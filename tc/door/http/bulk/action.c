#include "tc/door/http/bulk/action.h"

#include "base/xid.h"
#include "tc/core/parts/match.h"
#include "tc/door/http/body.h"
#include "tc/door/http/filter.h"
#include "tc/door/http/order.h"
#include "tc/door/http/reply.h"
#include "tc/door/http/value.h"

#define MEMBERS_MAX   32
#define ACTIONS_NAMED "retry, stop, resume, commit, rollback, give-up or delete"

static const struct bulk_action bulk_actions[] = {
	{ "retry", "retry", RQ_RETRY, false },
	{ "stop", "stop", RQ_STOP, false },
	{ "resume", "resume", RQ_RESUME, false },
	{ "commit", "commit", RQ_COMMIT, true },
	{ "rollback", "rollback", RQ_ROLLBACK, true },
	{ "give-up", "give_up", RQ_GIVE_UP, true },
	{ "delete", "delete", RQ_DELETE, true },
};

const struct bulk_action *bulk_action_find(struct bytes name)
{
	for (size_t i = 0; i < ARRAY_LEN(bulk_actions); i++)
		if (bytes_equal(name, bytes_of(bulk_actions[i].name)))
			return &bulk_actions[i];
	return NULL;
}

/* ---- the filter ---- */

/* A JSON string, number or boolean as a query would spell it. OK, E_INVALID or E_NOMEM. */
static int member_text(struct arena *arena, struct bytes value,
		       struct bytes *out)
{
	struct buf text;
	uint64_t whole;

	*out = value;
	buf_init(&text, &arena->as_mem);
	if (http_json_integer(value, UINT64_MAX, &whole)) {
		buf_printf(&text, "%llu", (unsigned long long)whole);
		*out = buf_bytes(&text);
		return buf_error(&text);
	}
	if (json_type(value) == JSON_NUMBER || json_type(value) == JSON_BOOL)
		return OK;
	if (json_type(value) != JSON_TEXT || !json_text_whole(value))
		return E_INVALID;
	json_get_text(&text, value);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

static bool has_name(const struct bytes *names, size_t n, struct bytes name)
{
	for (size_t i = 0; i < n; i++)
		if (bytes_equal(names[i], name))
			return true;
	return false;
}

/* Blanks are a name like any other, but as a part of a text they select next to everything. */
static bool is_empty_filter(struct target_param p)
{
	bool is_part = bytes_equal(p.name, BYTES("text")) ||
		       bytes_equal(p.name, BYTES("error"));

	return (is_part ? http_trim(p.value) : p.value).len == 0;
}

int bulk_filter_parse(struct gtx_filter *filter, struct arena *arena,
		      struct bytes object, uint64_t wall_ms,
		      struct bulk_filter_error *error)
{
	struct bytes key, value, names[MEMBERS_MAX];
	struct json_walk walk;
	size_t n = 0;

	/* An action on seata:order:create must not reach seata:order:refund. */
	filter->exact_resource = true;
	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value)) {
		struct target_param p;
		int rc = member_text(arena, key, &p.name);
		bool known;

		error->member = p.name;
		error->wanted = "a known filter, given only once";
		if (rc != OK)
			return rc;
		if (n == MEMBERS_MAX || has_name(names, n, p.name))
			return E_INVALID;
		names[n++] = p.name;
		if (json_type(value) == JSON_NULL)
			continue;
		error->wanted = "a string, a number or a boolean";
		rc = member_text(arena, value, &p.value);
		if (rc != OK)
			return rc;
		error->wanted = filter_take(filter, p, wall_ms, &known);
		if (!error->wanted && is_empty_filter(p))
			error->wanted =
				"a text that is not empty, because an empty one selects every transaction; nothing was done";
		if (error->wanted)
			return E_INVALID;
	}
	return OK;
}

/* A flag that is false does not filter, but a caller may mean "stopped": false to spare the
 * paused transactions. E_INVALID if the two readings select different transactions. */
static int check_false_flags(const struct door_port *port, struct arena *arena,
			     const struct gtx_filter *filter,
			     struct bytes object,
			     struct bulk_filter_error *error)
{
	struct gtx_filter flagged;
	const struct {
		struct bytes name;
		bool *value;
	} flags[] = {
		{ BYTES("hung"), &flagged.hung },
		{ BYTES("late"), &flagged.late },
		{ BYTES("attention"), &flagged.attention },
		{ BYTES("stopped"), &flagged.stopped },
		{ BYTES("in_doubt"), &flagged.in_doubt },
	};
	struct bytes key, value;
	struct json_walk walk;

	error->wanted =
		"true or omitted: false excludes nothing, and some matching transactions are in that state; nothing was done";
	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value)) {
		if (member_text(arena, key, &error->member) != OK)
			return E_NOMEM;
		for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
			flagged = *filter;
			if (!bytes_equal(error->member, flags[i].name) ||
			    *flags[i].value || json_type(value) == JSON_NULL)
				continue;
			*flags[i].value = true;
			flagged.limit = 1;
			if (core_count(port->core(port->ctx), &flagged,
				       port->now_ms(port->ctx)) > 0)
				return E_INVALID;
		}
	}
	return OK;
}

struct key_spellings {
	struct bytes first;
	bool several;
};

static bool note_key_spelling(void *ctx, struct gtx_view gtx)
{
	struct key_spellings *seen = ctx;

	if (seen->first.len == 0)
		seen->first = gtx.business_key;
	seen->several |= !bytes_equal(seen->first, gtx.business_key);
	return !seen->several;
}

/* A filter ignores case and its own surrounding blanks, but aB3x and Ab3X can be different
 * orders. E_INVALID if the filter's business key could mean either. */
static int check_key_spellings(const struct door_port *port,
			       struct arena *arena, struct gtx_filter filter,
			       struct bytes object,
			       struct bulk_filter_error *error)
{
	const struct core *core = port->core(port->ctx);
	const uint64_t now_ms = port->now_ms(port->ctx);
	struct key_spellings seen = { .several = false };
	struct gtx_filter typed = filter_any();
	int rc;

	typed.verbatim = true;
	rc = bulk_filter_parse(&typed, arena, object, port->wall_ms(port->ctx),
			       error);
	if (rc != OK)
		return rc;
	filter.limit = SIZE_MAX;
	(void)core_list(core, &filter, now_ms, note_key_spelling, &seen);
	if (typed.business_key.len != filter.business_key.len) {
		filter.business_key = typed.business_key;
		(void)core_list(core, &filter, now_ms, note_key_spelling,
				&seen);
	}
	error->member = BYTES("business_key");
	error->wanted =
		"unambiguous: it matches several keys that differ in case or surrounding blanks; nothing was done, so act by xid or add a filter";
	return seen.several ? E_INVALID : OK;
}

bool bulk_by_digits_only(const struct gtx_filter *filter,
			 const struct gtx_view *gtx)
{
	const struct gtx_filter strict = { .text = filter->text,
					   .whole_number = true };
	const struct match_subject subject = { .number = gtx->number,
					       .name = gtx->name,
					       .application = gtx->application,
					       .business_key =
						       gtx->business_key };

	return filter->text.len < BULK_DIGITS_SURE &&
	       !match_filter(&strict, &subject);
}

/* An action on order 4711 must not reach a transaction whose xid happens to end in these
 * digits, unless a preview has shown it. E_INVALID if it would. */
static int check_few_digits(const struct door_port *port,
			    struct gtx_filter filter,
			    struct bulk_filter_error *error)
{
	const struct core *core = port->core(port->ctx);
	const uint64_t now_ms = port->now_ms(port->ctx);
	const size_t n = core_count(core, &filter, now_ms);

	filter.whole_number = true;
	error->member = BYTES("text");
	error->wanted =
		"unambiguous: it also matches the last digits of an xid; nothing was done, so make a dry run and start it, give at least 6 digits of the xid, or use business_key";
	return core_count(core, &filter, now_ms) < n ? E_INVALID : OK;
}

const struct bulk_action *bulk_body_take(const struct http_api *api,
					 struct http_call *call,
					 struct http_answer *answer,
					 const struct bulk_body *body,
					 struct gtx_filter *filter,
					 struct request *order)
{
	const struct bulk_action *action = bulk_action_find(body->action);
	const struct body_path in_filter = { NULL, "filter", 0 };
	const struct order given = { .reason = body->reason };
	struct bulk_filter_error error;
	struct buf member;
	int rc;

	if (!action) {
		(void)body_refuse(call, answer, NULL, "action", ACTIONS_NAMED);
		return NULL;
	}
	*filter = filter_any();
	filter->verbatim = body->verbatim;
	rc = bulk_filter_parse(filter, call->arena, body->filter,
			       api->port->wall_ms(api->port->ctx), &error);
	if (rc == OK && action->irreversible)
		rc = check_false_flags(api->port, call->arena, filter,
				       body->filter, &error);
	if (rc == OK && action->type != RQ_RETRY && !filter->verbatim &&
	    filter->business_key.len > 0)
		rc = check_key_spellings(api->port, call->arena, *filter,
					 body->filter, &error);
	if (rc == OK && action->type != RQ_RETRY && !filter->verbatim &&
	    !body->previews && filter->text.len > 0 &&
	    filter->text.len < BULK_DIGITS_SURE)
		rc = check_few_digits(api->port, *filter, &error);
	if (rc == E_NOMEM) {
		(void)http_no_memory(answer);
		return NULL;
	}
	if (rc != OK) {
		buf_init(&member, &call->arena->as_mem);
		buf_printf(&member, "%.*s", SHORT(error.member));
		(void)body_refuse(call, answer, &in_filter, buf_text(&member),
				  error.wanted);
		return NULL;
	}
	*order = (struct request){ .type = action->type };
	return order_take(call, answer, &given, order) ? action : NULL;
}

/* ---- one transaction ---- */

static void ignore_branch(void *ctx, struct branch_view branch)
{
	(void)ctx;
	(void)branch;
}

/* A transaction that completed needs nothing more, unless it took the opposite decision.
 * The core is not asked, because it may have to look the outcome up in the store. */
static void judge_completed(const struct core *core, enum request_type type,
			    struct bulk_item *item)
{
	bool decides = type == RQ_COMMIT || type == RQ_ROLLBACK;

	item->has_status =
		core_outcome(core, item->number, &item->status) == OK;
	item->outcome = BULK_REFUSED;
	if (decides && !item->has_status) {
		item->err = E_NOTFOUND;
		item->detail = BYTES("the transaction is no longer active; "
				     "check its outcome");
	} else if (decides &&
		   (item->status == GTX_COMMITTED) != (type == RQ_COMMIT)) {
		item->err = E_STATE;
		item->detail = BYTES("the transaction has already completed "
				     "with the opposite decision");
	} else {
		item->outcome = BULK_SKIPPED;
	}
}

/* The first sentence of a reply's {"changes": [...]}. */
static struct bytes first_change(struct arena *arena, struct bytes change)
{
	struct bytes key, value;
	struct json_walk walk;
	struct buf text;

	buf_init(&text, &arena->as_mem);
	json_walk_init(&walk, change);
	while (json_walk(&walk, &key, &value)) {
		if (!bytes_equal(key, BYTES("\"changes\"")))
			continue;
		json_walk_init(&walk, value);
		if (json_walk(&walk, &key, &value))
			json_get_text(&text, value);
		break;
	}
	return buf_error(&text) == OK ? buf_bytes(&text) : (struct bytes){ 0 };
}

int bulk_apply(const struct door_port *port, struct arena *arena,
	       const struct request *order, struct bulk_item *item)
{
	const struct core *core = port->core(port->ctx);
	struct request request = *order;
	struct gtx_view view;
	struct reply reply;
	struct buf xid;
	int rc;

	if (core_show(core, item->number, port->now_ms(port->ctx), &view,
		      ignore_branch, NULL) != OK) {
		judge_completed(core, order->type, item);
		return OK;
	}
	buf_init(&xid, &arena->as_mem);
	xid_format(&xid, port->coordinator, item->number);
	if (buf_error(&xid) != OK)
		return E_NOMEM;
	request.xid = buf_bytes(&xid);
	request.revision = item->revision;
	rc = port->apply(port->ctx, &request, &reply);
	if (rc != OK)
		return rc;
	item->outcome = reply.err == OK ? BULK_DONE : BULK_REFUSED;
	item->err = reply.err;
	item->has_status = reply.err == OK || reply.err == E_STATE ||
			   reply.err == E_CONFLICT;
	item->status = reply.status;
	if (reply.err != OK)
		item->detail = arena_bytes(arena, reply.text);
	else if (order->dry_run && reply.change.len > 0)
		item->detail = first_change(arena, reply.change);
	if (!item->detail.data)
		item->detail.len = 0;
	return OK;
}

const char *bulk_problem_code(enum request_type type,
			      const struct bulk_item *item)
{
	const struct reply reply = { .type = type, .err = item->err };

	return http_problem_code(
		http_problem_of(&reply, PROBLEM_NO_TRANSACTION));
}
