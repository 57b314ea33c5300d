#include "rm-agent/pending.h"

#include "base/hash.h"
#include "rm-agent/call.h"
#include "rm-agent/calls/scope.h"
#include "rm-agent/tx.h"

struct pending_count {
	atomic_uint references; /* the transaction, and each open work */
	_Atomic(const char *) failure;
};

struct pending_work {
	struct treaty *t;
	enum branch_mode mode;
	struct pending_count *count; /* NULL: it is from treaty_join() */
	uint64_t key;                /* 0: the coordinator does not have it */
	bool in_flight; /* .call; meanwhile it is inside the handle */
	bool confirmed;
	struct call call;
	char xid[XID_LEN_MAX + 1];
};

bool pending_is_open(const struct pending_count *count)
{
	return count && count->references > 1;
}

const char *pending_objection(const struct pending_count *count)
{
	if (!count)
		return NULL;
	if (pending_is_open(count))
		return "a local transaction or TCC try had not finished; end it before the global commit";
	return count->failure;
}

void pending_count_release(struct pending_count *count)
{
	if (count && atomic_fetch_sub(&count->references, 1) == 1)
		mem_free(&mem_heap, count);
}

static struct msg work_message(const struct pending_work *w,
			       enum branch_status status)
{
	return (struct msg){ .type = MSG_WORK,
			     .xid = bytes_of(w->xid),
			     .client_key = w->key,
			     .mode = (uint64_t)w->mode,
			     .status = (uint64_t)status };
}

static int count_work(struct pending_work *w, struct treaty_tx *tx)
{
	if (!tx->pending) {
		tx->pending = mem_alloc(&mem_heap, sizeof *tx->pending);
		if (!tx->pending)
			return agent_fail(E_NOMEM, "out of memory");
		tx->pending->references = 1;
	}
	w->count = tx->pending;
	w->count->references++;
	return OK;
}

static int announce_work(struct pending_work *w, struct bytes resource)
{
	struct msg m;
	int rc = handle_enter(w->t);

	if (rc != OK)
		return rc;
	if (w->t->agent->seata) {
		handle_leave(w->t);
		return OK;
	}
	handle_lock(w->t);
	w->key = random_next(&w->t->agent->random) | 1;
	handle_unlock(w->t);
	m = work_message(w, BRANCH_REGISTERED);
	m.resource = resource;
	call_start(w->t, &m, w->t->agent->options.request_timeout_ms, &w->call);
	w->in_flight = true;
	return OK;
}

int pending_start(struct treaty_tx *tx, enum branch_mode mode,
		  struct bytes resource, struct pending_work **out)
{
	const bool is_request = tx->scope && tx->scope->is_request;
	struct pending_work *w = mem_alloc(&mem_heap, sizeof *w);
	int rc = OK;

	if (!w)
		return agent_fail(E_NOMEM, "out of memory");
	w->t = tx->t;
	w->mode = mode;
	memcpy(w->xid, tx->xid, sizeof w->xid);
	if (tx->began || is_request)
		rc = count_work(w, tx);
	if (rc == OK && !tx->began && !(is_request && tx->scope->token[0]))
		rc = announce_work(w, resource);
	if (rc == OK) {
		*out = w;
	} else {
		pending_count_release(w->count);
		mem_free(&mem_heap, w);
	}
	return rc;
}

static int await_announcement(struct pending_work *w, bool reports)
{
	const char *what = "announce work in";
	struct call *c = &w->call;
	int rc = OK;

	if (!w->in_flight)
		return OK;
	call_await(c);
	w->confirmed = c->err == OK && c->reply.err == 0;
	if (!w->confirmed && c->err != E_UNKNOWN)
		w->key = 0;
	if (reports && !w->confirmed)
		rc = c->err == OK
			     ? call_refused(c, what, bytes_of(w->xid))
			     : call_failed(
				       c, what, bytes_of(w->xid),
				       w->t->agent->options.request_timeout_ms);
	call_fini(c);
	w->in_flight = false;
	handle_leave(w->t);
	return rc == E_UNKNOWN ? E_TIMEOUT : rc;
}

int pending_confirm(struct pending_work *w)
{
	return await_announcement(w, true);
}

void pending_finish(struct pending_work *w, enum pending_end end)
{
	static const enum branch_status statuses[] = {
		[PENDING_DONE] = BRANCH_PHASE_ONE_DONE,
		[PENDING_WITHDRAWN] = BRANCH_RDONLY,
		[PENDING_FAILED] = BRANCH_PHASE_ONE_FAILED,
	};

	if (!w)
		return;
	(void)await_announcement(w, false);
	if (w->count && end == PENDING_FAILED)
		w->count->failure =
			w->mode == MODE_TCC
				? "a TCC try failed"
				: "a connection was lost or unwrapped during a local transaction";
	pending_count_release(w->count);
	if (w->key && handle_enter(w->t) == OK) {
		const struct msg m = work_message(w, statuses[end]);

		/* A commit that overtakes a withdrawal rolls back. One that overtakes
		 * another end only waits for it. */
		if (end == PENDING_WITHDRAWN && w->confirmed) {
			call_start(w->t, &m,
				   w->t->agent->options.request_timeout_ms,
				   &w->call);
			call_await(&w->call);
			call_fini(&w->call);
		} else {
			call_forget(w->t, &m);
		}
		handle_leave(w->t);
	}
	mem_free(&mem_heap, w);
}
