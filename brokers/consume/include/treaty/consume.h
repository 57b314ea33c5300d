#ifndef TREATY_CONSUME_H
#define TREATY_CONSUME_H

/*
 * Events, consumed once. What treaty-relay, or anybody else, puts into a Redis
 * stream or a Kafka topic comes to a function of this program until its work is
 * done; with the barrier in the work's local transaction it has its effect
 * exactly once.
 *
 *   static enum treaty_msg_answer on_event(void *conn, struct treaty_event *e)
 *   {
 *           BEGIN
 *           treaty_event_barrier_pg(e, conn, &verdict);   first thing in it
 *           if (verdict == TREATY_BARRIER_RUN)
 *                   UPDATE points …
 *           COMMIT
 *           return TREATY_MSG_DONE;
 *   }
 *
 *   treaty_consume_open(t, &(struct treaty_consume_options){
 *           .size = sizeof(struct treaty_consume_options),
 *           .name = "points", .from = "redis://127.0.0.1:6379/orders",
 *           .on_event = on_event, .ctx = conn }, &c);
 *   …
 *   treaty_consume_close(c);
 *   treaty_close(t);
 *
 * The way of an event
 * -------------------
 *   on_event says       DONE: the broker is told, and the next one comes
 *                       RETRY: again after a growing pause
 *                       REFUSED, or .attempts_max times RETRY: it goes to Treaty
 *   in Treaty           it is a message to .name, which this library takes as
 *                       well: on_event is tried again by .schedule_ms, and then
 *                       it is a dead letter that waits for `treaty message
 *                       replay`
 *
 * Rules
 * -----
 *  - on_event is called by one thread alone, the consumer's own, for events of
 *    the broker and for those that come back from Treaty. So a connection may
 *    belong to it.
 *  - It is called at least once for each event, and again after a crash or a lost
 *    answer. The barrier makes the effect happen once.
 *  - The broker is told only after the work is done, or after Treaty has the
 *    event on its disk. While Treaty is away, such an event waits, and those
 *    behind it do.
 *  - Events come in the broker's order: of a Redis stream if one process alone
 *    consumes it, of Kafka in each partition. One that went to Treaty has left
 *    its place, and those behind it go on, also with its key. If they must not:
 *    TREATY_CONSUME_FOR_EVER, and no REFUSED.
 *  - A name belongs to one stream or topic, and to one kind of work: every
 *    process that opens it must be able to do that.
 *  - Brokers that are away are tried again for ever; the log,
 *    treaty_consume_get_health() and `treaty agent list` say why.
 *  - Arguments are borrowed for the call, but for .ctx. What the getters return
 *    lives until on_event returns.
 */

#include <treaty/barrier.h>
#include <treaty/msg.h>
#include <treaty/treaty.h>

#ifdef __cplusplus
extern "C" {
#endif

struct treaty_consume; /* a consumer: a thread, and a connection to brokers */
struct treaty_event;   /* what has come, inside on_event */

/* For .attempts_max: an event holds up those behind it until it is done. */
#define TREATY_CONSUME_FOR_EVER UINT32_MAX

/* All zero is the default of what need not be given. */
struct treaty_consume_options {
	size_t size; /* sizeof(struct treaty_consume_options) */
	/* The group: each group gets every event once, however many processes
	 * it has. Also the name under which events wait in Treaty. 1 to 123
	 * visible ASCII letters. Must be given. */
	const char *name;
	/* "redis://HOST:PORT[,HOST:PORT…]/STREAM" (one server, nodes of a cluster, or
	 * the Sentinels; rediss:// for TLS) or "kafka://HOST:PORT[,HOST:PORT…]/TOPIC".
	 * Must be given. A new group begins with the oldest event. */
	const char *from;
	/* TREATY_MSG_DONE, …RETRY, …REFUSED or …IN_PROGRESS, which is RETRY
	 * without being counted. Must be given, and must return. */
	enum treaty_msg_answer (*on_event)(void *ctx, struct treaty_event *e);
	void *ctx;

	const char *user; /* at the broker; NULL: none */
	const char *password;
	/* "name", "value", …, NULL. Kafka: further settings of librdkafka, TLS among
	 * them. Redis: sentinel.master, sentinel.user, sentinel.password, tls.ca_file,
	 * tls.cert_file, tls.key_file, tls.server_name (docs/guides/brokers.md). */
	const char *const *properties;
	uint32_t database; /* Redis: its number */
	/* Redis: which of the group's processes this is. With the same name after
	 * a restart it goes on where it was at once; with another, it may wait
	 * .takeover_ms for the event that was in hand. NULL: the host's name; on a
	 * host with several, give each its own. */
	const char *member;
	/* Redis: what a process has had for so long without a sign of life is
	 * taken over by another one. on_event must be faster, and than Kafka's
	 * max.poll.interval.ms. 0: 60 000 */
	uint32_t takeover_ms;

	uint32_t attempts_max; /* then it goes to Treaty; 0: 10 */
	uint32_t
		pause_first_ms; /* after a failure, then twice as long …; 0: 100 */
	uint32_t pause_max_ms; /* … up to this; 0: 10 000 */
	/* The pauses between further attempts, of which Treaty keeps count; after
	 * the last one it is a dead letter. NULL: 1 minute, 10 minutes, 1 hour.
	 * Not NULL, and n_schedule 0: a dead letter at once. */
	const uint64_t *schedule_ms;
	size_t n_schedule;

	const char *barrier_table; /* NULL: "barrier" */
};

/*
 * Begin to consume. Waits neither for the broker nor for Treaty. Add when
 * everything that on_event uses is ready.
 *
 * TREATY_E_INVALID  an option makes no sense; treaty_consume_error() names it
 * TREATY_E_STATE    this handle has a consumer of that name already
 * TREATY_E_CLOSED, TREATY_E_IO (no thread), TREATY_E_NOMEM
 */
TREATY_API int treaty_consume_open(struct treaty *t,
				   const struct treaty_consume_options *options,
				   struct treaty_consume **out);

/*
 * End, when on_event has returned. An event that was not done comes again, here
 * or in another process. Call it before treaty_close(), and not from on_event.
 * Events that come back from Treaty in between wait there. NULL is fine.
 */
TREATY_API void treaty_consume_close(struct treaty_consume *c);

enum treaty_consume_state {
	TREATY_CONSUME_STARTING = 0, /* the broker has not answered yet */
	TREATY_CONSUME_RUNNING = 1,
	/* Later events wait for one that on_event has not finished, here or, after
	 * a start, in the process that had it before. */
	TREATY_CONSUME_RETRYING = 2,
	/* Later events wait, because the coordinator has not taken a failed one. */
	TREATY_CONSUME_BLOCKED = 3,
	TREATY_CONSUME_DISCONNECTED = 4, /* the broker cannot be read */
};

struct treaty_consume_health {
	size_t size; /* sizeof(struct treaty_consume_health); the caller sets it */
	enum treaty_consume_state state;
	uint64_t state_ms; /* how long it has been in this state */
	/* Events of the broker since treaty_consume_open(): */
	uint64_t done;
	uint64_t handed_over; /* to the coordinator */
	uint64_t lost; /* at least so many were deleted before they were read */
	char error[256]; /* the reason for the state; "" while all is well */
};

/*
 * The consumer's state, for a health probe or for metrics. Any thread may call
 * this, and it does not wait. The library recovers from every state by itself once
 * the cause is gone. TREATY_E_INVALID: no consumer, or .size is not set.
 */
TREATY_API int treaty_consume_get_health(const struct treaty_consume *c,
					 struct treaty_consume_health *health);
/* "starting", "running", "retrying", "blocked", "disconnected"; "unknown". */
TREATY_API const char *treaty_consume_state_text(int state);

/* The sentence of the calling thread's last treaty_consume_open() that failed;
 * "" if none did. */
TREATY_API const char *treaty_consume_error(void);

/* Where this library's log lines go: as treaty_set_log(), which is for those of
 * libtreaty. */
TREATY_API void treaty_consume_set_log(void (*log)(void *ctx, const char *line,
						   size_t len),
				       void *ctx, enum treaty_log_level from);

/* ---- the event ---- */

/* The bytes as they were sent, with a NUL behind them; *len is optional. Of a
 * Redis entry without the field "payload": all its fields, as a JSON object, in
 * which a value that is not UTF-8 is {"base64":"…"} and such a name "base64:…". */
TREATY_API const char *treaty_event_payload(const struct treaty_event *e,
					    size_t *len);
/* Likewise; "" if it has none. */
TREATY_API const char *treaty_event_key(const struct treaty_event *e,
					size_t *len);
/* Such as "application/json"; "" if the sender named none. */
TREATY_API const char *treaty_event_content_type(const struct treaty_event *e);
/* True for a Kafka record whose value is null. Its payload is empty. */
TREATY_API bool treaty_event_is_tombstone(const struct treaty_event *e);
/* Of a message of Treaty "xid/id/action", of others "STREAM/ENTRY" or
 * "TOPIC/PARTITION/OFFSET@TIME". A stream processor that copies headers gives
 * several events the same id. */
TREATY_API const char *treaty_event_id(const struct treaty_event *e);
/* 40 hex digits that name the content: the key and the payload, and the fields of
 * a Redis entry that the relay does not write. Headers and the trace context do not
 * count. An event is a duplicate of another if id and digest are equal. */
TREATY_API const char *treaty_event_digest(const struct treaty_event *e);
/* The global transaction or message that it was sent in; "" if Treaty did not
 * send it. */
TREATY_API const char *treaty_event_xid(const struct treaty_event *e);
/* The headers that the sender gave, a JSON object of texts; "{}" if none. Those
 * that are not UTF-8 are missing here: see treaty_event_field(). */
TREATY_API const char *treaty_event_headers(const struct treaty_event *e);
/* A header of a Kafka record or a field of a Redis entry, byte for byte, with a NUL
 * behind it; the last one if the name repeats. NULL if there is none, or if its
 * value is null. *len is optional. */
TREATY_API const char *treaty_event_field(const struct treaty_event *e,
					  const char *name, size_t *len);
/* The same by index (0, 1, …), in the broker's order, with repeats. Returns false
 * behind the last one. Each output is optional. */
TREATY_API bool treaty_event_field_at(const struct treaty_event *e,
				      size_t index, const char **name,
				      size_t *name_len, const char **value,
				      size_t *value_len);
/* Its W3C trace context, or "". What on_event begins belongs to it by itself. */
TREATY_API const char *treaty_event_traceparent(const struct treaty_event *e);
/* 1, 2, …: also those in Treaty count. */
TREATY_API uint64_t treaty_event_attempt(const struct treaty_event *e);

/* Why it is not done: for the log, and kept with the dead letter. Cut at 1000
 * bytes; the last call counts. */
TREATY_API void treaty_event_error(struct treaty_event *e, const char *text);

/*
 * The barrier of this event (id and digest) in this group. Call it first in the
 * local transaction:
 *
 *   RUN        the work, COMMIT, DONE
 *   DUPLICATE  it was done: COMMIT or ROLLBACK, DONE
 *
 * Codes as treaty_barrier_call_pg(): roll back; the text is kept as by
 * treaty_event_error(), so that returning TREATY_MSG_RETRY is enough.
 */
TREATY_API int treaty_event_barrier_pg(struct treaty_event *e,
				       struct pg_conn *conn,
				       enum treaty_barrier_verdict *verdict);
TREATY_API int treaty_event_barrier_mysql(struct treaty_event *e,
					  struct st_mysql *conn,
					  enum treaty_barrier_verdict *verdict);
TREATY_API int treaty_event_barrier_sqlite(
	struct treaty_event *e, struct sqlite3 *conn,
	enum treaty_barrier_verdict *verdict);

/* The event's identity (id, digest and group) for a barrier outside SQL, such as
 * that of <treaty/barrier_redis.h>. Its texts live as long as the event. In SQL
 * use the functions above: they also see the rows of 0.2.0. */
TREATY_API struct treaty_barrier treaty_event_barrier(
	const struct treaty_event *e);

#ifdef __cplusplus
}
#endif

#endif
