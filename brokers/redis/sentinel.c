#include "brokers/redis/sentinel.h"

#include "brokers/redis/connection.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#define REPLICAS_MAX 64
#define QUERY_MS     1000 /* for a Sentinel or a replica to answer */
/* Sentinel needs several of its 100 ms ticks from discovering a replica to promoting
 * it, so a list of this age has every candidate. */
#define REPLICAS_AGE_MS 100

/* A replica that some Sentinel could promote. */
struct sentinel_replica {
	struct redis_connection connection;
	bool reachable; /* a Sentinel is connected to it */
	bool listed;    /* in the round of queries that is under way */
};

struct redis_sentinels {
	const struct redis_options *o;
	const struct redis_tls *tls;
	struct redis_connection sentinels[REDIS_SEEDS_MAX];
	uint64_t asked_ms;
	bool has_master;
	struct redis_address master;
	struct sentinel_replica replicas[REPLICAS_MAX];
	size_t n_replicas;
	bool too_many; /* `replicas` is incomplete */
	char error[REDIS_ERROR_SIZE];
};

/* What one Sentinel says. */
struct sentinel_view {
	long long epoch;
	struct redis_address master;
	redisReply *replicas;
};

struct redis_sentinels *redis_sentinels_new(const struct redis_options *o,
					    const struct redis_tls *tls)
{
	struct redis_sentinels *s = mem_alloc(&mem_heap, sizeof *s);

	if (!s)
		return NULL;
	s->o = o;
	s->tls = tls;
	for (size_t i = 0; i < o->n_seeds; i++)
		s->sentinels[i].address = o->seeds[i];
	return s;
}

void redis_sentinels_free(struct redis_sentinels *s)
{
	if (!s)
		return;
	for (size_t i = 0; i < s->o->n_seeds; i++)
		redis_connection_close(&s->sentinels[i]);
	for (size_t i = 0; i < s->n_replicas; i++)
		redis_connection_close(&s->replicas[i].connection);
	mem_free(&mem_heap, s);
}

const char *redis_sentinels_error(const struct redis_sentinels *s)
{
	return s->error;
}

/* ---- asking the Sentinels ---- */

/* A value in an array of names and values; "" if it is missing. */
static const char *reply_field(const redisReply *r, const char *name)
{
	for (size_t i = 0; i + 1 < r->elements; i += 2)
		if (bytes_equal(redis_reply_text(r->element[i]),
				bytes_of(name)) &&
		    r->element[i + 1]->str)
			return r->element[i + 1]->str;
	return "";
}

static bool read_view(struct redis_sentinels *s, struct redis_connection *c,
		      struct sentinel_view *out)
{
	/* The epoch is read first, so that the address is at least as new. During a
	 * failover only the second command names the promoted replica. */
	static const char *const queries[] = { "MASTER",
					       "GET-MASTER-ADDR-BY-NAME",
					       "REPLICAS" };
	redisReply *r[ARRAY_LEN(queries)];

	if (!c->redis &&
	    !redis_connection_open(c, s->tls, &s->o->sentinel_login, QUERY_MS))
		return false;
	for (size_t i = 0; i < ARRAY_LEN(queries); i++)
		redis_connection_put(c, (const char *const[]){
						"SENTINEL", queries[i],
						s->o->sentinel_master, NULL });
	for (size_t i = 0; i < ARRAY_LEN(queries); i++)
		r[i] = redis_connection_get(c);
	if (c->redis &&
	    (r[1]->elements != 2 || !r[1]->element[1]->str ||
	     r[2]->type != REDIS_REPLY_ARRAY ||
	     !redis_address_set(&out->master,
				redis_reply_text(r[1]->element[0]),
				strtoll(r[1]->element[1]->str, NULL, 10))))
		redis_connection_fail(c, "it does not answer as a Sentinel");
	if (c->redis) {
		out->epoch =
			strtoll(reply_field(r[0], "config-epoch"), NULL, 10);
		out->replicas = r[2];
		r[2] = NULL;
		backoff_reset(&c->backoff);
	}
	for (size_t i = 0; i < ARRAY_LEN(queries); i++)
		redis_reply_free(r[i]);
	return c->redis != NULL;
}

static bool query_sentinel(struct redis_sentinels *s,
			   struct redis_connection *c,
			   struct sentinel_view *out)
{
	const uint64_t began = clock_ms();
	const bool was_open =
		c->redis != NULL; /* its peer may have closed it */

	if (!was_open && began < c->backoff.until_ms)
		return false;
	if (read_view(s, c, out) ||
	    (was_open && clock_ms() - began < QUERY_MS && read_view(s, c, out)))
		return true;
	/* A Sentinel that hangs may take a tenth of the caller's time. */
	c->backoff.until_ms += (clock_ms() - began) * 9;
	(void)snprintf(s->error, sizeof s->error,
		       "no Sentinel names the master %.100s: %.360s",
		       s->o->sentinel_master, c->error);
	return false;
}

/* Follows sentinelSelectSlave(), except for the flag "disconnected": a promotion
 * closes the other Sentinels' connections to the very replica that matters. */
static void list_replica(struct redis_sentinels *s, const redisReply *fields)
{
	const char *flags = reply_field(fields, "flags");
	struct sentinel_replica *r = s->replicas;
	struct redis_address address;

	if (strstr(flags, "s_down") ||
	    strcmp(reply_field(fields, "slave-priority"), "0") == 0 ||
	    !redis_address_set(&address, bytes_of(reply_field(fields, "ip")),
			       strtoll(reply_field(fields, "port"), NULL, 10)))
		return;
	while (r < s->replicas + s->n_replicas &&
	       !redis_address_equal(&r->connection.address, &address))
		r++;
	if (r == s->replicas + REPLICAS_MAX) {
		s->too_many = true;
		return;
	}
	if (r == s->replicas + s->n_replicas) {
		*r = (struct sentinel_replica){ .connection.address = address };
		s->n_replicas++;
	}
	r->reachable =
		(r->listed && r->reachable) || !strstr(flags, "disconnected");
	r->listed = true;
}

static void drop_unlisted_replicas(struct redis_sentinels *s)
{
	size_t kept = 0;

	for (size_t i = 0; i < s->n_replicas; i++) {
		if (!s->replicas[i].listed) {
			redis_connection_close(&s->replicas[i].connection);
			continue;
		}
		s->replicas[i].listed = false;
		s->replicas[kept++] = s->replicas[i];
	}
	s->n_replicas = kept;
}

const struct redis_address *redis_sentinels_master(struct redis_sentinels *s,
						   uint64_t age_ms)
{
	long long newest = -1;

	if (s->has_master && clock_ms() - s->asked_ms < age_ms)
		return &s->master;
	for (size_t i = 0; i < s->o->n_seeds; i++) {
		struct sentinel_view view;

		if (!query_sentinel(s, &s->sentinels[i], &view))
			continue;
		if (newest < 0)
			s->too_many = false;
		if (view.epoch > newest) {
			newest = view.epoch;
			s->master = view.master;
			s->has_master = true;
		}
		for (size_t j = 0; j < view.replicas->elements; j++)
			list_replica(s, view.replicas->element[j]);
		freeReplyObject(view.replicas);
	}
	if (newest >= 0)
		drop_unlisted_replicas(s);
	s->asked_ms = clock_ms();
	return s->has_master ? &s->master : NULL;
}

/* ---- confirming writes ---- */

/* A value in the reply to INFO; empty if it is missing. */
static struct bytes info_field(const char *info, const char *name)
{
	char label[40];
	int len = snprintf(label, sizeof label, "\n%s:", name);
	const char *at = strstr(info, label);

	return at ? (struct bytes){ (const uint8_t *)at + len,
				    strcspn(at + len, "\r\n") }
		  : BYTES("");
}

static long long info_offset(const char *info)
{
	return strtoll(
		(const char *)info_field(info, "master_repl_offset").data, NULL,
		10);
}

enum replica_state {
	REPLICA_HAS_WRITES,
	REPLICA_LAGS,
	REPLICA_OUT_OF_SYNC, /* down, or its link to the master is */
	REPLICA_ELSEWHERE,   /* a master, or the replica of another one */
	REPLICA_UNREACHABLE,
};

static enum replica_state query_replica(struct redis_sentinels *s,
					struct sentinel_replica *replica,
					const char *master_info)
{
	static const char *const query[] = { "INFO", "replication", NULL };
	struct redis_connection *c = &replica->connection;
	redisReply *r = c->redis ? redis_connection_call(c, query) : NULL;
	enum replica_state state;
	const char *info;

	/* Sentinel closes a server's connections when it reconfigures it. */
	if (!r && redis_connection_open(c, s->tls, &s->o->login, QUERY_MS))
		r = redis_connection_call(c, query);
	if (!r)
		return c->refused && !replica->reachable ? REPLICA_OUT_OF_SYNC
							 : REPLICA_UNREACHABLE;
	info = r->str ? r->str : "";
	if (bytes_equal(info_field(info, "master_link_status"), BYTES("down")))
		state = REPLICA_OUT_OF_SYNC;
	else if (!bytes_equal(info_field(info, "master_replid"),
			      info_field(master_info, "master_replid")))
		state = REPLICA_ELSEWHERE;
	else
		state = info_offset(info) >= info_offset(master_info)
				? REPLICA_HAS_WRITES
				: REPLICA_LAGS;
	freeReplyObject(r);
	return state;
}

static bool confirm_at_replica(struct redis_sentinels *s,
			       struct sentinel_replica *replica,
			       const char *master_info, uint64_t until_ms)
{
	enum replica_state state = query_replica(s, replica, master_info);
	char address[REDIS_ADDRESS_SIZE];

	for (int pause_ms = 0; state == REPLICA_LAGS && clock_ms() < until_ms;
	     pause_ms++) {
		(void)poll(NULL, 0, pause_ms);
		state = query_replica(s, replica, master_info);
	}
	if (state == REPLICA_HAS_WRITES || state == REPLICA_OUT_OF_SYNC)
		return true;
	redis_address_print(&replica->connection.address, address);
	if (state == REPLICA_UNREACHABLE)
		(void)snprintf(s->error, sizeof s->error,
			       "a replica that Sentinel could promote does not "
			       "confirm the write: %.400s",
			       replica->connection.error);
	else
		(void)snprintf(s->error, sizeof s->error,
			       "%s, which Sentinel could promote, %s", address,
			       state == REPLICA_LAGS
				       ? "lags behind the master"
				       : "does not replicate this master; "
					 "waiting for the failover to end");
	return false;
}

bool redis_sentinels_confirm(struct redis_sentinels *s,
			     const struct redis_address *master,
			     const char *info, uint64_t wait_ms)
{
	const struct redis_address *named =
		redis_sentinels_master(s, REPLICAS_AGE_MS);
	const uint64_t until_ms = clock_ms() + wait_ms;

	if (!named || !redis_address_equal(named, master) ||
	    !bytes_equal(info_field(info, "role"), BYTES("master")) ||
	    info_field(info, "master_replid").len == 0) {
		(void)snprintf(s->error, sizeof s->error,
			       "the server is not the master any more");
		return false;
	}
	if (s->too_many) {
		(void)snprintf(s->error, sizeof s->error,
			       "Sentinel could promote more than %d replicas; "
			       "set replica-priority 0 on some",
			       REPLICAS_MAX);
		return false;
	}
	for (size_t i = 0; i < s->n_replicas; i++)
		if (!confirm_at_replica(s, &s->replicas[i], info, until_ms))
			return false;
	return true;
}
