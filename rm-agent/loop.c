#include "rm-agent/handle.h"

#include "base/log.h"
#include "rm-agent/call.h"

#include <limits.h>
#include <signal.h>

/* When the transport takes nothing, it is asked again that often even if it
 * does not say that it can. */
#define BLOCKED_MS 20
/* While a call does the loop's work the loop's thread stays away, and looks
 * that often whether it is wanted again. Waking it after each call would cost
 * more than commands that come this much later. */
#define PARK_MS 2

static void keep_coordinator(struct agent *a, struct bytes name)
{
	if (name.len >= sizeof a->coordinator)
		name.len = 0;
	if (name.len > 0)
		memcpy(a->coordinator, name.data, name.len);
	a->coordinator[name.len] = '\0';
}

/* If it fails the session asks for it again. */
static void reconnect(struct agent *a, struct bytes leader)
{
	int rc;

	if (leader.len == 0 && transport_unresolved(a->transport))
		LOG_WARN(
			"the coordinator's host name cannot be resolved; check "
			"DNS, this service's address list and treatyd's "
			"advertise_agents",
			LOG_S("address", transport_address(a->transport)));
	else if (leader.len == 0 && !transport_tls_problem(a->transport))
		LOG_WARN("cannot reach the coordinator; reconnecting",
			 LOG_S("address", transport_address(a->transport)));
	rc = transport_reconnect(a->transport, leader);
	if (rc != OK)
		LOG_ERROR("cannot connect, trying again soon; are file "
			  "descriptors or memory used up?",
			  LOG_S("address", transport_address(a->transport)),
			  LOG_S("error", treaty_error_text(rc)));
}

/* Without memory for them the coordinator refuses branches that need it. */
static void keep_beside(struct agent *a, const struct msg *welcome)
{
	buf_clear(&a->beside_seata);
	for (size_t i = 0; i < welcome->n_list; i++) {
		buf_put(&a->beside_seata, welcome->list[i]);
		buf_put_char(&a->beside_seata, '\0');
	}
}

static void output(struct treaty *t, const struct session_output *out)
{
	struct agent *a = t->agent;

	switch (out->type) {
	case SESSION_DONE:
		if (out->tag)
			call_end(out->tag, out);
		if (t->state != HANDLE_OPEN)
			(void)pthread_cond_broadcast(&t->changed);
		break;
	case SESSION_COMMAND:
		runner_accept(t, &out->msg);
		break;
	case SESSION_RECONNECT:
		reconnect(a, out->leader);
		break;
	case SESSION_WELCOMED:
		keep_coordinator(a, out->msg.coordinator);
		a->n_welcomes++;
		transport_note_hello(a->transport, false);
		a->lock_keys_max = out->msg.lock_keys_max;
		a->application_data_max = out->msg.application_data_max;
		keep_beside(a, &out->msg);
		LOG_INFO("connected to the coordinator",
			 LOG_S("address", transport_address(a->transport)),
			 LOG_B("coordinator", out->msg.coordinator));
		break;
	case SESSION_DISTRUST:
		LOG_WARN("not taken for our coordinator; trying again",
			 LOG_S("address", transport_address(a->transport)),
			 LOG_S("code", err_name(out->err)),
			 LOG_B("error", out->text));
		break;
	case SESSION_BYE:
		transport_note_hello(a->transport,
				     out->err == E_DENIED ||
					     out->err == E_VERSION);
		if (out->leader.len > 0) {
			LOG_INFO("another coordinator leads, going there",
				 LOG_S("from", transport_address(a->transport)),
				 LOG_B("address", out->leader));
			break;
		}
		LOG_WARN("the coordinator has ended the connection",
			 LOG_S("address", transport_address(a->transport)),
			 LOG_S("code", err_name(out->err)),
			 LOG_B("error", out->text));
		break;
	}
}

void loop_outputs(struct treaty *t)
{
	struct session_output out;

	while (session_take(t->agent->session, &out))
		output(t, &out);
}

static bool read_one(struct treaty *t, uint64_t now_ms)
{
	struct agent *a = t->agent;
	struct bytes body;
	bool received = transport_receive(a->transport, &body);
	int rc;

	if (transport_renewed(a->transport))
		session_connected(a->session, now_ms);
	if (!received)
		return false;
	rc = session_receive(a->session, body, now_ms);
	if (rc == OK)
		loop_outputs(t);
	else
		LOG_WARN("a message of the coordinator was dropped",
			 LOG_S("code", err_name(rc)), LOG_U("bytes", body.len));
	return true;
}

static void send_queued(struct agent *a)
{
	struct bytes body;

	a->blocked = false;
	while (!a->blocked && session_next(a->session, &body)) {
		if (transport_send(a->transport, body) == OK)
			session_sent(a->session, clock_ms());
		else
			a->blocked = true;
	}
	transport_flush(a->transport);
}

void loop_turn(struct treaty *t)
{
	struct agent *a = t->agent;
	uint64_t now = clock_ms();

	transport_read(a->transport);
	while (read_one(t, now))
		;
	if (transport_lost(a->transport))
		session_lost(a->session, now);
	if (session_deadline(a->session) <= now)
		session_time(a->session, now);
	loop_outputs(t);
	send_queued(a);
}

uint64_t loop_deadline(const struct treaty *t)
{
	uint64_t at = session_deadline(t->agent->session);
	uint64_t again = t->agent->blocked ? clock_ms() + BLOCKED_MS : at;

	return again < at ? again : at;
}

void loop_flush(struct treaty *t)
{
	struct agent *a = t->agent;
	uint64_t at;

	send_queued(a);
	at = loop_deadline(t);
	if (a->pump_sleeps) {
		if (at < a->pump_until_ms)
			call_wake(t);
	} else if (!a->pump && a->loop_runs && at < a->loop_until_ms) {
		transport_wake(a->transport);
	}
}

int loop_timeout(uint64_t until_ms)
{
	uint64_t now = clock_ms();

	if (until_ms <= now)
		return 0;
	return until_ms - now < INT_MAX ? (int)(until_ms - now) : -1;
}

void loop_wait(struct treaty *t, uint64_t until_ms)
{
	transport_wait(t->agent->transport, loop_timeout(until_ms));
}

/* ---- the thread ---- */

static void park(struct treaty *t)
{
	t->agent->loop_until_ms = clock_ms() + PARK_MS;
	handle_unlock(t);
	transport_park(t->agent->transport, PARK_MS);
	handle_lock(t);
}

static void work_and_wait(struct treaty *t)
{
	uint64_t until;

	loop_turn(t);
	until = t->agent->loop_until_ms = loop_deadline(t);
	handle_unlock(t);
	loop_wait(t, until);
	handle_lock(t);
}

static void *loop_main(void *arg)
{
	struct treaty *t = arg;

	handle_lock(t);
	while (!t->agent->stop) {
		if (t->agent->pump)
			park(t);
		else
			work_and_wait(t);
	}
	handle_unlock(t);
	return NULL;
}

/* The program's signals are not for our threads. */
int loop_start(struct treaty *t)
{
	sigset_t every, old;
	int rc;

	(void)sigfillset(&every);
	(void)pthread_sigmask(SIG_SETMASK, &every, &old);
	rc = pthread_create(&t->agent->loop, NULL, loop_main, t);
	(void)pthread_sigmask(SIG_SETMASK, &old, NULL);
	t->agent->loop_runs = rc == 0;
	return rc == 0 ? OK : E_IO;
}

void loop_stop(struct treaty *t)
{
	handle_lock(t);
	t->agent->stop = true;
	handle_unlock(t);
	if (!t->agent->loop_runs)
		return;
	transport_wake(t->agent->transport);
	(void)pthread_join(t->agent->loop, NULL);
	t->agent->loop_runs = false;
}
