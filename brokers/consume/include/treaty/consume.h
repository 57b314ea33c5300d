#ifndef TREATY_CONSUME_H
#define TREATY_CONSUME_H

/*
 * Consumes events from a Redis stream or a Kafka topic, whether treaty-relay or another
 * producer published them. The library calls a handler until it succeeds. With the
 * barrier in the handler's local transaction, each event takes effect exactly once.
 *
 *   static enum treaty_msg_answer on_event(void *conn, struct treaty_event *e)
 *   {
 *           BEGIN
 *           treaty_event_barrier_pg(e, conn, &verdict);   before any other work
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
 * The handler's answer
 * --------------------
 *   DONE     The library acknowledges the event and reads the next.
 *   RETRY    The library retries with exponential backoff. After .attempts_max
 *            attempts it hands the event to the coordinator as a message to .name,
 *            which returns to on_event on .schedule_ms and then becomes a dead letter.
 *   REFUSED  The event becomes a dead letter at once.
 *
 * A dead letter waits for `treaty message replay`.
 *
 * Rules
 * -----
 *  - Only the consumer's own thread calls on_event, also for redeliveries, so the
 *    handler may own a database connection. An exception that leaves it ends the
 *    process, and the event is repeated after the restart.
 *  - Delivery is at least once: a crash or a lost acknowledgement repeats an event. The
 *    barrier suppresses the duplicate.
 *  - An event is acknowledged only after the handler has succeeded or the coordinator
 *    has stored it durably. While the coordinator is down, a failed event blocks later
 *    ones.
 *  - Events arrive in the broker's order: per partition on Kafka, and on Redis if one
 *    process consumes the stream. Later events, even with the same key, overtake one
 *    that was handed to the coordinator. To prevent that, set TREATY_CONSUME_FOR_EVER
 *    and never return REFUSED.
 *  - A name stands for one stream or topic and one kind of work. Every process that
 *    opens it must be able to do that work.
 *  - The library reconnects to a broker indefinitely. The log,
 *    treaty_consume_get_health() and `treaty agent list` show the error.
 *  - Arguments are borrowed for the call, except for .ctx. The getters' results are
 *    valid until on_event returns.
 */

#include <treaty/barrier.h>
#include <treaty/msg.h>
#include <treaty/treaty.h>

#ifdef __cplusplus
extern "C" {
#endif

struct treaty_consume; /* a consumer: a thread, and a connection to brokers */
struct treaty_event;   /* valid inside on_event */

/* For .attempts_max: an event blocks later ones until it is done. */
#define TREATY_CONSUME_FOR_EVER UINT32_MAX

/* Zero selects the default of an optional member. */
struct treaty_consume_options {
	size_t size; /* sizeof(struct treaty_consume_options) */
	/* Required: the consumer group, 1 to 123 visible ASCII characters. Each group
	 * gets every event once, however many processes it has. The coordinator stores
	 * failed events under this name. */
	const char *name;
	/* Required: "redis://HOST:PORT[,HOST:PORT…]/STREAM" (one server, cluster nodes
	 * or Sentinels; rediss:// for TLS) or "kafka://HOST:PORT[,HOST:PORT…]/TOPIC". A
	 * new group starts at the oldest event. */
	const char *from;
	/* Required. Must return TREATY_MSG_DONE, …RETRY, …REFUSED or …IN_PROGRESS, which
	 * retries without counting an attempt. */
	enum treaty_msg_answer (*on_event)(void *ctx, struct treaty_event *e);
	void *ctx;

	const char *user; /* at the broker; NULL: none */
	const char *password;
	/* "name", "value", …, NULL. Kafka: further settings of librdkafka, TLS among
	 * them. Redis: sentinel.master, sentinel.user, sentinel.password, tls.ca_file,
	 * tls.cert_file, tls.key_file, tls.server_name (docs/guides/events.md). */
	const char *const *properties;
	uint32_t database; /* Redis: the database number */
	/* Redis: this process's name in the group. After a restart with the same name it
	 * resumes at once; with another name it may wait .takeover_ms for the pending
	 * event. NULL: the host name. Processes on one host need distinct names. */
	const char *member;
	/* Redis: another process claims an event that has been idle this long. on_event
	 * must return sooner, and on Kafka within max.poll.interval.ms. 0: 60 000 */
	uint32_t takeover_ms;

	uint32_t attempts_max;   /* before the handover; 0: 10 */
	uint32_t pause_first_ms; /* initial backoff; 0: 100 */
	uint32_t pause_max_ms;   /* maximum backoff; 0: 10 000 */
	/* The delays between the coordinator's redeliveries, after which the event is a
	 * dead letter. NULL: 1 minute, 10 minutes, 1 hour. Not NULL with n_schedule 0: a
	 * dead letter at once. */
	const uint64_t *schedule_ms;
	size_t n_schedule;

	const char *barrier_table; /* NULL: "barrier" */
};

/*
 * Starts consuming, without waiting for the broker or the coordinator. Call it once
 * everything that on_event uses is ready.
 *
 * TREATY_E_INVALID  an option is invalid; treaty_consume_error() names it
 * TREATY_E_STATE    this handle already has a consumer of that name
 * TREATY_E_CLOSED, TREATY_E_IO (no thread), TREATY_E_NOMEM
 */
TREATY_API int treaty_consume_open(struct treaty *t,
				   const struct treaty_consume_options *options,
				   struct treaty_consume **out);

/*
 * Waits for on_event to return, and frees the consumer. An unfinished event is
 * redelivered, possibly to another process, and the coordinator keeps the events that it
 * holds. Call it before treaty_close(), and not from on_event. Accepts NULL.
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
	uint64_t lost;        /* deleted unread; a lower bound */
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

/* The error text of this thread's last failed treaty_consume_open(), or "". */
TREATY_API const char *treaty_consume_error(void);

/* Redirects this library's log, as treaty_set_log() does for libtreaty. */
TREATY_API void treaty_consume_set_log(void (*log)(void *ctx, const char *line,
						   size_t len),
				       void *ctx, enum treaty_log_level from);

/* ---- the event ---- */

/* The payload as sent, NUL-terminated; `len` is optional. For a Redis entry without the
 * field "payload", a JSON object of all fields. There a value that is not UTF-8 appears
 * as {"base64":"…"}, and such a name as "base64:…". */
TREATY_API const char *treaty_event_payload(const struct treaty_event *e,
					    size_t *len);
/* Likewise; "" if it has none. */
TREATY_API const char *treaty_event_key(const struct treaty_event *e,
					size_t *len);
/* Such as "application/json"; "" if the sender named none. */
TREATY_API const char *treaty_event_content_type(const struct treaty_event *e);
/* True for a Kafka record whose value is null. Its payload is empty. */
TREATY_API bool treaty_event_is_tombstone(const struct treaty_event *e);
/* "xid/id/action" for a Treaty message, otherwise "STREAM/ENTRY" or
 * "TOPIC/PARTITION/OFFSET@TIME". A stream processor that copies headers gives several
 * events the same id. */
TREATY_API const char *treaty_event_id(const struct treaty_event *e);
/* 40 hex digits that name the content: the key and the payload, and the fields of
 * a Redis entry that the relay does not write. Headers and the trace context do not
 * count. An event is a duplicate of another if id and digest are equal. */
TREATY_API const char *treaty_event_digest(const struct treaty_event *e);
/* The global transaction or message that it was sent in; "" if Treaty did not
 * send it. */
TREATY_API const char *treaty_event_xid(const struct treaty_event *e);
/* The sender's headers as a JSON object of strings, or "{}". Headers that are not UTF-8
 * are omitted: see treaty_event_field(). */
TREATY_API const char *treaty_event_headers(const struct treaty_event *e);
/* A Kafka header or Redis field, byte for byte and NUL-terminated; the last one if the
 * name repeats. NULL if it is missing or null. `len` is optional. */
TREATY_API const char *treaty_event_field(const struct treaty_event *e,
					  const char *name, size_t *len);
/* The same by index (0, 1, …), in the broker's order, with repeats. False past the end.
 * Each output is optional. */
TREATY_API bool treaty_event_field_at(const struct treaty_event *e,
				      size_t index, const char **name,
				      size_t *name_len, const char **value,
				      size_t *value_len);
/* The W3C trace context, or "". Transactions that on_event begins inherit it. */
TREATY_API const char *treaty_event_traceparent(const struct treaty_event *e);
/* The attempt number, from 1, including the coordinator's redeliveries. */
TREATY_API uint64_t treaty_event_attempt(const struct treaty_event *e);

/* Records why the event failed, for the log and the dead letter. The text is truncated
 * to 1000 bytes, and the last call wins. */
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
