#ifndef RELAY_REDIS_SETTINGS_H
#define RELAY_REDIS_SETTINGS_H

/* A [redis://…] section as the options of a Redis client, with its passwords. */

#include "brokers/redis/options.h"
#include "brokers/relay/config.h"

/* Why events are held, unless the section has weak_durability. They go into Lua strings. */
#define REDIS_NO_AOF                                                           \
	"a crash of Redis would lose events; set appendonly yes in Redis, " RELAY_ACCEPT_LOSS
#define REDIS_HIDDEN_AOF                                                       \
	"Redis does not tell whether a crash would lose events; allow the command INFO, " RELAY_ACCEPT_LOSS

struct redis_settings {
	struct redis_options options;
	struct buf password, sentinel_password;
};

/* Reads the password files and checks the TLS files; contacts no server. On failure
 * *why says what is wrong, and *line where, if a property is at fault. Call
 * redis_settings_fini() in either case. `c` must outlive `s`. */
MUST_CHECK int redis_settings_init(struct redis_settings *s,
				   const struct cluster_config *c, int *line,
				   struct buf *why);
/* Wipes the passwords. */
void redis_settings_fini(struct redis_settings *s);

#endif
