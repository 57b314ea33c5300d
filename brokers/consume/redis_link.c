#include "brokers/consume/redis_link.h"

#include "base/log.h"

#include <poll.h>
#include <stdio.h>

#define CONNECT_MS 2000
#define ANSWER_MS  5000

static void drop_calls(struct redis_link *l, const char *why)
{
	redis_client_abort(l->client, why);
	for (size_t i = l->n_read; i < l->n_calls; i++)
		redis_reply_free(l->calls[i].reply);
	l->n_calls = l->n_read = 0;
}

void redis_link_end(struct redis_link *l, const char *why)
{
	char error[sizeof l->error];

	(void)snprintf(error, sizeof error, "%s", why);
	if (strcmp(error, l->error) != 0) /* once, not at each attempt */
		LOG_WARN("no events from the broker, trying on",
			 LOG_S("consumer", l->c->group),
			 LOG_S("address", l->c->servers),
			 LOG_S("stream", l->c->stream), LOG_S("error", error));
	memcpy(l->error, error, sizeof error);
	drop_calls(l, error);
	l->redis = NULL;
	l->healthy = false;
	backoff_fail(&l->backoff, clock_ms());
}

void redis_link_queue(struct redis_link *l, const char *const argv[])
{
	struct redis_call *call;

	REQUIRE(l->n_calls < ARRAY_LEN(l->calls));
	call = &l->calls[l->n_calls++];
	*call = (struct redis_call){ .request.key = l->c->stream };
	redis_call_submit(l->client, call, argv);
}

redisReply *redis_link_read_raw(struct redis_link *l)
{
	struct redis_call *call;
	redisReply *r;

	REQUIRE(l->n_read < l->n_calls);
	call = &l->calls[l->n_read++];
	r = redis_call_wait(l->client, call);
	l->switched = l->switched || call->request.redirections > 0;
	if (!r)
		redis_link_end(l, call->request.error);
	if (l->n_read == l->n_calls)
		l->n_calls = l->n_read = 0;
	return r;
}

redisReply *redis_link_read(struct redis_link *l)
{
	redisReply *r = redis_link_read_raw(l);

	if (!r || r->type != REDIS_REPLY_ERROR)
		return r;
	redis_link_end(l, r->str);
	freeReplyObject(r);
	return NULL;
}

redisReply *redis_link_call(struct redis_link *l, const char *const argv[])
{
	redis_link_queue(l, argv);
	return redis_link_read(l);
}

bool redis_link_expect_ok(struct redis_link *l)
{
	redisReply *r = redis_link_read(l);

	redis_reply_free(r);
	return r != NULL;
}

bool redis_link_connect(struct redis_link *l)
{
	uint64_t now = clock_ms();

	if (now < l->backoff.until_ms) {
		uint64_t rest = l->backoff.until_ms - now;

		(void)poll(
			NULL, 0,
			(int)(rest < SOURCE_WAIT_MS ? rest : SOURCE_WAIT_MS));
		return false;
	}
	l->redis = l->client;
	return true;
}

void redis_link_mark_healthy(struct redis_link *l)
{
	if (l->healthy)
		return;
	l->healthy = true;
	backoff_reset(&l->backoff);
	l->error[0] = '\0';
	LOG_INFO(
		"taking events from the broker", LOG_S("consumer", l->c->group),
		LOG_S("address", l->c->servers), LOG_S("stream", l->c->stream));
}

static int read_properties(struct redis_options *o, const char *const *all,
			   struct buf *why)
{
	for (; all[0]; all += 2) {
		if (!all[1]) {
			buf_printf(why, "the property %.100s has no value",
				   all[0]);
			return E_INVALID;
		}
		if (redis_options_set(o, all[0], all[1]) != OK) {
			buf_printf(why,
				   "Redis has no property %.100s; there are "
				   "sentinel.master, sentinel.user, "
				   "sentinel.password, tls.ca_file, "
				   "tls.cert_file, tls.key_file and "
				   "tls.server_name",
				   all[0]);
			return E_INVALID;
		}
	}
	return OK;
}

static void note_connection(void *ctx, const char *address, const char *error)
{
	struct redis_link *l = ctx;

	(void)error;
	l->switched = l->switched || address;
}

int redis_link_init(struct redis_link *l, const struct source_config *c,
		    struct buf *why)
{
	const struct redis_client_setup setup = { .options = &l->options,
						  .report = note_connection,
						  .ctx = l };
	int rc;

	*l = (struct redis_link){
		.c = c,
		.options = { .login = { c->user, c->password },
			     .database = c->database,
			     .tls = c->tls,
			     .connect_ms = CONNECT_MS,
			     .answer_ms = ANSWER_MS },
	};
	rc = redis_options_set_address(&l->options, c->servers, why);
	if (rc == OK)
		rc = read_properties(&l->options, c->properties, why);
	if (rc == OK)
		rc = redis_options_check(&l->options, why);
	return rc == OK ? redis_client_new(&l->client, &setup, why) : rc;
}

void redis_link_fini(struct redis_link *l)
{
	drop_calls(l, "the consumer is closing");
	redis_client_free(l->client);
}
