#include "base/backoff.h"
#include "rm-agent/session/seata/bridge_impl.h"

#include "base/hash.h"

/*
 * The life of a request:
 *
 *           +---- a row is taken, the server is busy ----> WAIT
 *           |                                               |
 *   ------> OUT <--------------- when it is due ------------+
 *           | ^
 *           | +-- the session asks again --- IDLE
 *           +------ the line is lost --------> |
 *           v                                  v
 *       answered                     forgotten, as the session has
 */

#define PAUSE_MS     10 /* for a row, at first */
#define PAUSE_MS_MAX 200
#define SHY_MS       1000
#define SECOND       0x80000000u /* a question about a request that is out */
#define ROOM         64          /* a frame's head, and more */

static void forget(struct bridge *b, struct pending_request *a)
{
	if (a->state == ASKED_OUT)
		map_remove(&b->frames, &a->by_frame);
	map_remove(&b->asked, &a->by_id);
	heap_remove(&b->due, &a->due);
	buf_fini(&a->words);
	mem_free(b->mem, a);
}

void asked_free_all(struct bridge *b)
{
	struct map_node *n;

	while (b->asked.buckets && (n = map_next(&b->asked, NULL)))
		forget(b, CONTAINER_OF(n, struct pending_request, by_id));
}

static void rest(struct bridge *b, struct pending_request *a,
		 enum asked_state state, uint64_t due_ms)
{
	if (a->state == ASKED_OUT)
		map_remove(&b->frames, &a->by_frame);
	a->state = state;
	heap_set(&b->due, &a->due, due_ms);
}

static void idle(struct bridge *b, struct pending_request *a)
{
	rest(b, a, ASKED_IDLE, a->end_ms);
}

/* Without memory the session asks again; what was done is then in doubt. */
static void answer(struct bridge *b, struct pending_request *a,
		   struct msg *reply)
{
	reply->type = MSG_REPLY;
	reply->id = a->id;
	if (bridge_say(b, reply) == OK) {
		forget(b, a);
		return;
	}
	a->doubt = true;
	idle(b, a);
}

static void answer_error(struct bridge *b, struct pending_request *a, int err,
			 const char *text)
{
	answer(b, a,
	       &(struct msg){ .err = (uint64_t)-err, .text = bytes_of(text) });
}

static void unknown_branch(struct bridge *b, struct pending_request *a)
{
	answer_error(b, a, E_UNKNOWN,
		     "the connection to Seata's server broke before it "
		     "answered; the branch may be registered");
}

/* ---- sending ---- */

static bool can_ask(const struct bridge *b, size_t i, uint64_t now_ms)
{
	const struct server *s = &b->servers[i];

	return server_is_in(s) && !s->lines[BRIDGE_TM].broken &&
	       !s->lines[BRIDGE_RM].broken && s->shy_until_ms <= now_ms;
}

static bool issued_xid(const struct server *s, struct bytes coordinator)
{
	return bytes_equal(coordinator, bytes_of(s->name));
}

/* The server that gave out the xid, or any. False: there is none. */
static bool choose(const struct bridge *b, struct pending_request *a,
		   uint64_t now_ms)
{
	struct bytes coordinator = { 0 };
	bool found = false;
	uint64_t number;

	a->sure = false;
	if (a->xid[0] &&
	    xid_parse(bytes_of(a->xid), &coordinator, &number) != OK)
		coordinator.len = 0;
	for (size_t i = 0; i < b->config.servers && !a->sure; i++) {
		if (!can_ask(b, i, now_ms))
			continue;
		a->sure = issued_xid(&b->servers[i], coordinator);
		if (a->sure || !found)
			a->server = i;
		found = true;
	}
	return found;
}

static void send(struct bridge *b, struct pending_request *a, uint64_t now_ms)
{
	struct line *l = &b->servers[a->server].lines[a->role];

	a->frame = line_number(b);
	line_put(l, SEATA_REQUEST, a->frame, buf_bytes(&a->words), now_ms);
	a->state = ASKED_OUT;
	map_insert(&b->frames, &a->by_frame, a->frame);
	heap_set(&b->due, &a->due, a->end_ms);
}

/* It takes long: is it decided at least? */
static void poll_status(struct bridge *b, const struct pending_request *a,
			uint64_t now_ms)
{
	const struct seata_msg m = { .type = SEATA_STATUS,
				     .xid = bytes_of(a->xid) };
	struct line *l = &b->servers[a->server].lines[BRIDGE_TM];
	struct buf words;

	buf_init(&words, b->mem);
	if (seata_msg_put(&words, 1, &m) == OK)
		line_put(l, SEATA_REQUEST, a->frame | SECOND, buf_bytes(&words),
			 now_ms);
	buf_fini(&words);
}

/* ---- what the session asks ---- */

static int ask_again(struct bridge *b, struct pending_request *a,
		     uint64_t now_ms)
{
	if (a->state == ASKED_OUT &&
	    (a->type == MSG_COMMIT || a->type == MSG_ROLLBACK))
		poll_status(b, a, now_ms);
	if (a->state != ASKED_IDLE)
		return OK;
	if (a->type == MSG_REGISTER && a->doubt) {
		unknown_branch(b, a);
		return OK;
	}
	if (!choose(b, a, now_ms))
		return E_AGAIN;
	send(b, a, now_ms);
	return OK;
}

static int put_words(struct bridge *b, struct pending_request *a,
		     const struct msg *m, const char **why)
{
	struct seata_msg words;
	struct buf rows;
	int rc;

	buf_init(&rows, b->mem);
	rc = seata_encode_request(m, &rows, &words, why);
	if (rc == OK) {
		a->role = m->type == MSG_REGISTER || m->type == MSG_REPORT ||
					  m->type == MSG_LOCK_CHECK
				  ? BRIDGE_RM
				  : BRIDGE_TM;
		rc = seata_msg_put(&a->words, 1, &words);
		if (rc == OK && a->words.len + ROOM > b->config.message_max)
			rc = E_LIMIT;
		if (rc == E_LIMIT)
			*why = "this is more than one message may have "
			       "(option message_max); change fewer rows at "
			       "once";
	}
	buf_fini(&rows);
	return rc;
}

/* Not on the map yet. */
static struct pending_request *asked_new(struct bridge *b, const struct msg *m,
					 uint64_t now_ms)
{
	struct pending_request *a = mem_alloc(b->mem, sizeof *a);

	if (!a)
		return NULL;
	buf_init(&a->words, b->mem);
	a->state = ASKED_IDLE;
	a->type = m->type;
	a->id = m->id;
	a->wait_ms = m->wait_ms;
	a->until_ms = now_ms + a->wait_ms;
	a->end_ms = a->until_ms + b->config.patience_ms;
	a->pause_ms = PAUSE_MS;
	if (m->xid.len <= XID_LEN_MAX && m->xid.len > 0)
		memcpy(a->xid, m->xid.data, m->xid.len);
	return a;
}

/* Nothing was sent. E_NOTFOUND: nothing need be, and the answer is yes. */
static int answer_here(struct bridge *b, const struct msg *m, int rc,
		       const char *why)
{
	return bridge_say(
		b, &(struct msg){ .type = MSG_REPLY,
				  .id = m->id,
				  .err = rc == E_NOTFOUND ? 0 : (uint64_t)-rc,
				  .text = bytes_of(why) });
}

static int ask_first(struct bridge *b, const struct msg *m, uint64_t now_ms)
{
	const char *why = "";
	struct pending_request *a;
	int rc;

	if (heap_reserve(&b->due, b->asked.count + 1) != OK)
		return E_NOMEM;
	a = asked_new(b, m, now_ms);
	if (!a)
		return E_NOMEM;
	rc = put_words(b, a, m, &why);
	if (rc == OK && !choose(b, a, now_ms))
		rc = E_AGAIN;
	if (rc != OK) {
		buf_fini(&a->words);
		mem_free(b->mem, a);
		return rc == E_NOMEM || rc == E_AGAIN
			       ? rc
			       : answer_here(b, m, rc, why);
	}
	map_insert(&b->asked, &a->by_id, a->id);
	send(b, a, now_ms);
	return OK;
}

int asked_request(struct bridge *b, const struct msg *m, uint64_t now_ms)
{
	struct map_node *n = map_find(&b->asked, m->id);

	return n ? ask_again(b, CONTAINER_OF(n, struct pending_request, by_id),
			     now_ms)
		 : ask_first(b, m, now_ms);
}

/* ---- what the servers answer ---- */

static void try_later(struct bridge *b, struct pending_request *a,
		      uint64_t now_ms)
{
	uint64_t at = now_ms + a->pause_ms;

	a->pause_ms = backoff_next(a->pause_ms, 0, PAUSE_MS_MAX);
	rest(b, a, ASKED_WAIT, at);
}

static void on_lock_conflict(struct bridge *b, struct pending_request *a,
			     struct msg *reply, uint64_t now_ms)
{
	if (now_ms < a->until_ms) {
		try_later(b, a, now_ms);
		return;
	}
	if (a->wait_ms > 0)
		reply->err = (uint64_t)-E_TIMEOUT;
	answer(b, a, reply);
}

/* No such transaction, says the server. */
static void on_unknown_xid(struct bridge *b, struct pending_request *a)
{
	bool ends = a->type == MSG_COMMIT || a->type == MSG_ROLLBACK;

	if (ends && !a->sure)
		idle(b, a); /* others need not know it */
	else if (a->type == MSG_COMMIT && a->doubt)
		answer_error(b, a, E_UNKNOWN,
			     "the connection to Seata's server broke while it "
			     "committed, and now it knows nothing of the "
			     "transaction any more: the data tell");
	else
		answer_error(b, a, E_NOTFOUND,
			     "Seata's server knows no such transaction: it has "
			     "ended, or was never there");
}

/* "ip:port" in front of the xids that it gives out. */
static void learn_name(struct server *s, struct bytes xid)
{
	struct bytes name;
	uint64_t number;

	if (xid_parse(xid, &name, &number) != OK)
		return;
	memset(s->name, 0, sizeof s->name);
	memcpy(s->name, name.data, name.len);
}

static void act(struct bridge *b, struct pending_request *a,
		const struct seata_msg *m, uint64_t now_ms)
{
	struct msg reply;

	switch (seata_decode_reply(a->type, m, &reply)) {
	case WORDS_DONE:
		if (m->type == SEATA_BEGIN_DONE && m->ok)
			learn_name(&b->servers[a->server], m->xid);
		answer(b, a, &reply);
		break;
	case WORDS_TAKEN:
		on_lock_conflict(b, a, &reply, now_ms);
		break;
	case WORDS_AGAIN:
		if (m->code == SEATA_CODE_NOT_LEADER)
			b->servers[a->server].shy_until_ms = now_ms + SHY_MS;
		try_later(b, a, now_ms);
		break;
	case WORDS_GONE:
		on_unknown_xid(b, a);
		break;
	}
}

void asked_answered(struct bridge *b, size_t server, uint32_t frame,
		    const struct seata_msg *m, uint64_t now_ms)
{
	struct map_node *n = map_find(&b->frames, frame & ~SECOND);
	struct pending_request *a =
		n ? CONTAINER_OF(n, struct pending_request, by_frame) : NULL;
	struct msg reply;

	if (!a || a->server != server)
		return;
	if (!(frame & SECOND))
		act(b, a, m, now_ms);
	else if (seata_decode_reply(a->type, m, &reply) == WORDS_DONE)
		answer(b, a, &reply); /* decided; what is left goes on there */
}

/* ---- losses and time ---- */

void asked_lost(struct bridge *b, size_t server, enum bridge_role role)
{
	struct map_node *n = map_next(&b->asked, NULL);

	while (n) {
		struct pending_request *a =
			CONTAINER_OF(n, struct pending_request, by_id);

		n = map_next(&b->asked, n);
		if (a->state != ASKED_OUT || a->server != server ||
		    a->role != role)
			continue;
		a->doubt = true;
		if (a->type == MSG_REGISTER)
			unknown_branch(b, a);
		else
			idle(b, a);
	}
}

void asked_time(struct bridge *b, uint64_t now_ms)
{
	struct heap_node *first;

	while ((first = heap_first(&b->due)) && first->due <= now_ms) {
		struct pending_request *a =
			CONTAINER_OF(first, struct pending_request, due);

		if (a->state != ASKED_WAIT || a->end_ms <= now_ms)
			forget(b, a);
		else if (choose(b, a, now_ms))
			send(b, a, now_ms);
		else
			try_later(b, a, now_ms);
	}
}
