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

bool seata_version_at_least(struct bytes version, uint64_t major,
			    uint64_t minor)
{
	uint64_t first = take_number(&version);

	if (first != major || version.len == 0)
		return first > major;
	version.data++; /* skip the dot */
	version.len--;
	return take_number(&version) >= minor;
}

/* Only the Java and PHP clients send extra data, and PHP's version is 0.7. */
enum seata_failure_signal seata_failure_signal_of(
	const struct seata_msg *registration)
{
	if (seata_version_at_least(registration->version, 1, 7))
		return SEATA_SIGNAL_STATUS;
	return registration->extra.len > 0 &&
			       seata_version_at_least(registration->version, 1,
						      4)
		       ? SEATA_SIGNAL_WRONG_TYPE
		       : SEATA_SIGNAL_NO_REPLY;
}
