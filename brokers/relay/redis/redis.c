#include "base/log.h"
#include "brokers/redis/client.h"
#include "brokers/redis/slot.h"
#include "brokers/relay/broker.h"
#include "brokers/relay/config.h"
#include "brokers/relay/redis/redis_producer.h"
#include "brokers/relay/redis/redis_settings.h"
#include "brokers/relay/worker.h"

#include <inttypes.h>
#include <stdio.h>

/*
 * Publishes to Redis streams. One thread owns the client, which pipelines the
 * deliveries and repeats them after a lost connection or a failover. A key for each
 * delivery, its marker, lets the script recognise a repetition.
 *
 * While Redis is down a delivery waits here for half of `timeout`; the other half is
 * for the reply. So a short outage is no failure, and during a long one the
 * coordinator's deliveries to this agent fill its slots, and the rest wait there.
 */

/*
 * KEYS: the marker, the stream. ARGV: the marker's lifetime, the delivery's deadline by
 * Redis' clock ("": none), then the entry's fields. Returns the entry's id, also if it
 * was added before.
 *
 * A repetition writes the marker again, so that WAIT has a write to wait for.
 *
 * The deadline fences a relay that was frozen after its last look at the clock: other
 * relays may have appended newer events since, and the marker may have expired.
 *
 * A script is not rolled back when one of its commands is refused. The empty marker
 * proves that markers can be written before the entry is added, and does not hide an
 * entry that was refused.
 */
#define APPEND                                                                                 \
	"if ARGV[2] ~= '' then\n"                                                              \
	"  local now = redis.call('TIME')\n"                                                   \
	"  if now[1] * 1000 + now[2] / 1000 > tonumber(ARGV[2]) then\n"                        \
	"    return redis.error_reply('LATE the delivery reached Redis after its deadline')\n" \
	"  end\n"                                                                              \
	"end\n"                                                                                \
	"local id = ''\n"                                                                      \
	"if not redis.call('SET', KEYS[1], '', 'PX', ARGV[1], 'NX') then\n"                    \
	"  id = redis.call('GET', KEYS[1])\n"                                                  \
	"end\n"                                                                                \
	"if id == '' then\n"                                                                   \
	"  id = redis.pcall('XADD', KEYS[2], '*', unpack(ARGV, 3))\n"                          \
	"  if type(id) == 'table' then return id end\n"                                        \
	"end\n"                                                                                \
	"redis.call('SET', KEYS[1], id, 'PX', ARGV[1])\n"                                      \
	"return id\n"

/* It runs with each delivery, because every node, and each new master, has its own settings. */
#define REQUIRE_AOF                                                            \
	"local info = redis.pcall('INFO', 'persistence')\n"                    \
	"if type(info) ~= 'string' then\n"                                     \
	"  return redis.error_reply('NOAOF " REDIS_HIDDEN_AOF "')\n"           \
	"elseif not string.find(info, 'aof_enabled:1', 1, true) then\n"        \
	"  return redis.error_reply('NOAOF " REDIS_NO_AOF "')\n"               \
	"end\n"

static const char *script_of(const struct cluster_config *c)
{
	return c->weak_durability ? APPEND : REQUIRE_AOF APPEND;
}

struct broker {
	const struct cluster_config *c;
	struct redis_settings settings;
	char keep[24]; /* a marker's lifetime in milliseconds */
	struct redis_producers *producers;
	struct worker worker;

	/* of the thread alone */
	struct redis_client *client;
	struct buf marker;
	bool sharded;  /* Redis has answered CROSSSLOT */
	bool unfenced; /* the log has said that TIME is forbidden */
	char error[REDIS_ERROR_SIZE]; /* the last one in the log */
};

/* A delivery while the client has it. */
struct redis_append {
	struct redis_request request;
	struct broker *broker;
	struct inflight *inflight;
	bool sharded; /* its marker was named for a cluster */
};

static void log_connection(void *ctx, const char *address, const char *error)
{
	struct broker *b = ctx;

	if (address) {
		LOG_INFO("connected to the broker",
			 LOG_S("cluster", b->c->name),
			 LOG_S("address", address));
	} else if (strcmp(error, b->error) != 0) { /* not at each attempt */
		LOG_WARN("no connection to the broker, trying on",
			 LOG_S("cluster", b->c->name), LOG_S("error", error));
		(void)snprintf(b->error, sizeof b->error, "%s", error);
	}
}

/* ---- deliveries ---- */

/*
 * treaty:{STREAM}:ID is in the stream's slot, unless the stream has a hash tag of its
 * own. Only a cluster refuses that name, so only there does it become treaty:STREAM:ID.
 * Relays of 0.2.0 know the first form alone, and their markers must be found.
 */
static struct bytes name_marker(struct redis_append *a)
{
	const char *stream = a->inflight->target->topic;
	struct buf *marker = &a->broker->marker;
	const bool tagged = a->sharded && redis_hash_tag(stream).len > 0;

	buf_clear(marker);
	buf_put_text(marker, tagged ? "treaty:" : "treaty:{");
	buf_put_text(marker, stream);
	buf_put_text(marker, tagged ? ":" : "}:");
	buf_put_text(marker, treaty_delivery_key(a->inflight->delivery));
	return buf_bytes(marker);
}

static bool withdraw_if_stale(struct redis_request *r)
{
	struct redis_append *a = CONTAINER_OF(r, struct redis_append, request);

	if (!inflight_end_if_stale(a->inflight))
		return false;
	mem_free(&mem_heap, a);
	return true;
}

static bool write_append(struct redis_request *r,
			 const struct redis_server *server)
{
	struct redis_append *a = CONTAINER_OF(r, struct redis_append, request);
	struct broker *b = a->broker;
	const struct inflight *p = a->inflight;
	const char *headers = treaty_delivery_headers(p->delivery);
	const char *type = p->event.content_type;
	const char *const optional[][2] = {
		{ "xid", treaty_delivery_xid(p->delivery) },
		{ "id", treaty_delivery_key(p->delivery) },
		{ "key", treaty_delivery_message_key(p->delivery) },
		{ "traceparent", p->traceparent },
		{ "headers", strcmp(headers, "{}") == 0 ? "" : headers },
		{ "content-type", strcmp(type, EVENT_JSON) == 0 ? "" : type },
	};
	char deadline[24] = "";
	enum { MARKER = 3, PAYLOAD = 8, FIXED };
	const char *argv[FIXED + 2 * ARRAY_LEN(optional)] = {
		"EVALSHA", server->sha, "2",       "", p->target->topic,
		b->keep,   deadline,    "payload", ""
	};
	size_t lengths[ARRAY_LEN(argv)], argc = FIXED;
	struct bytes marker;

	if (server->has_clock) {
		(void)snprintf(deadline, sizeof deadline, "%" PRId64,
			       (int64_t)p->last_ms + server->clock_offset_ms);
	} else if (!b->unfenced) {
		b->unfenced = true;
		LOG_WARN(
			"Redis cannot reject late deliveries; allow the relay's "
			"user the command TIME",
			LOG_S("cluster", b->c->name));
	}
	for (size_t i = 0; i < ARRAY_LEN(optional); i++) {
		if (!optional[i][1][0])
			continue;
		argv[argc++] = optional[i][0];
		argv[argc++] = optional[i][1];
	}
	for (size_t i = 0; i < argc; i++)
		lengths[i] = strlen(argv[i]);
	a->sharded = server->cluster || b->sharded;
	marker = name_marker(a);
	argv[MARKER] = (const char *)marker.data;
	lengths[MARKER] = marker.len;
	argv[PAYLOAD] = p->event.payload;
	lengths[PAYLOAD] = p->event.payload_len;
	return buf_error(&b->marker) == OK &&
	       redisAppendCommandArgv(server->redis, (int)argc, argv,
				      lengths) == REDIS_OK;
}

/* Errors that stay until an operator changes something and replays the dead letter. */
static bool is_final(const char *error)
{
	static const char *const all[] = {
		"WRONGTYPE", "NOPERM", "ERR unknown command",
		"ACL failure in script", "user executing the script can't run"
	};

	for (size_t i = 0; i < ARRAY_LEN(all); i++)
		if (strstr(error, all[i]))
			return true;
	return false;
}

static void end_append(struct redis_request *r, redisReply *reply)
{
	struct redis_append *a = CONTAINER_OF(r, struct redis_append, request);
	struct broker *b = a->broker;

	if (!reply) {
		inflight_end(a->inflight, TREATY_MSG_RETRY, r->error);
	} else if (reply->type == REDIS_REPLY_STRING) {
		b->error[0] = '\0';
		inflight_end(a->inflight, TREATY_MSG_DONE, NULL);
	} else if (reply->type != REDIS_REPLY_ERROR) {
		inflight_end(a->inflight, TREATY_MSG_RETRY,
			     "Redis did not return the entry's id");
	} else if (redis_reply_is(reply, "CROSSSLOT") && a->sharded) {
		inflight_end(a->inflight, TREATY_MSG_REFUSED,
			     "CROSSSLOT: in a cluster, a stream whose name "
			     "contains } needs a hash tag; rename the stream");
	} else {
		/* An ACL or a proxy can hide from the client that it is a cluster. */
		b->sharded = b->sharded || redis_reply_is(reply, "CROSSSLOT");
		if (redis_reply_is(reply, "LATE")) /* or Redis' clock was set */
			redis_client_resync(b->client);
		inflight_end(a->inflight,
			     is_final(reply->str) ? TREATY_MSG_REFUSED
						  : TREATY_MSG_RETRY,
			     reply->str);
	}
	redis_reply_free(reply);
	mem_free(&mem_heap, a);
}

static void submit_delivery(struct broker *b, struct inflight *p)
{
	struct redis_append *a = mem_alloc(&mem_heap, sizeof *a);

	list_remove(&p->link);
	if (!a) {
		inflight_end(p, TREATY_MSG_RETRY, "the relay is out of memory");
		return;
	}
	a->broker = b;
	a->inflight = p;
	a->request.key = p->target->topic;
	a->request.idempotent = a->request.replicated = true;
	a->request.send_by_ms = p->due_ms;
	a->request.withdraw = withdraw_if_stale;
	a->request.write = write_append;
	a->request.done = end_append;
	redis_client_submit(b->client, &a->request);
}

static void *run_client(void *arg)
{
	struct broker *b = arg;
	struct list taken;
	struct inflight *p;

	list_init(&taken);
	while (worker_take(&b->worker, &taken)) {
		while ((p = inflight_first(&taken)))
			submit_delivery(b, p);
		redis_producers_submit(b->producers, b->client);
		redis_client_run(b->client, b->worker.wake);
	}
	(void)inflight_expire(&taken, UINT64_MAX, "the relay is closing");
	redis_producers_submit(b->producers, b->client);
	redis_client_abort(b->client, "the relay is closing");
	return NULL;
}

/* ---- --check-config --connect ---- */

/* Sends a command for one key, and copies its reply or the client's error to `says`.
 * False: that is an error. */
static bool try_command(struct redis_client *client, const char *key,
			const char *const argv[], struct buf *says)
{
	struct redis_call call = { .request = { .key = key,
						.replicated = true } };
	redisReply *reply;
	bool good;

	redis_call_submit(client, &call, argv);
	reply = redis_call_wait(client, &call);
	good = reply && reply->type != REDIS_REPLY_ERROR;
	buf_clear(says);
	buf_put(says,
		reply ? redis_reply_text(reply) : bytes_of(call.request.error));
	redis_reply_free(reply);
	return good;
}

/* Tries the writes of a delivery in forms that change nothing: the marker does not
 * exist, and no entry may have the id 0-0. They need the same rights, a master, and the
 * replicas' confirmation. */
static int probe_stream(struct redis_client *client, const char *stream,
			struct buf *why)
{
	char marker[160];
	const char *const mark[] = { "SET", marker, "", "XX", NULL };
	const char *const add[] = { "XADD", stream, "0-0", "a", "b", NULL };
	const char *const type[] = { "TYPE", stream, NULL };
	const char *const both[] = { "EVAL", "return 1", "2",
				     stream, marker,     NULL };
	/* A cluster puts such a stream and its marker into different slots. */
	const bool stray_brace =
		strchr(stream, '}') && redis_hash_tag(stream).len == 0;
	struct buf says;
	int rc = E_IO;

	buf_init(&says, &mem_heap);
	(void)snprintf(marker, sizeof marker, "treaty:{%s}:probe", stream);
	if (!try_command(client, marker, mark, &says) ||
	    (stray_brace && !try_command(client, stream, both, &says)) ||
	    (!try_command(client, stream, add, &says) &&
	     !strstr(buf_text(&says), "The ID specified in XADD")))
		buf_printf(why, "%s cannot be written: %s", stream,
			   buf_text(&says));
	else if (try_command(client, stream, type,
			     &says) && /* the ACL may forbid it */
		 strcmp(buf_text(&says), "stream") != 0 &&
		 strcmp(buf_text(&says), "none") != 0)
		buf_printf(why, "the key %s is a %s, not a stream", stream,
			   buf_text(&says));
	else
		rc = OK;
	buf_fini(&says);
	return rc;
}

static int probe_persistence(struct redis_client *client, const char *stream,
			     struct buf *why)
{
	static const char *const info[] = { "INFO", "persistence", NULL };
	const char *problem = NULL;
	struct buf says;

	buf_init(&says, &mem_heap);
	if (!try_command(client, stream, info, &says))
		problem = REDIS_HIDDEN_AOF;
	else if (!strstr(buf_text(&says), "aof_enabled:1"))
		problem = REDIS_NO_AOF;
	if (problem)
		buf_printf(why, "events for %s would be held: %s", stream,
			   problem);
	buf_fini(&says);
	return problem ? E_IO : OK;
}

/* The check script writes with either answer, so this runs its commands on a key that
 * stays missing. */
static int probe_barrier(struct redis_client *client, struct buf *why)
{
	static const char key[] = "treaty:{probe}:barrier:probe:00";
	static const char script[] = "redis.call('HGET', KEYS[1], 'msg') "
				     "redis.call('INFO', 'memory') "
				     "return redis.call('EXPIRE', KEYS[1], 1)";
	const char *const argv[] = { "EVAL", script, "1", key, NULL };
	struct buf says;
	bool good;

	buf_init(&says, &mem_heap);
	good = try_command(client, key, argv, &says);
	if (!good)
		buf_printf(why, "check-backs cannot be answered: %s",
			   buf_text(&says));
	buf_fini(&says);
	return good ? OK : E_IO;
}

/* Connects as the relay does, loads its script, and tries each stream without changing
 * any key. On failure, *why. */
static int redis_probe(const struct cluster_config *c, struct buf *why)
{
	const char *script = script_of(c);
	struct redis_settings settings;
	const struct redis_client_setup setup = { .options = &settings.options,
						  .script = script };
	struct redis_client *client = NULL;
	int line, rc = redis_settings_init(&settings, c, &line, why);

	if (rc == OK)
		rc = redis_client_new(&client, &setup, why);
	for (size_t i = 0; i < c->n_topics && rc == OK; i++) {
		rc = probe_stream(client, c->topics[i], why);
		if (rc == OK && !c->weak_durability)
			rc = probe_persistence(client, c->topics[i], why);
	}
	if (rc == OK && *c->barrier_tags)
		rc = probe_barrier(client, why);
	redis_client_free(client);
	redis_settings_fini(&settings);
	return rc;
}

/* ---- the kind ---- */

static int redis_check(const struct cluster_config *c, int *line,
		       struct buf *why)
{
	struct redis_settings settings;
	int rc = redis_settings_init(&settings, c, line, why);

	redis_settings_fini(&settings);
	return rc == OK ? redis_producers_check(c, why) : rc;
}

static void redis_free(struct broker *b)
{
	redis_producers_free(b->producers);
	redis_client_free(b->client);
	redis_settings_fini(&b->settings);
	buf_fini(&b->marker);
	mem_free(&mem_heap, b);
}

static int redis_open(struct broker **out, const struct cluster_config *c,
		      struct buf *why)
{
	struct broker *b = mem_alloc(&mem_heap, sizeof *b);
	struct redis_client_setup setup = { .script = script_of(c),
					    .eager = true,
					    .report = log_connection,
					    .ctx = b };
	int rc, line;

	if (!b)
		return E_NOMEM;
	b->c = c;
	buf_init(&b->marker, &mem_heap);
	/* Until a delivery's deadline, only its marker keeps a late copy out. */
	(void)snprintf(b->keep, sizeof b->keep, "%" PRIu64,
		       c->dedup_keep_ms > c->timeout_ms ? c->dedup_keep_ms
							: c->timeout_ms);
	setup.options = &b->settings.options;
	rc = redis_settings_init(&b->settings, c, &line, why);
	if (rc == OK)
		rc = redis_client_new(&b->client, &setup, why);
	if (rc == OK)
		rc = redis_producers_new(&b->producers, c, &b->worker, why);
	if (rc == OK)
		rc = worker_start(&b->worker, run_client, b, why);
	if (rc == OK)
		*out = b;
	else
		redis_free(b);
	return rc;
}

static int redis_offer(struct broker *b, struct treaty *t)
{
	return redis_producers_offer(b->producers, t);
}

static void redis_send(struct broker *b, struct inflight *p)
{
	inflight_set_deadline(p, b->c->timeout_ms);
	worker_give(&b->worker, p);
}

static bool redis_broken(struct broker *b)
{
	(void)b; /* the client reconnects by itself */
	return false;
}

static void redis_close(struct broker *b)
{
	worker_stop(&b->worker);
	redis_free(b);
}

const struct broker_kind redis_kind = {
	.scheme = "redis",
	.check = redis_check,
	.probe = redis_probe,
	.open = redis_open,
	.offer = redis_offer,
	.send = redis_send,
	.broken = redis_broken,
	.close = redis_close,
};
