#ifndef TREATY_MSG_H
#define TREATY_MSG_H

/*
 * Messages: work of others that is to happen if, and only if, a local
 * transaction of this program commits. The coordinator keeps the message and
 * delivers it until the consumer has it; no queue is needed.
 *
 *   treaty_msg_prepare(t, &options, &m);          durable, not sent yet
 *   treaty_msg_add(m, &(struct treaty_msg_delivery){
 *           .size = sizeof(struct treaty_msg_delivery),
 *           .to = "bonus", .payload = "{\"user\":7}" }, NULL);
 *   BEGIN
 *   treaty_msg_barrier_pg(m, conn);               first thing in it
 *   UPDATE wallet …
 *   treaty_msg_reserve(m);                        with a .key; else not needed
 *   COMMIT
 *   treaty_msg_submit(m);                         or treaty_msg_abort(m, why)
 *   treaty_msg_free(m);
 *
 * What if this program dies between COMMIT and submit? The coordinator asks
 * who is named as the producer, any process that called
 * treaty_msg_producer_add(). The answer is in the barrier's row, so it is
 * definite: even while the local transaction is open, and even if it never
 * began.
 *
 * Three ways to send
 * ------------------
 *  - as above, or with treaty_msg_local_pg() and its like in one call: with a
 *    local transaction of this program;
 *  - treaty_msg_send(): with a global transaction of this thread (AT, TCC, XA,
 *    Saga branches); delivered if it commits, dropped if not;
 *  - treaty_msg_publish(): at once, tied to nothing.
 *
 * Rules
 * -----
 *  - A delivery comes at least once, and again after a lost answer or a crash.
 *    The barrier of the consumer (treaty_delivery_barrier_pg(), …), within the
 *    consumer's local transaction, makes its effect happen exactly once.
 *  - Deliveries of a message go out at the same time, in any order, to any
 *    process that offers the consumer; with .ordered one after the other.
 *    Different messages have no order, unless their deliveries have a .key.
 *  - A delivery that was refused, or whose schedule is over, is a dead letter:
 *    it hangs, visible, until an operator sends it again (`treaty message
 *    replay`) or gives it up. It is never dropped silently.
 *  - A message object belongs to one thread at a time, and is bound to none.
 *  - Arguments are borrowed for the call, what a callback gets until it
 *    returns. JSON is one value in UTF-8.
 *  - `to` and `producer` are names that treaty_msg_consumer_add() and
 *    treaty_msg_producer_add() offer in any program (over HTTP they are called
 *    "msg:NAME" and "producer:NAME"), or a URL, http:// or https://, which the coordinator calls itself if its
 *    configuration allows it (docs/guides/messages.md).
 *
 * Codes of all calls here besides their own: TREATY_E_TIMEOUT (nothing was
 * sent), TREATY_E_VERSION (the coordinator is too old),
 * TREATY_E_INVALID, TREATY_E_LIMIT, TREATY_E_CLOSED, TREATY_E_DENIED,
 * TREATY_E_NOMEM.
 */

#include <treaty/barrier.h>
#include <treaty/treaty.h>

#ifdef __cplusplus
extern "C" {
#endif

struct treaty_msg;      /* a message that is being prepared */
struct treaty_delivery; /* one that has come, inside the consumer's callback */

/* ---- producing: with a local transaction ---- */

/* All zero is the default of what need not be given. */
struct treaty_msg_options {
	size_t size;      /* sizeof(struct treaty_msg_options) */
	const char *name; /* what it is for; for people */
	/* Who says whether the local transaction was committed, if nothing is
	 * heard until .timeout_ms. NULL: the message is dropped then, so do
	 * not submit late. */
	const char *producer;
	/* For a producer that is a URL: a JSON object of texts. */
	const char *headers;
	/* How long a local transaction normally takes at most. 0: the
	 * coordinator's default (60 s). */
	uint32_t timeout_ms;
	bool ordered; /* one delivery after the other, as they were added */
	const char *barrier_table; /* NULL: "barrier" */
	const char *business_key;  /* as in struct treaty_begin_options */
};

/*
 * Begin a message. Nothing of it is sent before it is submitted.
 * TREATY_E_TIMEOUT also if no answer came: it is empty then, and forgotten.
 */
TREATY_API int treaty_msg_prepare(struct treaty *t,
				  const struct treaty_msg_options *options,
				  struct treaty_msg **out);

/* All zero is the default of what need not be given. */
struct treaty_msg_delivery {
	size_t size; /* sizeof(struct treaty_msg_delivery) */
	/* A consumer's name, at most 123 bytes, or a URL; or: */
	const char *to;
	/* A topic: one delivery for each who has subscribed by now. */
	const char *topic;
	const char *payload;       /* JSON; NULL: {} */
	uint64_t deliver_after_ms; /* so long after the commit; 0: at once */
	/* The pauses between attempts; after the last one it is a dead letter.
	 * NULL: growing pauses, as the coordinator is configured. */
	const uint64_t *schedule_ms;
	size_t n_schedule;
	uint32_t call_timeout_ms; /* of an attempt; 0: as it is configured */
	/* A JSON object of texts, for a URL or treaty_delivery_headers(); at
	 * most 32. For a URL they are ASCII, and none that HTTP or the
	 * coordinator writes. */
	const char *headers;
	/* Deliveries with the same key reach a target one after another, in the
	 * order of the local commits (see treaty_msg_reserve()); a dead letter
	 * holds those behind it. NULL: no order. Not in a message that is
	 * .ordered. */
	const char *key;
	/* Instead of .payload: n_bytes of anything, such as Avro or protobuf. */
	const void *bytes;
	size_t n_bytes;
	/* A media type, at most 255 characters. NULL: application/json for
	 * .payload, and application/octet-stream for .bytes. */
	const char *content_type;
	/* Instead of a payload: a null value for .key, which deletes that key
	 * from a compacted Kafka topic. Not for a URL. */
	bool tombstone;
};

/*
 * Add a delivery; it is durable when this returns. *id (optional) is its
 * number; of a topic, that of the first subscriber. Call it before the local
 * transaction commits: a later addition may come too late.
 *
 * Inside the local transaction (after the barrier, or from the work of
 * treaty_msg_local_pg() and its like) the payload can hold what the transaction
 * computed. If that transaction is rolled back, the message cannot be used for
 * another attempt: abort it and prepare a new one.
 *
 * TREATY_E_NOTFOUND  nobody has subscribed to the topic; or the coordinator
 *                    does not know the message any more
 * TREATY_E_INVALID   not JSON, not a URL, …
 * TREATY_E_DENIED    the coordinator may not call this URL; the text says why
 * TREATY_E_LIMIT     also: the target's backlog is full. Roll back and abort; a
 *                    message without a delivery is aborted within a second
 * TREATY_E_STATE     the message is submitted, aborted, or timed out
 * TREATY_E_UNKNOWN   it may be there or not: abort; submit is refused now
 */
TREATY_API int treaty_msg_add(struct treaty_msg *m,
			      const struct treaty_msg_delivery *delivery,
			      uint64_t *id);

/* The message's xid, for logs and for treaty_status(). Borrowed. */
TREATY_API const char *treaty_msg_xid(const struct treaty_msg *m);

/*
 * Tie the message to the local transaction that is open on the connection; the
 * first thing in it. The producer's answer is found by this row. Without it
 * the coordinator would hear "not committed" and drop the message. Deliveries may
 * be added before or after it. It reserves the place of those that have a key.
 *
 * TREATY_OK             go on, COMMIT, then submit
 * TREATY_E_ROLLED_BACK  the coordinator has asked already, and was told that
 *                       this will not commit; or the message has a delivery
 *                       from a transaction that was rolled back: roll back
 * TREATY_E_STATE        the row is there already (called twice, or for another
 *                       local transaction): roll back, and do not abort, as the
 *                       other may be committed; or none is open
 * else                  as treaty_barrier_call_pg() and treaty_msg_reserve():
 *                       roll back
 */
TREATY_API int treaty_msg_barrier_pg(struct treaty_msg *m,
				     struct pg_conn *conn);
TREATY_API int treaty_msg_barrier_mysql(struct treaty_msg *m,
					struct st_mysql *conn);
TREATY_API int treaty_msg_barrier_sqlite(struct treaty_msg *m,
					 struct sqlite3 *conn);

/*
 * Take the message's place in the order of its keys. Call it last before COMMIT,
 * while the transaction holds a lock that every sender of the key needs, such as
 * that of the row it updated: the order is then that of the commits.
 * treaty_msg_local_pg() and its like do this themselves.
 *
 * Without this call the place is taken by treaty_msg_barrier_pg() and its like (and
 * anew by each later treaty_msg_add() with a key), or else by the submit. Each call
 * moves the message to the back. It never waits for other messages, and does
 * nothing if no delivery has a key. Later deliveries with the same key wait until
 * this message is submitted, aborted or checked back, so abort after a rollback.
 *
 * TREATY_OK             the place is durable: COMMIT, then submit
 * TREATY_E_ROLLED_BACK  the message is dropped: roll back
 * else                  roll back and abort
 */
TREATY_API int treaty_msg_reserve(struct treaty_msg *m);

/*
 * The local transaction is committed: send. Returns when that is durable; the
 * deliveries go on without this program.
 *
 * TREATY_OK             it will be delivered, whatever happens
 * TREATY_E_UNKNOWN, TREATY_E_TIMEOUT  not answered, not sent: submit again, or
 *                       leave it to the producer's answer. UNKNOWN also if the
 *                       coordinator has no record of it: it may have been delivered
 * TREATY_E_ROLLED_BACK  it is dropped: aborted, timed out without a producer,
 *                       or the producer said so
 * TREATY_E_STATE        misuse: nothing was added, an add is in doubt, it was
 *                       aborted
 */
TREATY_API int treaty_msg_submit(struct treaty_msg *m);

/*
 * The local transaction is rolled back, for certain: drop the message. If it is
 * not certain (COMMIT was not answered) do neither; the producer's answer will
 * decide. `reason` is kept in the history; NULL is fine.
 * TREATY_E_STATE: it is submitted; TREATY_E_UNKNOWN, TREATY_E_TIMEOUT: not
 * answered, not sent; the producer's answer (or the time) drops it.
 */
TREATY_API int treaty_msg_abort(struct treaty_msg *m, const char *reason);

/* Free the object. One that is neither submitted nor aborted is left to the
 * producer's answer; without a producer it is dropped at its time-out. NULL is
 * fine. */
TREATY_API void treaty_msg_free(struct treaty_msg *m);

/*
 * All of it in one call: BEGIN, the barrier, work(ctx, conn), reserve, COMMIT,
 * submit; or ROLLBACK, abort. No local transaction may be open on the connection.
 * The message must have a producer, and a delivery by the time work returns; work
 * may call treaty_msg_add(). If it throws, this ends as for an error of work's, and
 * the exception goes on.
 *
 * TREATY_OK             committed, and it will be delivered (if the submit is
 *                       lost, the producer's answer sees to it)
 * TREATY_E_ROLLED_BACK  the coordinator has given it up already, or an earlier
 *                       call added a delivery and did not commit: nothing was
 *                       done
 * TREATY_E_UNKNOWN      the connection was lost in COMMIT: the producer's
 *                       answer will find out, and the message goes with it
 * TREATY_E_STATE        also: work has ended the local transaction, or an
 *                       earlier one has committed the message's row; likewise
 * TREATY_E_CORRUPT      it is committed, and the coordinator has dropped or lost
 *                       the message: another barrier table, one that
 *                       was purged too early, a coordinator without its store
 * else                  what work returned (not TREATY_OK), or why the local
 *                       transaction failed: rolled back, the message dropped
 */
TREATY_API int treaty_msg_local_pg(struct treaty_msg *m, struct pg_conn *conn,
				   int (*work)(void *ctx, struct pg_conn *conn),
				   void *ctx);
TREATY_API int treaty_msg_local_mysql(
	struct treaty_msg *m, struct st_mysql *conn,
	int (*work)(void *ctx, struct st_mysql *conn), void *ctx);
TREATY_API int treaty_msg_local_sqlite(
	struct treaty_msg *m, struct sqlite3 *conn,
	int (*work)(void *ctx, struct sqlite3 *conn), void *ctx);

/* ---- answering for a producer ---- */

enum treaty_msg_checked {
	TREATY_MSG_NOT_KNOWN = 0, /* yet: ask again */
	TREATY_MSG_COMMITTED = 1,
	TREATY_MSG_NEVER = 2, /* not committed, and never will be */
};

/* One of .dsn, .on_pg, .on_mysql, .on_sqlite, .on_check is given. */
struct treaty_msg_producer {
	size_t size; /* sizeof(struct treaty_msg_producer) */
	/* The database of the local transactions, as for
	 * treaty_at_resource_add(): the agent opens connections of its own. It
	 * learns a rotated password from treaty_msg_local_pg() and _mysql(). */
	const char *dsn;
	/* Or give a connection to it, without a local transaction, that nobody
	 * else uses until .on_done (which must be given, too). NULL: not now,
	 * ask again. Its lock wait time-out is set to 2 seconds. */
	struct pg_conn *(*on_pg)(void *ctx, const char *xid);
	struct st_mysql *(*on_mysql)(void *ctx, const char *xid);
	struct sqlite3 *(*on_sqlite)(void *ctx, const char *xid);
	void (*on_done)(void *ctx, void *conn);
	/* Or answer yourself, without a barrier. NEVER must stay true: what
	 * commits after it was said is not delivered. */
	enum treaty_msg_checked (*on_check)(void *ctx, const char *xid);
	const char *barrier_table; /* NULL: "barrier" */
};

/*
 * Answer for messages of this producer, of any process: its names come from
 * treaty_msg_options. Callbacks run on the agent's workers. The answer is
 * never a guess: if the database cannot be asked, it is asked again later.
 * Offered until treaty_close(); ctx is yours and lives as long.
 *
 * TREATY_E_STATE  this handle answers for that name already
 */
TREATY_API int treaty_msg_producer_add(
	struct treaty *t, const char *name,
	const struct treaty_msg_producer *producer, void *ctx);

/* ---- producing: with a global transaction, or with nothing ---- */

/*
 * A delivery of the thread's global transaction: it goes out if and when that
 * commits. TREATY_OK: durable. *id is optional.
 *
 * TREATY_E_STATE    no global transaction on this thread, or it takes no more
 *                   branches
 * TREATY_E_UNKNOWN  it may be there or not: roll back
 * else              as treaty_msg_add()
 */
TREATY_API int treaty_msg_send(struct treaty *t,
			       const struct treaty_msg_delivery *delivery,
			       uint64_t *id);

/*
 * A message of its own, sent at once: prepare, add, submit. `xid` (optional,
 * TREATY_XID_MAX + 1 bytes) is written if it was begun, also on an error.
 *
 * TREATY_OK         it will be delivered
 * TREATY_E_UNKNOWN  it may be sent or not; treaty_status() of the xid tells.
 *                   Publishing again may send it twice, under two xids
 * else              as treaty_msg_add(), treaty_msg_submit(): not sent
 */
TREATY_API int treaty_msg_publish(struct treaty *t, const char *name,
				  const struct treaty_msg_delivery *delivery,
				  char *xid);
/* The same with the options of treaty_msg_prepare(), such as a .business_key. */
TREATY_API int treaty_msg_publish_with(
	struct treaty *t, const struct treaty_msg_options *options,
	const struct treaty_msg_delivery *delivery, char *xid);

/*
 * Cancel a message, from any process, before any of its deliveries is due
 * (.deliver_after_ms). It ends as rolled back. A message that is not submitted yet
 * is aborted. `reason` is kept in the history; NULL is fine. Repeating the call is
 * safe.
 *
 * TREATY_OK          durable: nothing was delivered, and nothing will be
 * TREATY_E_STATE     too late, and nothing has changed: every delivery is made
 * TREATY_E_NOTFOUND  the xid is not a message, or its outcome is forgotten; it
 *                    may have been delivered
 * TREATY_E_UNKNOWN   it may be cancelled or not: call again
 */
TREATY_API int treaty_msg_cancel(struct treaty *t, const char *xid,
				 const char *reason);

/*
 * Cancel the deliveries of a submitted message that are not due yet and, if it is
 * ordered, all behind them. The others are still made, and the message commits; if
 * there are no others, it ends as rolled back. Repeating the call is safe.
 *
 * TREATY_OK          durable: those deliveries were never sent, and never will be
 * TREATY_E_STATE     nothing has changed: all are due, or it is not submitted yet
 * else               as treaty_msg_cancel()
 */
TREATY_API int treaty_msg_cancel_remaining(struct treaty *t, const char *xid,
					   const char *reason);

/* ---- topics ---- */

/*
 * From now on, messages to the topic go to `to` as well: a consumer's name, or
 * a URL, with `headers` (a JSON object of texts, NULL: none). It is durable, and
 * has nothing to do with this process living. The same subscriber again
 * replaces its target; for messages that are prepared already nothing changes.
 * TREATY_E_UNKNOWN: do it again.
 */
TREATY_API int treaty_topic_subscribe(struct treaty *t, const char *topic,
				      const char *subscriber, const char *to,
				      const char *headers);

/* TREATY_E_NOTFOUND: there is none of that name. TREATY_E_UNKNOWN: do it
 * again. */
TREATY_API int treaty_topic_unsubscribe(struct treaty *t, const char *topic,
					const char *subscriber);

/* ---- consuming ---- */

enum treaty_msg_answer {
	TREATY_MSG_RETRY = 0, /* not now: come again, with growing pauses */
	TREATY_MSG_DONE = 1,
	/* Never: it becomes a dead letter, for an operator. */
	TREATY_MSG_REFUSED = 2,
	TREATY_MSG_IN_PROGRESS = 3, /* come again a little later; no failure */
	/* Another thread will say it, see treaty_delivery_later(). */
	TREATY_MSG_LATER = 4,
};

struct treaty_msg_consumer {
	size_t size; /* sizeof(struct treaty_msg_consumer) */
	/* Must be given. */
	enum treaty_msg_answer (*on_message)(void *ctx,
					     struct treaty_delivery *d);
	const char *barrier_table; /* NULL: "barrier" */
	/* The callback also takes bytes and tombstones. If not, a payload that
	 * is not JSON becomes a dead letter without reaching it. */
	bool any_payload;
};

/*
 * Take deliveries to this name, at most 123 bytes. What waits comes at once:
 * add when everything that the callback uses is ready. Offered until
 * treaty_close(), by as many processes as you like, of any application: a
 * delivery goes to one of them. The callback runs on the agent's workers or in
 * treaty_process(); the same delivery never twice at a time in one process. An
 * exception that leaves it ends the process, and the delivery is repeated.
 * ctx is yours, and lives as long as the handle.
 *
 * TREATY_E_STATE  this handle has a consumer of that name already
 */
TREATY_API int treaty_msg_consumer_add(
	struct treaty *t, const char *name,
	const struct treaty_msg_consumer *consumer, void *ctx);

/* Of the message, or of the global transaction that it was sent in. */
TREATY_API const char *treaty_delivery_xid(const struct treaty_delivery *d);
TREATY_API uint64_t treaty_delivery_id(const struct treaty_delivery *d);
/* "xid/id/action", the same for each attempt and for nothing else; what a URL
 * gets in Idempotency-Key. */
TREATY_API const char *treaty_delivery_key(const struct treaty_delivery *d);
TREATY_API const char *treaty_delivery_consumer(
	const struct treaty_delivery *d);
/* JSON. With .any_payload use the next three instead. */
TREATY_API const char *treaty_delivery_payload(const struct treaty_delivery *d);
/* The payload as it was sent, and its length in *n. A NUL follows it. */
TREATY_API const void *treaty_delivery_bytes(const struct treaty_delivery *d,
					     size_t *n);
/* "application/json" unless the sender named another; "" for a tombstone. */
TREATY_API const char *treaty_delivery_content_type(
	const struct treaty_delivery *d);
TREATY_API bool treaty_delivery_is_tombstone(const struct treaty_delivery *d);
/* The .key with which it was sent, or "". */
TREATY_API const char *treaty_delivery_message_key(
	const struct treaty_delivery *d);
/* 1, 2, … as the coordinator counts. */
TREATY_API uint64_t treaty_delivery_attempt(const struct treaty_delivery *d);

/*
 * Answer later, from any thread, so that the delivery holds no worker meanwhile:
 * the callback calls this, hands the delivery on and returns TREATY_MSG_LATER.
 * The delivery and its texts live until treaty_delivery_answer(). If the
 * callback returns anything else, that is the answer, and nobody else may have
 * the delivery.
 *
 * The coordinator waits as long as for a callback (its command_timeout). What is
 * not answered by then comes again, as a new delivery with the same key: have a
 * barrier, or answer in time. The old one is still to be answered, which frees
 * it; TREATY_MSG_DONE still counts.
 *
 * A hook after the callback is told that the delivery is not done yet, and there
 * is none after the answer.
 *
 * TREATY_E_LIMIT   as many are open as the option later_max allows: do it at
 *                  once, or return TREATY_MSG_IN_PROGRESS
 * TREATY_E_CLOSED  treaty_close() has begun: likewise
 * TREATY_E_STATE   called twice
 */
TREATY_API int treaty_delivery_later(struct treaty_delivery *d);

/*
 * The answer to such a delivery: any but TREATY_MSG_LATER. For one that is not
 * DONE, call treaty_delivery_error() first. The delivery is gone afterwards,
 * unless this returns TREATY_E_INVALID or TREATY_E_STATE.
 *
 * treaty_close() waits for the answers, at most .close_wait_ms, and then gives
 * them up: the coordinator asks another process, or this one when it is back.
 *
 * TREATY_OK         the coordinator is told
 * TREATY_E_CLOSED   too late, the handle is closed. If it was done, it will be
 *                   asked for again all the same
 * TREATY_E_INVALID  no such answer; nothing has changed
 * TREATY_E_STATE    not to be answered later; or after fork
 */
TREATY_API int treaty_delivery_answer(struct treaty_delivery *d,
				      enum treaty_msg_answer answer);

/*
 * Whether the coordinator may have given this delivery to another process by now:
 * its time-out has passed since it was sent, which includes the time in the network
 * and in the socket of a frozen process; or the connection to the coordinator was
 * lost or is silent. A time-out or a silence counts only after three heartbeats, and
 * 2 seconds at least. Later deliveries with the same key may then have taken effect.
 * A consumer without a barrier calls this just before it acts, and answers
 * TREATY_MSG_IN_PROGRESS if it is true. Thread-safe.
 */
TREATY_API bool treaty_delivery_is_stale(const struct treaty_delivery *d);

/* The headers that the sender gave, a JSON object of texts; "{}" if none.
 * Borrowed as the payload is. */
TREATY_API const char *treaty_delivery_headers(const struct treaty_delivery *d);

/* Why it is not done; kept with the delivery for the operator. Cut at 1000
 * bytes; the last call counts. */
TREATY_API void treaty_delivery_error(struct treaty_delivery *d,
				      const char *text);

/*
 * The barrier of this delivery (trans_type "msg", its branch, op "action");
 * `number` 1, 2, … if it has several local transactions. Call it first in the
 * local transaction:
 *
 *   RUN        the work, COMMIT, DONE
 *   DUPLICATE  it was done: COMMIT or ROLLBACK, DONE
 *
 * Codes as treaty_barrier_call_pg(): roll back; the text is kept as by
 * treaty_delivery_error(), so that returning TREATY_MSG_RETRY is enough.
 */
TREATY_API int treaty_delivery_barrier_pg(struct treaty_delivery *d,
					  struct pg_conn *conn, unsigned number,
					  enum treaty_barrier_verdict *verdict);
TREATY_API int treaty_delivery_barrier_mysql(
	struct treaty_delivery *d, struct st_mysql *conn, unsigned number,
	enum treaty_barrier_verdict *verdict);
TREATY_API int treaty_delivery_barrier_sqlite(
	struct treaty_delivery *d, struct sqlite3 *conn, unsigned number,
	enum treaty_barrier_verdict *verdict);

#ifdef __cplusplus
}
#endif

#endif
