#include "base/xid.h"

#include "base/decimal.h"

static bool parse_number(const uint8_t *p, size_t len, uint64_t *number)
{
	return len > 0 && p[0] != '0' &&
	       decimal_read((struct bytes){ p, len }, INT64_MAX, number);
}

int xid_parse(struct bytes text, struct bytes *coordinator, uint64_t *number)
{
	size_t colon = text.len;
	uint64_t v;

	if (text.len > XID_LEN_MAX)
		return E_INVALID;
	while (colon > 0 && text.data[colon - 1] != ':')
		colon--;
	if (colon < 2)
		return E_INVALID;
	if (!parse_number(text.data + colon, text.len - colon, &v))
		return E_INVALID;
	*coordinator = (struct bytes){ text.data, colon - 1 };
	*number = v;
	return OK;
}

void xid_format(struct buf *out, struct bytes coordinator, uint64_t number)
{
	buf_put(out, coordinator);
	buf_put_char(out, ':');
	decimal_put(out, number);
}
