#include "tc/door/seata/client_version.h"

static uint64_t take_number(struct bytes *text)
{
	uint64_t n = 0;

	for (; text->len > 0 && text->data[0] >= '0' && text->data[0] <= '9' &&
	       n < UINT32_MAX;
	     text->data++, text->len--)
		n = n * 10 + (uint64_t)(text->data[0] - '0');
	return n;
}

bool seata_is_since(struct bytes release, uint64_t major, uint64_t minor)
{
	uint64_t first = take_number(&release);

	if (first != major || release.len == 0)
		return first > major;
	release.data++; /* the point */
	release.len--;
	return take_number(&release) >= minor;
}

/* Only Java's say more about themselves, and PHP's, which are 0.7. */
enum seata_heed seata_heed_of(const struct seata_msg *join)
{
	if (seata_is_since(join->version, 1, 7))
		return SEATA_HEEDS_STATUS;
	return join->extra.len > 0 && seata_is_since(join->version, 1, 4)
		       ? SEATA_HEEDS_TYPE
		       : SEATA_HEEDS_SILENCE;
}
