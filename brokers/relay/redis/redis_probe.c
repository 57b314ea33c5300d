#include "brokers/relay/redis/redis_probe.h"

#include "brokers/redis/client.h"
#include "brokers/redis/slot.h"
#include "brokers/relay/config.h"
#include "brokers/relay/redis/redis_settings.h"

#include <stdio.h>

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

int redis_probe(const struct cluster_config *c, const char *script,
		struct buf *why)
{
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
