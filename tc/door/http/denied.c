#include "tc/door/http/denied.h"

#include "base/credential.h"
#include "base/xid.h"
#include "tc/core/parts/document.h"
#include "tc/door/http/authorize.h"
#include "tc/door/http/routes.h"
#include "tc/door/http/value.h"
#include "tc/door/http/view.h"
#include "tc/door/keeping.h"

#define NAME_SHOWN_MAX 128 /* bytes of one name in a path */

static const char *const refusal_actions[REFUSAL_KINDS] = {
	[REFUSAL_DENIED] = "denied",
	[REFUSAL_LOGIN] = "login_failed",
};

void denied_enter(const struct door_port *port, enum audit_refusal kind,
		  struct audit entry)
{
	struct audit_period *p;

	if (port->state(port->ctx) != HOST_DRAINING)
		denied_report(port);
	p = audit_limit_period(&port->auth->audit_limit, kind, entry.actor,
			       port->now_ms(port->ctx));
	entry.action = bytes_of(refusal_actions[kind]);
	entry.err = E_DENIED;
	if (p->entered < AUDIT_LIMIT_ENTRIES && keep_audit(port, &entry) == OK)
		p->entered++;
	else if (p->omitted++ == 0)
		p->omitted_wall_ms = port->wall_ms(port->ctx);
}

/* "POST /api/v1/users/ann". A stranger's names are left out, and so is a token that was
 * given in place of its id. */
static struct bytes request_line(struct http_call *call)
{
	const struct bytes *var = call->vars;
	struct buf line;

	buf_init(&line, &call->arena->as_mem);
	buf_printf(&line, "%s ", call->route->method);
	for (const char *p = call->route->pattern; *p && *p != '?'; p++) {
		if (*p != '{') {
			buf_put_char(&line, *p);
			continue;
		}
		if (call->actor.kind == ACTOR_NOBODY ||
		    var->len > NAME_SHOWN_MAX ||
		    bytes_has_prefix(http_trim(*var), BYTES("tty_")))
			buf_put_text(&line, CREDENTIAL_MASK);
		else
			buf_put(&line, *var);
		var++;
		p++;
	}
	return buf_bytes(&line);
}

/* `code` is a JSON string, or null. */
static bool is_problem(struct bytes code, enum http_problem problem)
{
	return bytes_equal((struct bytes){ code.data + 1, code.len - 2 },
			   bytes_of(http_problem_code(problem)));
}

void denied_note(const struct http_api *api, struct http_call *call,
		 const struct http_answer *answer)
{
	struct bytes coordinator, code;
	struct audit entry;
	struct buf detail;
	uint64_t number;
	struct json j;

	if ((answer->status != 401 && answer->status != 403) ||
	    !api->port->auth)
		return;
	code = json_member_of(buf_bytes(&answer->body), "code");
	if (!is_problem(code, PROBLEM_FORBIDDEN) &&
	    !is_problem(code, PROBLEM_CROSS_SITE) &&
	    !is_problem(code, PROBLEM_TARGET_DENIED) &&
	    !(is_problem(code, PROBLEM_UNAUTHENTICATED) &&
	      call->authorization.len > 0))
		return;
	entry = (struct audit){ .actor = http_actor(call) };
	if (call->actor.kind != ACTOR_NOBODY &&
	    xid_parse(call->vars[0], &coordinator, &number) == OK &&
	    bytes_equal(coordinator, api->port->coordinator))
		entry.xid = call->vars[0];
	buf_init(&detail, &call->arena->as_mem);
	json_init(&j, &detail);
	json_object(&j, NULL);
	json_masked(&j, "request", request_line(call));
	json_raw(&j, "problem", code);
	json_text(&j, "address", call->address);
	json_end(&j);
	if (buf_error(&detail) == OK)
		entry.detail = buf_bytes(&detail);
	denied_enter(api->port, REFUSAL_DENIED, entry);
}

static bool enter_omitted(void *ctx, const struct audit_period *p)
{
	const struct door_port *port = *(const struct door_port **)ctx;
	struct audit entry = { .actor = bytes_of(p->actor),
			       .action = bytes_of(refusal_actions[p->kind]),
			       .err = E_DENIED };
	struct buf detail;
	struct json j;
	bool kept;

	buf_init(&detail, &mem_heap);
	json_init(&j, &detail);
	json_object(&j, NULL);
	json_number(&j, "omitted", p->omitted);
	view_when(&j, "since", p->omitted_wall_ms);
	json_end(&j);
	entry.detail = buf_bytes(&detail);
	kept = buf_error(&detail) == OK && door_lead(port).ours &&
	       keep_audit(port, &entry) == OK;
	buf_fini(&detail);
	return kept;
}

uint64_t denied_deadline(const struct door_port *port)
{
	if (!port->auth || port->auth->audit_limit.due_ms == 0)
		return UINT64_MAX;
	return port->state(port->ctx) == HOST_DRAINING
		       ? 0
		       : port->auth->audit_limit.due_ms;
}

void denied_report(const struct door_port *port)
{
	const uint64_t now_ms = port->now_ms(port->ctx);

	if (denied_deadline(port) <= now_ms)
		audit_limit_expire(&port->auth->audit_limit, now_ms,
				   port->state(port->ctx) == HOST_DRAINING,
				   enter_omitted, &port);
}
