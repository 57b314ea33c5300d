#include "brokers/redis/client.h"

#include <stdio.h>

static bool write_call(struct redis_request *r,
		       const struct redis_server *server)
{
	const struct redis_call *call =
		CONTAINER_OF(r, struct redis_call, request);

	return redisAppendFormattedCommand(server->redis, call->command,
					   call->len) == REDIS_OK;
}

static void end_call(struct redis_request *r, redisReply *reply)
{
	struct redis_call *call = CONTAINER_OF(r, struct redis_call, request);

	redisFreeCommand(call->command);
	call->reply = reply;
	call->ended = true;
}

void redis_call_submit(struct redis_client *c, struct redis_call *call,
		       const char *const argv[])
{
	long long len;
	int argc = 0;

	while (argv[argc])
		argc++;
	len = redisFormatCommandArgv(&call->command, argc,
				     (const char **)(uintptr_t)argv, NULL);
	if (len < 0) {
		(void)snprintf(call->request.error, sizeof call->request.error,
			       "out of memory");
		call->ended = true;
		return;
	}
	call->len = (size_t)len;
	call->request.write = write_call;
	call->request.done = end_call;
	redis_client_submit(c, &call->request);
}

redisReply *redis_call_wait(struct redis_client *c, struct redis_call *call)
{
	while (!call->ended)
		redis_client_run(c, -1);
	return call->reply;
}
