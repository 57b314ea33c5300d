#ifndef RM_AGENT_SESSION_SESSION_H
#define RM_AGENT_SESSION_SESSION_H

/*
 * The agent's side of the protocol (wire/msg.h) as a step machine: it is told
 * what happened and says what to send, what has been answered, and what the
 * coordinator wants done.
 *
 *              connected, hello wanted, silent
 *            +--------------------------------+
 *            v                                |
 *        GREETING --welcome--> READY ---------+
 *         |    ^                 |
 *        bye  due               bye
 *         v    |                 |
 *        REFUSED <---------------+
 *
 * Rules
 * -----
 *  - Only a hello leaves while GREETING, nothing while REFUSED; requests and
 *    answers wait. After a welcome everything that is unanswered and may have
 *    been lost is sent again, with the same ids.
 *  - A request ends exactly once: with its reply, or at its deadline, or by
 *    session_end(), or when the coordinator refuses this agent for good.
 *  - A welcome below LEVEL_OLDEST counts as such a refusal, with E_VERSION.
 *  - A reply with E_CLOSED (the coordinator stops) does not end a request: it
 *    is sent again later.
 *  - Without an answer a request is sent again after its .wait_ms plus
 *    resend_ms_first, then in growing steps up to resend_ms_max.
 *  - After heartbeat_ms without any message a ping is sent; unanswered for
 *    twice that time, the connection counts as dead (SESSION_RECONNECT).
 *  - While there is no welcome SESSION_RECONNECT comes again and again, after
 *    1 s at first, after 6 to 8 s in the end, whatever becomes of the
 *    connections meanwhile: who makes them need not be right about them.
 *  - A standby of a group (docs/operate/high-availability.md) says in its bye who leads: then
 *    SESSION_RECONNECT names that address, at once. One that does not know yet
 *    answers the hello with a pong now and then, and is not given up.
 *  - Where nobody answers at all the next address is tried at once, too; but if
 *    none welcomes us these changes come ever later, up to 400 ms.
 *  - BRANCH_DONE is sent once and forgotten: if it is lost the coordinator
 *    asks again.
 *  - After each input take the outputs until there are none, then send. What an
 *    output points at is borrowed until the next call.
 *
 *  - With a signer (session_config) each hello is signed once it is challenged
 *    (wire/hello.h), and nothing is taken from a coordinator that has not
 *    signed its welcome on this connection: no command, no reply. When such a
 *    session is sent away as denied its requests wait for the next hello: the
 *    key may have been replaced.
 *
 * Pure: no I/O, clock, threads; one owner at a time. now_ms is monotonic.
 */

#include "rm-agent/session/proof.h"

#define SESSION_PROBLEM_MAX 500

struct session;

struct session_config {
	struct bytes application; /* copied */
	struct bytes instance;    /* copied */
	size_t requests_max;      /* unanswered at once */
	size_t bytes_max;         /* of all kept messages together */
	size_t message_max;       /* of one message */
	size_t dones_max;         /* BRANCH_DONE waiting to be sent */
	uint64_t heartbeat_ms; /* the coordinator may ask for a shorter one */
	uint64_t resend_ms_first;
	uint64_t resend_ms_max;
	struct proof_signer signer; /* all zero: no key */
};

enum session_state { SESSION_GREETING, SESSION_READY, SESSION_REFUSED };

enum session_output_type {
	SESSION_DONE,      /* .tag's request ended with .err (and .msg) */
	SESSION_COMMAND,   /* .msg is a MSG_COMMAND */
	SESSION_RECONNECT, /* close the connection, go to .leader, or if there
			    * are no bytes try the next address */
	SESSION_WELCOMED,  /* .msg is the MSG_WELCOME; for logs */
	SESSION_BYE,       /* .err and .text say why; for logs */
	/* It is not, or not shown to be, our coordinator (E_DENIED), or our
	 * key cannot be had (E_IO): .text, for logs. It goes as with a BYE. */
	SESSION_DISTRUST,
};

struct session_output {
	enum session_output_type type;
	void *tag;
	/*
	 * DONE: OK         .msg is the reply; its .err is the coordinator's
	 *       E_TIMEOUT  at the deadline, and never sent: nothing happened
	 *       E_UNKNOWN  at the deadline or the end, and sent before
	 *       E_CLOSED   session_end(), and never sent
	 *       E_DENIED, E_VERSION, E_INVALID, …  refused for good, never sent
	 * BYE:  what the coordinator said; DISTRUST: what we say of it
	 */
	int err;
	struct bytes text;   /* of a refusal */
	struct bytes leader; /* RECONNECT, BYE: who leads the group */
	struct msg msg;      /* OK, COMMAND, WELCOMED */
	struct bytes body;   /* the bytes that .msg borrows from */
};

/* E_NOMEM; E_INVALID: a limit or time is 0, a name is empty. */
MUST_CHECK int session_new(struct session **out, const struct mem *mem,
			   const struct session_config *config,
			   uint64_t now_ms);
void session_free(struct session *s); /* NULL is fine */

/* ---- inputs ---- */

/*
 * Ask the coordinator; m->id is given by the session. The tag comes back with
 * the end. E_NOMEM, E_LIMIT (requests_max, bytes_max, message_max): nothing changed.
 */
MUST_CHECK int session_request(struct session *s, const struct msg *m,
			       uint64_t deadline_ms, void *tag,
			       uint64_t now_ms);
/* The request that was just made ends at this earlier time, unless the coordinator
 * answers anything before then. */
void session_shorten(struct session *s, uint64_t deadline_ms);
/* Answer a command; m->id is the command's. E_NOMEM, E_LIMIT: it is dropped,
 * the coordinator will ask again. */
MUST_CHECK int session_done(struct session *s, const struct msg *m);
/* All resources that this process serves; says hello again. E_NOMEM, E_LIMIT:
 * nothing changed. */
MUST_CHECK int session_resources(struct session *s, const struct bytes *ids,
				 size_t n, uint64_t now_ms);
/* The same with their databases; see sql_summary_put_database(). The last `n_read_only` are on
 * read-only servers. */
MUST_CHECK int session_named_resources(struct session *s,
				       const struct bytes *ids, size_t n,
				       size_t n_read_only,
				       struct bytes databases, uint64_t now_ms);
/* From the next session_resources(), hellos ask for the XA branches of programs that have gone. */
void session_stand_in(struct session *s);

/* Sets the problem ("": none) that hellos report from the next session_resources()
 * on. Returns false if the text is unchanged. */
bool session_set_problem(struct session *s, const char *text);
/* A message arrived. E_NOMEM: nothing changed, as if it was lost. E_INVALID,
 * E_VERSION, E_LIMIT: it makes no sense and is ignored. */
MUST_CHECK int session_receive(struct session *s, struct bytes body,
			       uint64_t now_ms);
/* A new connection was made; what was sent before may be lost. */
void session_connected(struct session *s, uint64_t now_ms);
/* There is no connection and nobody to connect to at this address, while others
 * are known. Once for each address that is tried. */
void session_lost(struct session *s, uint64_t now_ms);
/* session_deadline() has come. */
void session_time(struct session *s, uint64_t now_ms);
/* End every request. */
void session_end(struct session *s);

/* ---- outputs ---- */

bool session_take(struct session *s, struct session_output *out);

/* What to send next; false if nothing. Call session_sent() when the transport
 * has taken it, else the same message comes again. */
bool session_next(struct session *s, struct bytes *body);
void session_sent(struct session *s, uint64_t now_ms);

uint64_t session_deadline(const struct session *s); /* UINT64_MAX: never */
enum session_state session_state(const struct session *s);
/* For how long a hello or a ping has had no answer, over all connections; else 0. */
uint64_t session_silent_ms(const struct session *s, uint64_t now_ms);
/* The coordinator has sent what is received now no earlier than this: a connection
 * keeps its order, and this is when the last answered hello or ping was made. A
 * session that offers a consumer pings every heartbeat, also while it is busy. */
uint64_t session_confirmed_ms(const struct session *s);
/* Whether the coordinator may have given up on a command that arrived while
 * session_confirmed_ms() was `sent_ms`: its time-out is over, or its connection is
 * lost or silent. */
bool session_is_stale(const struct session *s, uint64_t sent_ms,
		      uint64_t timeout_ms, uint64_t now_ms);
/* Requests that have not ended. */
size_t session_pending(const struct session *s);

/* Walk everything and REQUIRE its invariants. For tests. */
void session_check(const struct session *s);

#endif
