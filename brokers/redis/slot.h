#ifndef REDISCLIENT_SLOT_H
#define REDISCLIENT_SLOT_H

/* Hash slots, as the Redis Cluster specification defines them. */

#include "base/base.h"

#define REDIS_SLOTS 16384

/* The text between the key's first { and the next }; empty if there is none. */
struct bytes redis_hash_tag(const char *key);

/* The CRC16 of the hash tag, or else of the whole key, modulo REDIS_SLOTS. */
unsigned redis_slot(const char *key);

#endif
