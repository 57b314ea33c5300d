#include "tc/door/http/routes.h"

#include "tc/door/http/accounts.h"
#include "tc/door/http/body.h"
#include "tc/door/http/reply.h"

/*
 *   GET  /api/v1/group
 *   POST /api/v1/group/move   {"node"}
 *
 * The second is answered before it happens: who leads then, the first tells.
 */

#define NODE_MAX 255

static enum http_verdict no_group(struct http_answer *answer)
{
	http_problem(answer, PROBLEM_NOT_FOUND,
		     "this coordinator uses a local store, so it is not "
		     "part of a cluster; see "
		     "docs/operate/high-availability.md");
	return HTTP_ANSWERED;
}

enum http_verdict http_group(const struct http_api *api, struct http_call *call,
			     struct http_answer *answer,
			     struct request *request)
{
	struct json j;

	(void)call;
	(void)request;
	if (!api->port->group)
		return no_group(answer);
	j = http_answer_json(answer, 200);
	api->port->group(api->port->ctx, j.out);
	return HTTP_ANSWERED;
}

struct move {
	struct bytes node;
};

static const struct field members[] = {
	FIELD(struct move, node, FIELD_TEXT, true, NODE_MAX),
};

static void refuse_transfer(struct http_answer *answer, int err,
			    struct bytes node)
{
	if (err == E_NOTFOUND)
		http_problem(answer, PROBLEM_NOT_FOUND,
			     "the cluster has no node \"%.*s\"; treaty group "
			     "lists the nodes",
			     SHORT(node));
	else
		http_problem(answer, PROBLEM_WRONG_STATE,
			     "\"%.*s\" cannot take over: it is already the "
			     "leader, or has sent no recent heartbeat",
			     SHORT(node));
}

enum http_verdict http_group_move(const struct http_api *api,
				  struct http_call *call,
				  struct http_answer *answer,
				  struct request *request)
{
	struct move m = { .node = { 0 } };
	struct json j;
	int rc;

	(void)request;
	if (!body_read(call, answer, members, ARRAY_LEN(members), &m))
		return HTTP_ANSWERED;
	if (!api->port->move)
		return no_group(answer);
	rc = api->port->move(api->port->ctx, m.node);
	if (rc == E_CLOSED) { /* nor could it be audited */
		http_problem(
			answer, PROBLEM_STORE,
			"the store is not responding, so leadership cannot "
			"be transferred; nothing was done");
		return HTTP_ANSWERED;
	}
	if (account_note(api, call, "group_move", m.node, rc) != OK)
		return account_closed(answer);
	if (rc != OK) {
		refuse_transfer(answer, rc, m.node);
		return HTTP_ANSWERED;
	}
	j = http_answer_json(answer, 200);
	json_object(&j, NULL);
	json_text(&j, "to", m.node);
	json_end(&j);
	return HTTP_ANSWERED;
}
