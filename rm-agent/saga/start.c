#include "base/json.h"
#include "rm-agent/handle.h"

#include <treaty/saga.h>

#include <poll.h>

/* Machines and runs: what is asked of the coordinator. */

#define NAP_MS_FIRST 10
#define NAP_MS_MAX   250

/* ---- machines ---- */

static void put_name(char to[TREATY_SAGA_NAME_MAX + 1], const struct buf *from)
{
	const struct bytes b = buf_bytes(from);

	REQUIRE(b.len <= TREATY_SAGA_NAME_MAX);
	if (b.len > 0)
		memcpy(to, b.data, b.len);
	to[b.len] = '\0';
}

int treaty_saga_machine_put(struct treaty *t, const char *document,
			    struct treaty_saga_machine *out)
{
	struct buf name, version;
	bool existed;
	int rc;

	if (!document)
		return agent_fail(E_INVALID, "the machine's document is NULL");
	buf_init(&name, &mem_heap);
	buf_init(&version, &mem_heap);
	name.limit = version.limit = TREATY_SAGA_NAME_MAX;
	rc = agent_machine_put(t, bytes_of(document), &name, &version,
			       &existed);
	if (rc == OK && out) {
		put_name(out->name, &name);
		put_name(out->version, &version);
		out->existed = existed;
	}
	buf_fini(&name);
	buf_fini(&version);
	return rc;
}

int treaty_saga_machine_drop(struct treaty *t, const char *name,
			     const char *version)
{
	if (!name || !name[0])
		return agent_fail(E_INVALID, "the machine has no name");
	return agent_machine_drop(t, bytes_of(name), bytes_of(version));
}

/* ---- starting ---- */

/* "{…}" of an option, as a JSON object or NULL. */
static int check_object(const char *what, const char *json)
{
	const struct bytes b = bytes_of(json);

	if (!json || (json_valid(b) && json_type(b) == JSON_OBJECT))
		return OK;
	return agent_fail(E_INVALID,
			  "start of a saga: its %s must be a JSON object in "
			  "UTF-8, not \"%.40s\"",
			  what, json);
}

static int check_options(const struct treaty_saga_options *o)
{
	const bool machine = o && o->machine && o->machine[0];
	const bool document = o && o->document && o->document[0];
	int rc;

	if (!o || o->size < sizeof *o)
		return agent_fail(E_INVALID, "start of a saga: the size of its "
					     "options is not set");
	if (machine == document)
		return agent_fail(E_INVALID,
				  "start of a saga: give a machine's name or a "
				  "document%s",
				  machine ? ", not both" : "");
	if (document && o->version)
		return agent_fail(E_INVALID,
				  "start of a saga: the version of a document "
				  "is in the document");
	rc = check_object("input", o->input);
	return rc == OK ? check_object("headers", o->headers) : rc;
}

/* What the caller of URLs gets to know; empty for none. */
static void put_participant(struct buf *out, const char *headers)
{
	struct json j;

	if (!headers)
		return;
	json_init(&j, out);
	json_object(&j, NULL);
	json_raw(&j, "headers", bytes_of(headers));
	json_end(&j);
}

static int take_json(struct treaty_saga_run *out, const struct buf *detail)
{
	if (detail->len == 0)
		return OK;
	out->json = mem_text(&mem_heap, buf_bytes(detail));
	return out->json ? OK : E_NOMEM;
}

static int start(struct treaty *t, const struct agent_saga *s,
		 struct treaty_saga_run *out)
{
	struct agent_saga_run run;
	struct buf detail;
	int rc;

	buf_init(&detail, &mem_heap);
	rc = agent_saga_start(t, s, &run, &detail);
	if (rc == OK) {
		*out = (struct treaty_saga_run){ .existed = run.existed,
						 .status = run.status };
		memcpy(out->xid, run.xid, sizeof run.xid);
		rc = take_json(out, &detail);
		if (rc != OK)
			(void)agent_fail(rc,
					 "out of memory for the result of "
					 "saga %s; it runs",
					 run.xid);
	}
	buf_fini(&detail);
	return rc;
}

int treaty_saga_start(struct treaty *t,
		      const struct treaty_saga_options *options,
		      struct treaty_saga_run *out)
{
	struct buf participant;
	int rc = check_options(options);

	if (rc != OK)
		return rc;
	buf_init(&participant, &mem_heap);
	put_participant(&participant, options->headers);
	rc = buf_error(&participant);
	if (rc != OK)
		(void)agent_fail(rc, "start of a saga: out of memory");
	else
		rc = start(
			t,
			&(struct agent_saga){
				.machine = bytes_of(options->machine),
				.version = bytes_of(options->version),
				.document = bytes_of(options->document),
				.business_key = bytes_of(options->business_key),
				.input = bytes_of(options->input),
				.participant = buf_bytes(&participant),
				.timeout_ms = options->deadline_ms,
				.wait_ms = options->wait_ms },
			out);
	buf_fini(&participant);
	return rc;
}

/* Adds the delivery to the bound transaction, and frees `payload`. */
static int send_to_sagas(struct treaty *t, const char *target,
			 struct buf *payload, const char *headers)
{
	struct treaty_tx *tx = treaty_current(t);
	struct buf participant;
	uint64_t id;
	int rc = agent_tx_check(tx);

	buf_init(&participant, &mem_heap);
	put_participant(&participant, headers);
	if (rc == OK &&
	    (buf_error(payload) != OK || buf_error(&participant) != OK))
		rc = agent_fail(E_NOMEM, "%s: out of memory", target);
	if (rc == OK)
		rc = agent_register(
			tx,
			&(struct agent_branch){
				.mode = MODE_MSG,
				.resource = bytes_of(target),
				.participant = buf_bytes(&participant),
				.application_data = buf_bytes(payload) },
			&id, NULL);
	buf_fini(&participant);
	buf_fini(payload);
	return rc;
}

int treaty_saga_start_on_commit(struct treaty *t,
				const struct treaty_saga_options *options)
{
	const struct treaty_saga_options *o = options;
	struct buf payload;
	struct json j;
	int rc = check_options(o);

	if (rc == OK && o->document && o->document[0])
		rc = check_object("document", o->document);
	if (rc == OK && o->wait_ms > 0)
		rc = agent_fail(E_INVALID,
				"start of a saga: it begins after the commit, "
				"so wait_ms must be 0");
	if (rc != OK)
		return rc;
	buf_init(&payload, &mem_heap);
	json_init(&j, &payload);
	json_object(&j, NULL);
	json_text_or_null(&j, "machine", bytes_of(o->machine));
	json_text_or_null(&j, "version", bytes_of(o->version));
	json_text_or_null(&j, "business_key", bytes_of(o->business_key));
	json_number(&j, "deadline_ms", o->deadline_ms);
	if (o->document && o->document[0])
		json_raw(&j, "definition", bytes_of(o->document));
	if (o->input)
		json_raw(&j, "input", bytes_of(o->input));
	json_end(&j);
	return send_to_sagas(t, "sagas:start", &payload, o->headers);
}

int treaty_saga_graph_start(struct treaty_saga_graph *g, struct treaty *t,
			    const struct treaty_saga_options *options,
			    struct treaty_saga_run *out)
{
	struct treaty_saga_options o = { .size = sizeof o };
	const char *json;
	int rc = treaty_saga_graph_json(g, &json);

	if (rc == OK && options && options->size < sizeof o)
		rc = agent_fail(E_INVALID, "start of a saga: the size of its "
					   "options is not set");
	if (rc == OK && options)
		o = *options;
	if (rc == OK && (o.machine || o.version || o.document))
		rc = agent_fail(E_INVALID, "start of a graph: machine, version "
					   "and document are those of the "
					   "graph");
	if (rc != OK)
		return rc;
	o.document = json;
	return treaty_saga_start(t, &o, out);
}

/* ---- looking ---- */

bool treaty_saga_ended(int status)
{
	return gtx_status_finished(status);
}

static bool has_threads(struct treaty *t)
{
	bool yes = true;

	if (handle_enter(t) == OK) {
		yes = t->agent->threaded;
		handle_leave(t);
	}
	return yes;
}

/* Services must go on meanwhile, where no thread runs them. */
static void nap(struct treaty *t, int ms)
{
	struct pollfd p = { .fd = -1, .events = POLLIN };
	int due;

	if (has_threads(t)) {
		(void)poll(NULL, 0, ms);
		return;
	}
	p.fd = treaty_fd(t);
	due = treaty_next_deadline(t);
	(void)poll(&p, 1, due >= 0 && due < ms ? due : ms);
	(void)treaty_process(t, 1);
}

int treaty_saga_status(struct treaty *t, const char *xid, uint32_t wait_ms,
		       int *out)
{
	const uint64_t end = clock_ms() + wait_ms;
	int ms = NAP_MS_FIRST;

	for (;;) {
		int rc = treaty_status(t, xid, out);
		uint64_t now = clock_ms();

		if (rc != OK || treaty_saga_ended(*out) ||
		    gtx_status_hung(*out) || now >= end)
			return rc;
		if (end - now < (uint64_t)ms)
			ms = (int)(end - now);
		nap(t, ms);
		ms = 2 * ms < NAP_MS_MAX ? 2 * ms : NAP_MS_MAX;
	}
}

int treaty_saga_show(struct treaty *t, const char *xid, char **json)
{
	struct buf b;
	char *copy;
	int rc;

	buf_init(&b, &mem_heap);
	rc = agent_saga_show(t, xid, &b, NULL);
	if (rc == OK && b.len == 0) /* only its outcome is known */
		rc = agent_fail(E_NOTFOUND,
				"saga %s has ended; the archive has its story",
				xid);
	if (rc == OK) {
		copy = mem_text(&mem_heap, buf_bytes(&b));
		if (copy)
			*json = copy;
		else
			rc = agent_fail(E_NOMEM, "show saga %s: out of memory",
					xid);
	}
	buf_fini(&b);
	return rc;
}

int treaty_saga_find(struct treaty *t, const char *machine,
		     const char *business_key, char xid[TREATY_XID_MAX + 1])
{
	struct buf b;
	int rc;

	if (!business_key || !business_key[0])
		return agent_fail(E_INVALID,
				  "find saga: the business key is missing");
	buf_init(&b, &mem_heap);
	rc = agent_saga_find(t, machine, business_key, &b);
	if (rc == OK && (b.len == 0 || b.len > TREATY_XID_MAX))
		rc = agent_fail(E_CORRUPT,
				"find saga %s: the reply has no valid xid",
				business_key);
	if (rc == OK) {
		memcpy(xid, b.data, b.len);
		xid[b.len] = '\0';
	}
	buf_fini(&b);
	return rc;
}

void treaty_saga_free(char *json)
{
	mem_free(&mem_heap, json);
}

/* ---- operations ---- */

int treaty_saga_forward(struct treaty *t, const char *xid, const char *reason)
{
	return agent_saga_move(t, xid, MOVE_FORWARD, TASK_ALL, reason, NULL);
}

int treaty_saga_compensate(struct treaty *t, const char *xid,
			   const char *reason)
{
	return agent_saga_move(t, xid, MOVE_COMPENSATE, TASK_ALL, reason, NULL);
}

int treaty_saga_skip(struct treaty *t, const char *xid, uint32_t task,
		     const char *reason)
{
	return agent_saga_move(t, xid, MOVE_SKIP, task, reason, NULL);
}

/* An empty text would be taken for "none given". */
static int repair(struct treaty *t, const char *xid, enum saga_move move,
		  uint32_t task, const char *json, const char *reason)
{
	if (!json || !json[0])
		return agent_fail(E_INVALID,
				  "repair of saga %s: the %s is missing", xid,
				  move == MOVE_SKIP ? "result" : "input");
	return agent_saga_answer(
		t, xid,
		&(struct agent_saga_answer){ .move = move,
					     .task = task,
					     .result = bytes_of(json),
					     .reason = bytes_of(reason) });
}

int treaty_saga_forward_input(struct treaty *t, const char *xid, uint32_t task,
			      const char *input, const char *reason)
{
	return repair(t, xid, MOVE_FORWARD, task, input, reason);
}

int treaty_saga_skip_result(struct treaty *t, const char *xid, uint32_t task,
			    const char *result, const char *reason)
{
	return repair(t, xid, MOVE_SKIP, task, result, reason);
}

/* ---- answers to steps that wait ---- */

int treaty_saga_complete(struct treaty *t, const char *xid, const char *step,
			 uint32_t task, const char *result, const char *reason)
{
	return agent_saga_answer(
		t, xid,
		&(struct agent_saga_answer){ .move = MOVE_COMPLETE,
					     .step = step,
					     .task = task,
					     .result = bytes_of(result),
					     .reason = bytes_of(reason) });
}

int treaty_saga_refuse(struct treaty *t, const char *xid, const char *step,
		       uint32_t task, const char *error, const char *reason)
{
	return agent_saga_answer(
		t, xid,
		&(struct agent_saga_answer){ .move = MOVE_REFUSE,
					     .step = step,
					     .task = task,
					     .error = bytes_of(error),
					     .reason = bytes_of(reason) });
}

static int answer_on_commit(struct treaty *t, enum saga_move move,
			    const struct treaty_saga_waiting *step,
			    struct bytes value, const char *reason)
{
	const bool completes = move == MOVE_COMPLETE;
	struct buf payload;
	struct json j;

	if (!step || step->size < sizeof *step)
		return agent_fail(
			E_INVALID,
			"answer to a saga: the size of its step is not set");
	if (completes && value.len > 0 && !json_valid(value))
		return agent_fail(E_INVALID,
				  "answer to a saga: the result is not JSON");
	buf_init(&payload, &mem_heap);
	json_init(&j, &payload);
	json_object(&j, NULL);
	json_text_or_null(&j, "xid", bytes_of(step->xid));
	json_text_or_null(&j, "business_key", bytes_of(step->business_key));
	json_text_or_null(&j, "machine", bytes_of(step->machine));
	json_text_or_null(&j, "reason", bytes_of(reason));
	if (step->name)
		json_text(&j, "step", bytes_of(step->name));
	else
		json_number(&j, "task", step->task);
	if (!completes)
		json_text_or_null(&j, "error", value);
	else if (value.len > 0)
		json_raw(&j, "result", value);
	json_end(&j);
	return send_to_sagas(t, completes ? "sagas:complete" : "sagas:refuse",
			     &payload, NULL);
}

int treaty_saga_complete_on_commit(struct treaty *t,
				   const struct treaty_saga_waiting *step,
				   const char *result, const char *reason)
{
	return answer_on_commit(t, MOVE_COMPLETE, step, bytes_of(result),
				reason);
}

int treaty_saga_refuse_on_commit(struct treaty *t,
				 const struct treaty_saga_waiting *step,
				 const char *error, const char *reason)
{
	return answer_on_commit(t, MOVE_REFUSE, step, bytes_of(error), reason);
}
