#include "tests/sim/world/scene.h"

#include "tests/fakes/desk.h"
#include "tests/sim/world/ledger.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#define EVENTS_MAX   1024
#define HEALED_MS    30000   /* no fault begins after this time */
#define END_MS       2000000 /* by then the run must have ended */
#define LATENCY_MS   20      /* of a healthy network, one way */
#define FORWARDS_MAX 6       /* by the operator, once all is healthy */

enum fault {
	FAULT_REFUSALS,
	FAULT_NETWORK, /* lost, late and repeated messages; failing services */
	FAULT_CRASHES,
	FAULT_SLOW_STORE,
	FAULT_DISCONNECTS,
	FAULT_DEADLINE,
	FAULT_CANCEL,
	FAULT_ATTEMPTS_MAX,
	FAULTS
};

enum scene_event_type {
	SCENE_CALL,    /* reaches the service */
	SCENE_ANSWER,  /* reaches the coordinator */
	SCENE_REQUEST, /* of a client; reaches the coordinator */
	SCENE_PENDING, /* that request, until its reply; a crash repeats it */
	SCENE_STORE,
	SCENE_CRASH,
	SCENE_DISCONNECT,
	SCENE_CONNECT,
	SCENE_POLL,
};

struct scene_event {
	enum scene_event_type type;
	uint64_t at_ms;
	uint64_t life, sent_ms; /* of the call */
	struct command call;    /* the desk owns its texts */
	struct branch_done done;
	struct request request;
	const struct plan_step *named; /* the step that is answered by name */
	char text
		[PLAN_INSTANCE_MAX]; /* an output, or the instance that is answered */
};

struct scene {
	struct dice dice;
	struct plan plan;
	struct ledger ledger;
	struct desk *desk;
	bool faults[FAULTS];
	struct scene_event events[EVENTS_MAX];
	size_t n_events;
	uint64_t life, peer, last_peer, forced_steps;
	struct bytes xid;
	bool cancelled;  /* the coordinator accepted a cancel */
	bool woke_early; /* a step was called before a sleep was over */
	/* A call may spend its time in the coordinator, so that even a prompt answer
	 * comes too late. */
	bool may_queue;
	uint64_t started_ms;
	unsigned forwards;
	enum gtx_status word; /* the last status, once it is final */
	struct scene_counts *counts;
	struct buf *trace;
};

static void note(struct scene *s, const char *format, ...) PRINTF_LIKE(2, 3);

static void note(struct scene *s, const char *format, ...)
{
	char line[300];
	va_list args;

	va_start(args, format);
	(void)vsnprintf(line, sizeof line, format, args);
	va_end(args);
	buf_printf(s->trace, "%7" PRIu64 " %s\n", s->desk->now_ms, line);
}

static unsigned roll(struct scene *s, unsigned n)
{
	return dice_of_n(&s->dice, n);
}

static bool strikes(struct scene *s, enum fault fault, unsigned percent)
{
	return s->faults[fault] && s->desk->now_ms < HEALED_MS &&
	       roll(s, 100) < percent;
}

static void schedule(struct scene *s, struct scene_event e, uint64_t in_ms)
{
	REQUIRE(s->n_events < EVENTS_MAX);
	e.at_ms =
		e.type == SCENE_PENDING ? UINT64_MAX : s->desk->now_ms + in_ms;
	s->events[s->n_events++] = e;
}

static void schedule_type(struct scene *s, enum scene_event_type type,
			  uint64_t in_ms)
{
	schedule(s, (struct scene_event){ .type = type }, in_ms);
}

static void transmit(struct scene *s, struct scene_event e)
{
	bool lost = strikes(s, FAULT_NETWORK, 8),
	     late = strikes(s, FAULT_NETWORK, 8);

	s->may_queue |= lost || late;
	if (!lost)
		schedule(s, e, late ? roll(s, 5000) : 1 + roll(s, LATENCY_MS));
	if (strikes(s, FAULT_NETWORK, 5))
		schedule(s, e, roll(s, 4000));
}

/* ---- the outside world answers waiting steps ---- */

static void send_answer(struct scene *s, const struct plan_step *step,
			const char *instance, uint32_t task, uint64_t in_ms)
{
	struct scene_event e = { .type = SCENE_REQUEST,
				 .named = step->by_task ? NULL : step };

	if (strikes(s, FAULT_REFUSALS, 8))
		return; /* the step times out */
	e.request = (struct request){ .type = RQ_SAGA_MOVE,
				      .task = task,
				      .move = strikes(s, FAULT_REFUSALS, 8)
						      ? MOVE_REFUSE
						      : MOVE_COMPLETE };
	(void)snprintf(e.text, sizeof e.text, "%s", instance);
	schedule(s, e, in_ms);
	if (strikes(s, FAULT_NETWORK, 20))
		schedule(s, e, in_ms + roll(s, 3000));
}

/* Answers by name come at any time, so often before the step waits. */
static void send_named_answers(struct scene *s, const struct plan_machine *m,
			       const char *at)
{
	char instance[PLAN_INSTANCE_MAX];

	for (unsigned i = 0; i < m->n_steps; i++) {
		const struct plan_step *step = m->steps[i];

		for (unsigned n = 0; n < plan_instances(m, step); n++) {
			plan_instance(instance, at, step, n);
			if (step->sub)
				send_named_answers(s, step->sub, instance);
			else if (step->kind == PLAN_WAIT && !step->by_task)
				send_answer(s, step, instance, TASK_ALL,
					    roll(s, roll(s, 2) ? 100 : 5000));
		}
	}
}

/* ---- the service ---- */

static void respond(struct scene *s, struct scene_event e,
		    enum branch_status status)
{
	e.type = SCENE_ANSWER;
	e.done.status = status;
	transmit(s, e);
}

/* Returns what follows `prefix` in the call's input, or NULL. */
static const char *input_after(const struct scene_event *e, const char *prefix)
{
	const char *at =
		strstr((const char *)e->call.application_data.data, prefix);

	return at ? at + strlen(prefix) : NULL;
}

static const struct plan_step *step_of(const struct scene *s,
				       const struct scene_event *e)
{
	const char *id = input_after(e, "\"step\":");

	REQUIRE(id);
	return &s->plan.steps[strtoul(id, NULL, 10)];
}

static bool act(struct scene *s, const struct scene_event *e,
		struct ledger_entry *entry)
{
	const struct plan_step *step = step_of(s, e);
	const char *at = input_after(e, "\"at\":\"");
	char instance[PLAN_INSTANCE_MAX];

	REQUIRE(at);
	s->woke_early |= s->desk->now_ms - s->started_ms < step->earliest_ms;
	if (entry->reserved)
		return !entry->fenced;
	if (strikes(s, FAULT_REFUSALS, 10) && e->call.attempt > entry->refused)
		entry->refused = e->call.attempt;
	(void)snprintf(instance, sizeof instance, "%.*s",
		       (int)strcspn(at, "\""), at);
	if (e->call.attempt <= entry->refused ||
	    !ledger_reserve(entry, step, instance))
		return false;
	if (step->by_task)
		send_answer(s, step, instance, (uint32_t)entry->key,
			    roll(s, 2) ? 0 : roll(s, 3000));
	return true;
}

static bool compensate(struct scene *s, const struct scene_event *e,
		       struct ledger_entry *entry)
{
	const char *id = input_after(e, "\"id\":\"r");

	if (strikes(s, FAULT_REFUSALS, 10))
		return false;
	s->counts->released_by_id += id != NULL;
	entry->step = step_of(s, e);
	ledger_release(&s->ledger, entry, id ? strtol(id, NULL, 10) : -1);
	return true;
}

static void on_call(struct scene *s, struct scene_event e)
{
	struct ledger_entry *entry = ledger_of_key(&s->ledger, e.call.branch);
	bool fails = strikes(s, FAULT_NETWORK, 12), done = false;

	if (!fails || roll(s, 2))
		done = e.call.compensation ? compensate(s, &e, entry)
					   : act(s, &e, entry);
	note(s, "service: %s %" PRIu64 " attempt %u %s: %s%s",
	     e.call.compensation ? "compensate" : "action", e.call.branch,
	     e.call.attempt, (const char *)e.call.application_data.data,
	     done ? "done" : "not done", fails ? ", but does not say so" : "");
	(void)snprintf(e.text, sizeof e.text, "{\"id\":\"r%td\"}",
		       entry - s->ledger.entries);
	if (!done && !e.call.compensation && step_of(s, &e)->by_status) {
		(void)snprintf(e.text, sizeof e.text, "{}");
		done = true;
	}
	e.done.in_progress = fails && roll(s, 2);
	e.done.retry_after_ms = fails && roll(s, 4) == 0 ? roll(s, 3000) : 0;
	respond(s, e,
		fails  ? BRANCH_COMMIT_RETRYABLE
		: done ? BRANCH_COMMITTED
		       : BRANCH_COMMIT_UNRETRYABLE);
}

static void on_answer(struct scene *s, const struct scene_event *e)
{
	struct ledger_entry *entry = ledger_of_key(&s->ledger, e->call.branch);
	struct event event = { .type = EV_BRANCH_DONE, .done = e->done };
	bool done = e->done.status == BRANCH_COMMITTED;
	bool prompt =
		s->desk->now_ms - e->sent_ms <= 2 * (uint64_t)LATENCY_MS &&
		!s->may_queue;

	if (e->life != s->life)
		return; /* its connection is gone */
	event.done.peer = e->call.peer;
	event.done.command = e->call.id;
	event.done.type = COMMAND_CALL;
	event.done.xid = e->call.xid;
	event.done.branch = e->call.branch;
	if (done)
		event.done.detail = bytes_of(e->text);
	REQUIRE(desk_step(s->desk, event) == OK);
	/* A waiting step that was completed first does not read this response. */
	if (done && prompt && !e->call.compensation && !entry->id_known &&
	    entry->reserved && e->call.attempt > entry->refused &&
	    !ledger_is_approved(&s->ledger, entry->instance)) {
		entry->id_known = true;
		entry->id_seq = s->desk->seq;
	}
}

/* ---- clients and the operator ---- */

static void send_request(struct scene *s, struct request rq, uint64_t in_ms)
{
	schedule(s,
		 (struct scene_event){ .type = SCENE_REQUEST, .request = rq },
		 in_ms);
}

static void on_request(struct scene *s, struct scene_event e)
{
	struct request rq = e.request;

	rq.xid = s->xid;
	if (e.text[0] && rq.task == TASK_ALL)
		rq.name = bytes_of(e.text + 1);
	if (e.text[0] && rq.move == MOVE_COMPLETE) {
		rq.input = BYTES("{\"paid\":true}");
		ledger_approve(&s->ledger, e.text);
	} else if (e.text[0]) {
		ledger_decline(&s->ledger, e.text);
	}
	e.request.id = desk_ask(s->desk, rq);
	e.type = SCENE_PENDING;
	schedule(s, e, 0);
}

static void on_status(struct scene *s, enum gtx_status status)
{
	bool hung = gtx_status_hung((int)status) && s->desk->now_ms > HEALED_MS;

	if (gtx_status_finished((int)status) ||
	    (hung && s->forwards == FORWARDS_MAX)) {
		s->word = status;
		return;
	}
	s->forwards += hung;
	if (hung || strikes(s, FAULT_NETWORK, 10))
		send_request(s,
			     (struct request){ .type = RQ_SAGA_MOVE,
					       .move = MOVE_FORWARD,
					       .task = TASK_ALL },
			     0);
	schedule_type(s, SCENE_POLL, 1 + roll(s, 2000) + s->desk->now_ms / 8);
}

static void on_reply(struct scene *s, const struct scene_event *e,
		     const struct reply *r)
{
	bool cancel =
		r->type == RQ_ROLLBACK || e->request.move == MOVE_COMPENSATE;

	if (r->type == RQ_STATUS) {
		REQUIRE(r->err == OK);
		on_status(s, r->status);
		return;
	}
	note(s, "client: %s %s: %s %s",
	     cancel                             ? "cancel"
	     : !e->text[0]                      ? "forward"
	     : e->request.move == MOVE_COMPLETE ? "complete"
						: "refuse",
	     e->text, err_name(r->err), (const char *)r->text.data);
	if (e->named && e->request.move == MOVE_COMPLETE && r->err == OK)
		ledger_complete(&s->ledger, e->named, e->text);
	s->cancelled |= cancel && r->err == OK;
	s->counts->cancels += cancel && r->err == OK;
	s->counts->answers += e->text[0] && r->err == OK;
}

/* ---- the coordinator ---- */

static struct scene_event take_event(struct scene *s, size_t i)
{
	struct scene_event e = s->events[i];

	s->events[i] = s->events[--s->n_events];
	return e;
}

/* Puts the effects of the core's last steps on the network. */
static void collect(struct scene *s)
{
	struct desk *d = s->desk;

	for (size_t i = 0; i < d->n_history; i++)
		note(s, "  history: %s", d->history[i]);
	for (size_t i = 0; i < d->n_commands; i++) {
		struct scene_event e = { .type = SCENE_CALL,
					 .life = s->life,
					 .sent_ms = d->now_ms,
					 .call = d->commands[i] };

		s->counts->calls++;
		e.done.unsent = peer_is_url(e.call.peer) &&
				strikes(s, FAULT_NETWORK, 8);
		if (e.done.unsent)
			respond(s, e, BRANCH_COMMIT_RETRYABLE);
		else
			transmit(s, e);
	}
	for (size_t i = s->n_events; d->n_replies > 0 && i-- > 0;) {
		const struct reply *r =
			s->events[i].type == SCENE_PENDING
				? desk_find_reply(d, s->events[i].request.id)
				: NULL;

		if (r) {
			struct scene_event e = take_event(s, i);

			on_reply(s, &e, r);
		}
	}
	desk_clear(d);
	if (d->forced_steps != s->forced_steps)
		schedule(s,
			 (struct scene_event){ .type = SCENE_STORE,
					       .life = s->life },
			 roll(s, strikes(s, FAULT_SLOW_STORE, 30) ? 2000 : 10));
	s->forced_steps = d->forced_steps;
}

static void connect_agent(struct scene *s)
{
	if (s->peer == 0) {
		s->peer = ++s->last_peer;
		desk_peer(s->desk, s->peer, "shop", "one", "saga:shop");
	}
}

static void crash(struct scene *s)
{
	note(s, "crash");
	s->counts->crashes++;
	if (roll(s, 3) == 0)
		desk_store(s->desk); /* durable, but nothing of it gets out */
	for (size_t i = 0; i < s->ledger.n; i++) {
		struct ledger_entry *entry = &s->ledger.entries[i];

		entry->id_known &= entry->id_seq <= s->desk->stored;
		entry->id_seq = 0;
	}
	s->life++;
	s->peer = 0;
	s->desk->now_ms += roll(s, 300);
	s->desk->config.seed++;
	if (s->faults[FAULT_NETWORK])
		s->desk->wall_skew_ms = roll(s, 4000);
	for (size_t i = 0; i < s->n_events; i++)
		if (s->events[i].type == SCENE_PENDING) {
			s->events[i].type = SCENE_REQUEST;
			s->events[i].at_ms = s->desk->now_ms + roll(s, 100);
		}
	REQUIRE(desk_crash(s->desk) == OK);
	connect_agent(s);
}

static void happen(struct scene *s, const struct scene_event *e)
{
	switch (e->type) {
	case SCENE_CALL:
		on_call(s, *e);
		break;
	case SCENE_ANSWER:
		on_answer(s, e);
		break;
	case SCENE_REQUEST:
	case SCENE_PENDING:
		on_request(s, *e);
		break;
	case SCENE_STORE:
		if (e->life == s->life && s->desk->seq > s->desk->stored)
			desk_store(s->desk);
		break;
	case SCENE_CRASH:
		crash(s);
		break;
	case SCENE_DISCONNECT:
		if (s->peer)
			desk_gone(s->desk, s->peer);
		s->peer = 0;
		schedule_type(s, SCENE_CONNECT, roll(s, 3000));
		break;
	case SCENE_CONNECT:
		connect_agent(s);
		break;
	case SCENE_POLL:
		send_request(s, (struct request){ .type = RQ_STATUS }, 0);
		break;
	}
}

/* Plays until the coordinator has given its final word and the network is empty. */
static void play(struct scene *s)
{
	struct desk *d = s->desk;

	while (s->n_events > 0 && d->now_ms < END_MS) {
		uint64_t due = core_deadline(d->core);
		size_t first = 0;

		for (size_t i = 1; i < s->n_events; i++)
			if (s->events[i].at_ms < s->events[first].at_ms)
				first = i;
		if (due <= s->events[first].at_ms) {
			d->now_ms = due > d->now_ms ? due : d->now_ms;
			REQUIRE(desk_step(d, (struct event){
						     .type = EV_TIME }) == OK);
		} else {
			struct scene_event e = take_event(s, first);

			d->now_ms = e.at_ms > d->now_ms ? e.at_ms : d->now_ms;
			happen(s, &e);
		}
		collect(s);
		if (strikes(s, FAULT_CRASHES, 1))
			schedule_type(s, SCENE_CRASH, 0);
	}
}

/* ---- one run ---- */

static bool deploy_and_start(struct scene *s)
{
	struct request start = { .type = RQ_SAGA_START, .name = BYTES("M0") };
	const struct reply *r = NULL;
	struct buf text;

	buf_init(&text, &mem_heap);
	for (unsigned i = s->plan.n_machines;
	     i-- > 0 && (!r || r->err == OK);) {
		plan_put_definition(&text, &s->plan, &s->plan.machines[i]);
		buf_printf(s->trace, "%s\n", buf_text(&text));
		r = desk_reply(
			s->desk,
			desk_ask(s->desk,
				 (struct request){ .type = RQ_MACHINE_PUT,
						   .text = buf_bytes(&text) }));
		buf_clear(&text);
	}
	plan_put_input(&text, &s->plan.machines[0], "");
	start.input = buf_bytes(&text);
	if (s->faults[FAULT_DEADLINE] && !s->plan.machines[0].forward)
		start.timeout_ms = 1 + roll(s, roll(s, 2) ? 200 : 8000);
	if (r && r->err == OK)
		r = desk_reply(s->desk, desk_ask(s->desk, start));
	buf_fini(&text);
	REQUIRE(r);
	note(s, "start with %u items, deadline %" PRIu64 ": %s %s",
	     s->plan.machines[0].items, start.timeout_ms, err_name(r->err),
	     (const char *)r->text.data);
	s->xid = r->xid;
	s->started_ms = s->desk->now_ms;
	return r->err == OK;
}

static void schedule_world(struct scene *s)
{
	struct request cancel = { .type = RQ_ROLLBACK };

	send_named_answers(s, &s->plan.machines[0], "");
	schedule_type(s, SCENE_POLL, roll(s, 2000));
	/* Past a point of no return, an operator's compensation leaves its effect. */
	if (!s->plan.irreversible && roll(s, 2))
		cancel = (struct request){ .type = RQ_SAGA_MOVE,
					   .move = MOVE_COMPENSATE,
					   .task = TASK_ALL };
	if (s->faults[FAULT_CANCEL])
		send_request(s, cancel, roll(s, roll(s, 2) ? 200 : 8000));
	for (int i = 0; i < 3; i++) {
		if (s->faults[FAULT_CRASHES])
			schedule_type(s, SCENE_CRASH, roll(s, 200u << 3 * i));
		if (s->faults[FAULT_DISCONNECTS])
			schedule_type(s, SCENE_DISCONNECT,
				      roll(s, 200u << 3 * i));
	}
}

/* Nothing but crashes happens. */
static bool is_undisturbed(const struct scene *s)
{
	for (int fault = 0; fault < FAULTS; fault++)
		if (s->faults[fault] && fault != FAULT_CRASHES &&
		    fault != FAULT_ATTEMPTS_MAX)
			return false;
	return true;
}

/* A run that cannot go back stays hung if it cannot go on either. So does one that
 * cannot compensate an early completion, since this operator never skips. */
static bool may_stay_hung(const struct scene *s)
{
	const struct plan *p = &s->plan;

	if (s->word == GTX_ROLLBACK_FAILED && ledger_has_completion(&s->ledger))
		return true;
	return (p->irreversible || p->forward) && p->dead_ends;
}

static const char *verdict(const struct scene *s)
{
	if (s->word == GTX_COMMITTED &&
	    !ledger_is_complete(&s->ledger, &s->plan))
		return "committed, but an effect is missing or repeated";
	if (s->word == GTX_ROLLBACKED && !ledger_is_clean(&s->ledger))
		return "compensated, but an effect remains";
	if (s->woke_early && !s->faults[FAULT_NETWORK])
		return "a sleep ended early, although nobody set the clock";
	if (s->word == GTX_UNKNOWN)
		return "the run does not end, although everything is healthy";
	if (s->word != GTX_COMMITTED && is_undisturbed(s))
		return "nothing failed, but the run did not commit";
	if (s->word == GTX_COMMITTED && s->cancelled)
		return "committed, although a cancel was accepted";
	if (gtx_status_hung((int)s->word) && !may_stay_hung(s))
		return "the run stays hung, although everything is healthy";
	return NULL;
}

static void open_desk(struct scene *s)
{
	struct core_config config = desk_config();

	config.seed = 1 + roll(s, 1000000);
	config.command_timeout_ms = 1000;
	config.retry_ms_first = 50;
	config.retry_ms_max = 2000;
	config.saga_ask_again_ms = 100;
	config.saga_attempts = 1 + roll(s, 3);
	config.saga_part_min = (size_t)1 << roll(s, 12);
	config.attempts_max = s->faults[FAULT_ATTEMPTS_MAX] ? 2 : 0;
	s->desk = desk_new(&config, true);
	connect_agent(s);
}

const char *scene_play(uint64_t seed, struct scene_counts *counts,
		       struct buf *trace)
{
	struct scene *s = calloc(1, sizeof *s);
	const char *violation = "the saga was not accepted";

	REQUIRE(s);
	s->dice = dice_of(seed, 0);
	s->counts = counts;
	s->trace = trace;
	plan_draw(&s->plan, &s->dice);
	for (int fault = 0; fault < FAULTS; fault++)
		s->faults[fault] = roll(s, fault <= FAULT_CRASHES ? 2 : 6) == 0;
	s->may_queue =
		s->faults[FAULT_SLOW_STORE] || s->faults[FAULT_DISCONNECTS];
	open_desk(s);
	if (deploy_and_start(s)) {
		s->desk->auto_store = false;
		schedule_world(s);
		collect(s);
		play(s);
		violation = verdict(s);
	}
	note(s, "final word: %s", gtx_status_name((int)s->word));
	for (size_t i = 0; i < s->ledger.n; i++)
		if (s->ledger.entries[i].reserved)
			note(s, "ledger: r%zu %s%s", i,
			     s->ledger.entries[i].instance,
			     s->ledger.entries[i].released ? " released" : "");
	counts->committed += s->word == GTX_COMMITTED;
	counts->compensated += s->word == GTX_ROLLBACKED;
	counts->flagged += gtx_status_hung((int)s->word);
	counts->undisturbed += is_undisturbed(s);
	desk_free(s->desk);
	free(s);
	return violation;
}
