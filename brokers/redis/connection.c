#include "brokers/redis/connection.h"

#include "brokers/redis/tls.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/time.h>

static struct timeval timeval_of(uint64_t ms)
{
	return (struct timeval){ .tv_sec = (time_t)(ms / 1000),
				 .tv_usec = (suseconds_t)(ms % 1000 * 1000) };
}

bool redis_connection_open(struct redis_connection *c,
			   const struct redis_tls *tls,
			   const struct redis_login *login, uint64_t timeout_ms)
{
	const char *const with_user[] = { "AUTH", login->user, login->password,
					  NULL };
	const char *const without[] = { "AUTH", login->password, NULL };
	const struct redis_address *a = &c->address;
	const struct timeval limit = timeval_of(timeout_ms);

	REQUIRE(!c->redis);
	c->redis = a->port ? redisConnectWithTimeout(a->host, a->port, limit)
			   : redisConnectUnixWithTimeout(a->host, limit);
	c->refused = c->redis && c->redis->err &&
		     strcmp(c->redis->errstr, strerror(ECONNREFUSED)) == 0;
	if (!c->redis || c->redis->err) {
		redis_connection_fail(c, c->redis ? NULL : "out of memory");
		return false;
	}
	(void)fcntl(c->redis->fd, F_SETFD, FD_CLOEXEC);
	redis_connection_set_timeout(c, timeout_ms);
	if (a->port)
		(void)redisEnableKeepAlive(c->redis);
	if (tls && !redis_tls_start(tls, c->redis, a->host)) {
		redis_connection_fail(c, NULL);
		return false;
	}
	return !login->password ||
	       redis_connection_run(c, login->user ? with_user : without);
}

void redis_connection_set_timeout(struct redis_connection *c, uint64_t ms)
{
	(void)redisSetTimeout(c->redis, timeval_of(ms));
}

void redis_connection_close(struct redis_connection *c)
{
	if (c->redis)
		redisFree(c->redis);
	c->redis = NULL;
}

void redis_connection_fail(struct redis_connection *c, const char *why)
{
	char address[REDIS_ADDRESS_SIZE];

	REQUIRE(why || c->redis);
	if (!why) /* a socket's timeout shows as EAGAIN */
		why = strcmp(c->redis->errstr, strerror(EAGAIN)) == 0
			      ? "no answer in time"
			      : c->redis->errstr;
	redis_address_print(&c->address, address);
	(void)snprintf(c->error, sizeof c->error, "%s: %.200s", address, why);
	redis_connection_close(c);
	backoff_fail(&c->backoff, clock_ms());
}

void redis_connection_put(struct redis_connection *c, const char *const argv[])
{
	int argc = 0;

	while (argv[argc])
		argc++;
	/* A failure stays in the context, and fails the next read or write. */
	(void)redisAppendCommandArgv(c->redis, argc,
				     (const char **)(uintptr_t)argv, NULL);
}

redisReply *redis_connection_reply(struct redis_connection *c)
{
	void *reply = NULL;

	if (c->redis && redisGetReply(c->redis, &reply) != REDIS_OK)
		redis_connection_fail(c, NULL);
	return reply;
}

redisReply *redis_connection_get(struct redis_connection *c)
{
	redisReply *r = redis_connection_reply(c);

	if (!r || r->type != REDIS_REPLY_ERROR)
		return r;
	redis_connection_fail(c, r->str);
	freeReplyObject(r);
	return NULL;
}

redisReply *redis_connection_call(struct redis_connection *c,
				  const char *const argv[])
{
	redis_connection_put(c, argv);
	return redis_connection_get(c);
}

bool redis_connection_run(struct redis_connection *c, const char *const argv[])
{
	redis_reply_free(redis_connection_call(c, argv));
	return c->redis != NULL;
}

struct bytes redis_reply_text(const redisReply *r)
{
	return r->str ? (struct bytes){ (const uint8_t *)r->str, r->len }
		      : BYTES("");
}

bool redis_reply_is(const redisReply *r, const char *code)
{
	size_t len = strlen(code);

	return r->type == REDIS_REPLY_ERROR &&
	       strncmp(r->str, code, len) == 0 &&
	       (r->str[len] == ' ' || r->str[len] == '\0');
}

void redis_reply_free(redisReply *r)
{
	if (r)
		freeReplyObject(r);
}
