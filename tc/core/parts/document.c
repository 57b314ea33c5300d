#include "tc/core/parts/document.h"

struct bytes json_member_of(struct bytes object, const char *name)
{
	struct bytes key, value;
	struct json_walk walk;

	if (!json_valid(object))
		return BYTES("null");
	json_walk_init(&walk, object);
	while (walk.object && json_walk(&walk, &key, &value))
		if (bytes_equal((struct bytes){ key.data + 1, key.len - 2 },
				bytes_of(name)))
			return value;
	return BYTES("null");
}

void json_reopen(struct json *j, struct buf *out, struct bytes object)
{
	json_init(j, out);
	json_object(j, NULL);
	if (object.len > 2) {
		buf_put(out, (struct bytes){ object.data + 1, object.len - 2 });
		j->comma = true;
	}
}
