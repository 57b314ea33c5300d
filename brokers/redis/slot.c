#include "brokers/redis/slot.h"

struct bytes redis_hash_tag(const char *key)
{
	const char *open = strchr(key, '{');
	const char *close = open ? strchr(open, '}') : NULL;

	if (!close)
		return BYTES("");
	return (struct bytes){ (const uint8_t *)open + 1,
			       (size_t)(close - open) - 1 };
}

unsigned redis_slot(const char *key)
{
	struct bytes hashed = redis_hash_tag(key);
	unsigned crc = 0;

	if (hashed.len == 0)
		hashed = bytes_of(key);
	for (size_t i = 0; i < hashed.len; i++) {
		crc ^= (unsigned)hashed.data[i] << 8;
		for (int bit = 0; bit < 8; bit++)
			crc = (crc << 1 ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
	}
	return crc % REDIS_SLOTS;
}
