#ifndef TREATY_BARRIER_REDIS_H
#define TREATY_BARRIER_REDIS_H

/*
 * The barrier for work that is done in Redis by a Lua script. It has the
 * verdicts of <treaty/barrier.h>. These functions only supply texts, so they
 * suit any Redis client. With hiredis, where `script` is the prelude followed
 * by your own code:
 *
 *   char key[TREATY_BARRIER_REDIS_KEY_SIZE];
 *   struct treaty_barrier b = treaty_barrier_of_message(xid);
 *
 *   if (treaty_barrier_redis_key("sale", &b, key, sizeof key) == TREATY_OK)
 *           reply = redisCommand(redis, "EVAL %s 2 %s {sale}:stock %s",
 *                                script, key, b.op);
 *
 * The reply is an array whose first element is a treaty_barrier_verdict_text()
 * or "refused". After an error reply or a lost connection the outcome is
 * unknown, and the call may be repeated. docs/reference/barrier.md has
 * the rules for scripts and for the expiry of keys.
 */

#include <treaty/barrier.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Enough for every key, with its final NUL. */
#define TREATY_BARRIER_REDIS_KEY_SIZE 672

/*
 * Write the barrier's key, "treaty:{TAG}:barrier:GID:BRANCH". `tag` is the hash
 * tag of the script's other keys: 1 to 128 visible ASCII characters without
 * braces. barrier->table is not used.
 *
 * TREATY_E_INVALID  the tag or the barrier is malformed
 * TREATY_E_LIMIT    the key does not fit into `size` bytes
 */
TREATY_API int treaty_barrier_redis_key(const char *tag,
					const struct treaty_barrier *barrier,
					char *key, size_t size);

/* The Lua code to put in front of your script; it defines treaty_barrier() and
 * treaty_refuse(). Installed as share/treaty/barrier.lua. Never NULL. */
TREATY_API const char *treaty_barrier_redis_prelude(void);

/* The script that answers a check-back: "committed" or "never". Its one key is
 * that of treaty_barrier_of_message(xid). Installed as
 * share/treaty/barrier_check.lua. Never NULL. */
TREATY_API const char *treaty_barrier_redis_check_script(void);

#ifdef __cplusplus
}
#endif

#endif
