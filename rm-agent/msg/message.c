#include "rm-agent/msg/message.h"

#include "base/json.h"
#include "base/log.h"
#include "base/wire/payload.h"
#include "rm-agent/barrier/barrier_sql.h"
#include "rm-agent/msg/target.h"

/* ---- making ---- */

/* A program that was compiled against 0.1.0 or 0.2.0 gives less. */
#define OPTIONS_SIZE_FIRST offsetof(struct treaty_msg_options, business_key)

/* *o is `given` in today's layout. */
static int check_options(const struct treaty_msg_options *given,
			 struct treaty_msg_options *o)
{
	*o = (struct treaty_msg_options){ 0 };
	if (!given || given->size < OPTIONS_SIZE_FIRST)
		return agent_fail(E_INVALID, "a message: the size of its "
					     "options is not set");
	memcpy(o, given,
	       given->size < sizeof *o ? OPTIONS_SIZE_FIRST : sizeof *o);
	if (o->barrier_table && !barrier_table_ok(o->barrier_table))
		return agent_fail(E_INVALID, "a message: its barrier_table is "
					     "not \"name\" or \"schema.name\"");
	if (o->headers && !o->producer)
		return agent_fail(E_INVALID, "a message: headers are for a "
					     "producer, and it has none");
	return OK;
}

static struct treaty_msg *message_new(const struct treaty_msg_options *o)
{
	struct treaty_msg *m = mem_alloc(&mem_heap, sizeof *m);

	if (!m)
		return NULL;
	m->answered_for = o->producer != NULL;
	if (!o->barrier_table)
		return m;
	m->barrier_table = mem_text(&mem_heap, bytes_of(o->barrier_table));
	if (m->barrier_table)
		return m;
	mem_free(&mem_heap, m);
	return NULL;
}

void treaty_msg_free(struct treaty_msg *m)
{
	if (!m)
		return;
	/* Releasing aborts it, so that refused sends do not pile up in the
	 * coordinator. Without a delivery nothing can be lost. */
	if (!m->refused || m->n > 0 || m->doubtful ||
	    treaty_release(m->tx) != OK)
		agent_tx_free(m->tx);
	mem_free(&mem_heap, m->producer);
	mem_free(&mem_heap, m->barrier_table);
	mem_free(&mem_heap, m);
}

static int begin(struct treaty *t, const struct treaty_msg_options *o,
		 const struct target *producer, struct treaty_msg *m)
{
	const struct agent_message begin = {
		.name = o->name,
		.business_key = o->business_key,
		.timeout_ms = o->timeout_ms,
		.check = buf_bytes(&producer->resource),
		.participant = buf_bytes(&producer->participant),
		.ordered = o->ordered,
	};

	m->t = t;
	if (o->producer && !(m->producer = mem_text(&mem_heap, begin.check)))
		return agent_fail(E_NOMEM, "a message: out of memory");
	return agent_begin_message(t, &begin, &m->tx);
}

int treaty_msg_prepare(struct treaty *t,
		       const struct treaty_msg_options *options,
		       struct treaty_msg **out)
{
	struct treaty_msg_options o;
	struct treaty_msg *m = NULL;
	struct target producer;
	int rc = check_options(options, &o);

	if (rc != OK)
		return rc;
	target_init(&producer);
	if (o.producer)
		rc = target_producer(&producer, o.producer, o.headers);
	if (rc == OK) {
		m = message_new(&o);
		rc = m ? begin(t, &o, &producer, m)
		       : agent_fail(E_NOMEM, "a message: out of memory");
	}
	target_fini(&producer);
	if (rc == OK)
		*out = m;
	else
		treaty_msg_free(m);
	return rc;
}

/* ---- deliveries ---- */

/* A program that was compiled before there were keys gives less. */
#define DELIVERY_SIZE_FIRST offsetof(struct treaty_msg_delivery, key)

static int check_payload(const struct treaty_msg_delivery *d)
{
	const char *type = d->content_type;

	if ((d->payload != NULL) + (d->bytes != NULL) + d->tombstone > 1 ||
	    (d->tombstone && type))
		return agent_fail(
			E_INVALID,
			"a delivery has one of .payload, .bytes and "
			".tombstone, and a tombstone has no content type");
	if (d->n_bytes > 0 && !d->bytes)
		return agent_fail(E_INVALID,
				  "a delivery has .n_bytes, but no .bytes");
	if (type && payload_type_error(bytes_of(type)))
		return agent_fail(E_INVALID,
				  "a content type must be %s, not \"%.40s\"",
				  payload_type_error(bytes_of(type)), type);
	if (d->payload && !json_valid(bytes_of(d->payload)))
		return agent_fail(E_INVALID,
				  "a payload must be one JSON value in UTF-8, "
				  "not \"%.40s\"; use .bytes for anything else",
				  d->payload);
	return OK;
}

/* The application data of the branch; `typed` may hold it. */
static int encode_payload(struct bytes *data, struct buf *typed,
			  const struct treaty_msg_delivery *d)
{
	struct payload p = { 0 };

	*data = bytes_of(d->payload ? d->payload : "{}");
	if (d->bytes)
		p = (struct payload){ BYTES(PAYLOAD_BYTES),
				      { d->bytes, d->n_bytes } };
	else if (d->content_type)
		p.body = *data;
	else if (!d->tombstone)
		return OK;
	if (d->content_type)
		p.content_type = bytes_of(d->content_type);
	payload_put(typed, &p);
	*data = buf_bytes(typed);
	return buf_error(typed) == OK
		       ? OK
		       : agent_fail(E_NOMEM, "out of memory for a payload");
}

static int check_delivery(const struct treaty_msg_delivery *given,
			  struct treaty_msg_delivery *d)
{
	if (!given || given->size < DELIVERY_SIZE_FIRST)
		return agent_fail(E_INVALID, "a delivery: its size is not set");
	*d = (struct treaty_msg_delivery){ 0 };
	memcpy(d, given, given->size < sizeof *d ? given->size : sizeof *d);
	if (!d->to == !d->topic)
		return agent_fail(E_INVALID, "a delivery goes to a consumer or "
					     "to a topic: one of .to and "
					     ".topic must be given");
	if (d->topic && (!d->topic[0] || d->headers))
		return agent_fail(E_INVALID,
				  d->headers ? "a delivery to a topic: headers "
					       "are the subscribers' own"
					     : "a delivery: the topic has no "
					       "name");
	return check_payload(d);
}

static int target_of(struct target *x, const struct treaty_msg_delivery *d)
{
	if (d->to)
		return target_consumer(x, d->to, d->headers);
	buf_put_text(&x->resource, d->topic);
	return buf_error(&x->resource) == OK
		       ? OK
		       : agent_fail(E_NOMEM, "out of memory for a target");
}

static int add_to(struct treaty_tx *tx, const struct treaty_msg_delivery *d,
		  uint64_t *id)
{
	uint64_t branch;
	struct bytes data;
	struct buf typed;
	struct target x;
	int rc;

	buf_init(&typed, &mem_heap);
	target_init(&x);
	rc = encode_payload(&data, &typed, d);
	if (rc == OK)
		rc = target_of(&x, d);
	if (rc == OK) {
		const struct agent_branch b = {
			.mode = MODE_MSG,
			.resource = buf_bytes(&x.resource),
			.participant = buf_bytes(&x.participant),
			.application_data = data,
			.call_timeout_ms = d->call_timeout_ms,
			.deliver_after_ms = d->deliver_after_ms,
			.key = bytes_of(d->key),
			.schedule_ms = d->schedule_ms,
			.n_schedule = d->n_schedule,
			.topic = d->topic != NULL,
		};

		rc = agent_register(tx, &b, &branch, NULL);
	}
	if (rc == OK && id)
		*id = branch;
	target_fini(&x);
	buf_fini(&typed);
	return rc;
}

static int added(struct treaty_msg *m, bool keyed)
{
	int rc;

	m->n++;
	m->computed |= m->entered;
	m->keyed |= keyed;
	rc = keyed && m->reserves_on_add ? message_reserve(m) : OK;
	if (rc == OK)
		return OK;
	/* Any other code would invite the caller to add the delivery again. */
	m->doubtful = true;
	return rc == E_ROLLED_BACK ? E_STATE : E_UNKNOWN;
}

int treaty_msg_add(struct treaty_msg *m,
		   const struct treaty_msg_delivery *delivery, uint64_t *id)
{
	struct treaty_msg_delivery d;
	int rc = check_delivery(delivery, &d);

	if (rc == OK && !m)
		rc = agent_fail(E_INVALID, "there is no message");
	if (rc == OK)
		rc = add_to(m->tx, &d, id);
	if (rc == OK)
		return added(m, d.key && d.key[0] && d.deliver_after_ms == 0);
	if (rc == E_UNKNOWN)
		m->doubtful = true;
	if (rc == E_LIMIT && m)
		m->refused = true;
	return rc;
}

int treaty_msg_send(struct treaty *t,
		    const struct treaty_msg_delivery *delivery, uint64_t *id)
{
	struct treaty_msg_delivery d;
	struct treaty_tx *tx;
	int rc = check_delivery(delivery, &d);

	if (rc != OK)
		return rc;
	tx = treaty_current(t);
	rc = agent_tx_check(tx);
	return rc == OK ? add_to(tx, &d, id) : rc;
}

/* ---- deciding ---- */

const char *treaty_msg_xid(const struct treaty_msg *m)
{
	return m ? treaty_xid(m->tx) : NULL;
}

static int check_certain(const struct treaty_msg *m)
{
	if (!m)
		return agent_fail(E_INVALID, "there is no message");
	if (m->doubtful)
		return agent_fail(E_STATE,
				  "message %s: it is not known whether a "
				  "delivery was added; roll back, abort it and "
				  "prepare another",
				  treaty_xid(m->tx));
	return OK;
}

int message_check_deliveries(const struct treaty_msg *m)
{
	int rc = check_certain(m);

	if (rc == OK && m->n == 0)
		return agent_fail(E_STATE,
				  "message %s: there is nothing to deliver; "
				  "treaty_msg_add() first",
				  treaty_xid(m->tx));
	return rc;
}

int message_check(const struct treaty_msg *m)
{
	int rc = check_certain(m);

	return rc == OK ? agent_tx_check(m->tx) : rc;
}

int message_reserve(struct treaty_msg *m)
{
	return m->keyed ? agent_reserve(m->tx, ++m->reservations) : OK;
}

int treaty_msg_reserve(struct treaty_msg *m)
{
	int rc = message_check(m);

	return rc == OK ? message_reserve(m) : rc;
}

int treaty_msg_submit(struct treaty_msg *m)
{
	int rc = message_check_deliveries(m);

	return rc == OK ? treaty_commit(m->tx) : rc;
}

int treaty_msg_abort(struct treaty_msg *m, const char *reason)
{
	if (!m)
		return agent_fail(E_INVALID, "there is no message");
	return treaty_rollback(m->tx, reason);
}

int treaty_msg_cancel(struct treaty *t, const char *xid, const char *reason)
{
	int rc = treaty_xid_check(xid);

	return rc == OK ? agent_cancel_message(t, bytes_of(xid),
					       bytes_of(reason), false)
			: rc;
}

int treaty_msg_cancel_remaining(struct treaty *t, const char *xid,
				const char *reason)
{
	int rc = treaty_xid_check(xid);

	return rc == OK ? agent_cancel_message(t, bytes_of(xid),
					       bytes_of(reason), true)
			: rc;
}

/* ---- at once ---- */

/* Nobody will submit what is in doubt, so it is not sent: no doubt about
 * that. */
static int not_published(struct treaty_msg *m, int rc)
{
	char why[400];
	size_t n = strlen(treaty_last_error());

	n = n < sizeof why ? n : sizeof why - 1;
	memcpy(why, treaty_last_error(), n);
	why[n] = '\0';
	(void)!treaty_msg_abort(m, "it could not be published");
	return agent_fail(rc == E_UNKNOWN ? E_TIMEOUT : rc,
			  "message %s is not sent: %s", treaty_msg_xid(m), why);
}

int treaty_msg_publish(struct treaty *t, const char *name,
		       const struct treaty_msg_delivery *d, char *xid)
{
	const struct treaty_msg_options o = { .size = sizeof o, .name = name };

	return treaty_msg_publish_with(t, &o, d, xid);
}

int treaty_msg_publish_with(struct treaty *t,
			    const struct treaty_msg_options *o,
			    const struct treaty_msg_delivery *d, char *xid)
{
	struct treaty_msg_delivery known;
	struct treaty_msg *m;
	int rc = check_delivery(d, &known);

	if (rc == OK)
		rc = treaty_msg_prepare(t, o, &m);
	if (rc != OK)
		return rc;
	if (xid)
		memcpy(xid, treaty_msg_xid(m), strlen(treaty_msg_xid(m)) + 1);
	rc = treaty_msg_add(m, d, NULL);
	if (rc == OK)
		rc = treaty_msg_submit(m);
	else
		rc = not_published(m, rc);
	treaty_msg_free(m);
	return rc;
}

/* ---- the barrier ---- */

struct treaty_barrier message_barrier(const struct treaty_msg *m)
{
	struct treaty_barrier b = treaty_barrier_of_message(treaty_xid(m->tx));

	b.table = m->barrier_table;
	return b;
}

int message_judge(struct treaty_msg *m, int rc,
		  enum treaty_barrier_verdict verdict)
{
	if (rc != OK)
		return rc;
	if (verdict == TREATY_BARRIER_RUN && m->computed) {
		m->tied = false; /* no row: the earlier one did not commit */
		return agent_fail(
			E_ROLLED_BACK,
			"message %s: it has a delivery from an earlier "
			"local transaction that was rolled back; "
			"abort it and prepare another",
			treaty_xid(m->tx));
	}
	if (verdict == TREATY_BARRIER_RUN) {
		m->entered = true;
		return OK;
	}
	if (verdict == TREATY_BARRIER_SUSPENDED)
		return agent_fail(E_ROLLED_BACK,
				  "message %s: the coordinator has asked and "
				  "was told that this local transaction will "
				  "never commit; roll it back (is timeout_ms "
				  "too short?)",
				  treaty_xid(m->tx));
	return agent_fail(E_STATE,
			  "message %s: its row is in the barrier already; a "
			  "message belongs to one local transaction",
			  treaty_xid(m->tx));
}

/* Ends a barrier call in a local transaction that the caller runs itself. */
static int tie(struct treaty_msg *m, int rc,
	       enum treaty_barrier_verdict verdict)
{
	rc = message_judge(m, rc, verdict);
	if (rc != OK)
		return rc;
	m->tied = true;
	m->reserves_on_add = true;
	return message_reserve(m);
}

int treaty_msg_barrier_pg(struct treaty_msg *m, struct pg_conn *conn)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	int rc = message_check(m);

	if (rc == OK) {
		const struct treaty_barrier b = message_barrier(m);

		rc = treaty_barrier_call_pg(conn, &b, &verdict);
		rc = tie(m, rc, verdict);
	}
	return rc;
}

int treaty_msg_barrier_mysql(struct treaty_msg *m, struct st_mysql *conn)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	int rc = message_check(m);

	if (rc == OK) {
		const struct treaty_barrier b = message_barrier(m);

		rc = treaty_barrier_call_mysql(conn, &b, &verdict);
		rc = tie(m, rc, verdict);
	}
	return rc;
}

int treaty_msg_barrier_sqlite(struct treaty_msg *m, struct sqlite3 *conn)
{
	enum treaty_barrier_verdict verdict = TREATY_BARRIER_RUN;
	int rc = message_check(m);

	if (rc == OK) {
		const struct treaty_barrier b = message_barrier(m);

		rc = treaty_barrier_call_sqlite(conn, &b, &verdict);
		rc = tie(m, rc, verdict);
	}
	return rc;
}
