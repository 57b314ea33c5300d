#include "rm-agent/agent.h"
#include "rm-agent/barrier/barrier_sql.h"

#include <treaty/barrier_redis.h>

/* The key and the scripts of the Redis barrier. Its rules are in barrier.lua. */

#define TAG_MAX 128

static const unsigned char prelude[] = {
#embed "barrier.lua" suffix(, 0)
};

static const unsigned char check_script[] = {
#embed "barrier_check.lua" suffix(, 0)
};

const char *treaty_barrier_redis_prelude(void)
{
	return (const char *)prelude;
}

const char *treaty_barrier_redis_check_script(void)
{
	return (const char *)check_script;
}

static bool is_hash_tag(const char *tag)
{
	size_t n = 0;

	for (; tag && tag[n]; n++)
		if (tag[n] < '!' || tag[n] > '~' || strchr("{}", tag[n]))
			return false;
	return n > 0 && n <= TAG_MAX;
}

int treaty_barrier_redis_key(const char *tag,
			     const struct treaty_barrier *barrier, char *key,
			     size_t size)
{
	const char *why = NULL;
	struct buf text;
	int rc;

	if (!is_hash_tag(tag))
		return agent_fail(E_INVALID,
				  "barrier: the hash tag must be 1 to %d "
				  "visible ASCII characters without braces",
				  TAG_MAX);
	if (barrier_check(barrier, &why) != OK)
		return agent_fail(E_INVALID, "barrier: %s", why);

	buf_init(&text, &mem_heap);
	buf_printf(&text, "treaty:{%s}:barrier:%s:", tag, barrier->gid);
	/* A gid contains colons, so two barriers could share a key otherwise. */
	for (const char *c = barrier->branch_id; *c; c++)
		if (strchr(":#%", *c))
			buf_printf(&text, "%%%02X", (unsigned)*c);
		else
			buf_printf(&text, "%c", *c);
	if (barrier->number > 1)
		buf_printf(&text, "#%u", barrier->number);

	rc = buf_error(&text);
	if (rc != OK)
		rc = agent_fail(rc, "barrier: out of memory");
	else if (text.len >= size)
		rc = agent_fail(E_LIMIT, "barrier: the key needs %zu bytes",
				text.len + 1);
	else
		memcpy(key, buf_text(&text), text.len + 1);
	buf_fini(&text);
	return rc;
}
