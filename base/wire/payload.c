#include "base/wire/payload.h"

#include "base/command.h"
#include "base/json.h"

const char *payload_type_error(struct bytes type)
{
	static const char want[] =
		"a media type of at most 255 ASCII characters, such as "
		"application/x-protobuf";
	size_t slash = 0;

	if (type.len == 0 || type.len > PAYLOAD_TYPE_MAX ||
	    type.data[0] == ' ' || type.data[type.len - 1] == ' ')
		return want;
	for (size_t i = 0; i < type.len; i++) {
		if (type.data[i] < ' ' || type.data[i] >= 0x7f)
			return want;
		if (type.data[i] == '/' && slash == 0)
			slash = i;
	}
	return slash > 0 && slash + 1 < type.len ? NULL : want;
}

/* Ignores the case of letters, and parameters such as "; charset=utf-8". */
static bool names_json(struct bytes type)
{
	size_t end = 0;

	while (end < type.len && type.data[end] != ';' && type.data[end] != ' ')
		end++;
	if (end < 5 || (type.data[end - 5] != '/' && type.data[end - 5] != '+'))
		return false;
	for (size_t i = 0; i < 4; i++)
		if ((type.data[end - 4 + i] | 0x20) != "json"[i])
			return false;
	return true;
}

bool payload_is_json(const struct payload *p)
{
	return names_json(p->content_type) && json_valid(p->body);
}

void payload_put(struct buf *out, const struct payload *p)
{
	if (!bytes_equal(p->content_type, BYTES(PAYLOAD_JSON)) ||
	    !json_valid(p->body)) {
		buf_put(out, BYTES(PAYLOAD_MARK));
		buf_put(out, p->content_type);
		buf_put_char(out, '\0');
	}
	buf_put(out, p->body);
}

bool payload_read(struct payload *out, struct bytes data)
{
	const size_t mark = sizeof PAYLOAD_MARK - 1;
	size_t end = mark;

	*out = (struct payload){ BYTES(PAYLOAD_JSON), data };
	if (!payload_is_typed(data))
		return true;
	while (end < data.len && data.data[end] != '\0')
		end++;
	if (end == data.len)
		return false;
	out->content_type = (struct bytes){ data.data + mark, end - mark };
	out->body = (struct bytes){ data.data + end + 1, data.len - end - 1 };
	if (out->content_type.len == 0)
		return out->body.len == 0;
	return payload_type_error(out->content_type) == NULL;
}
