#include "rm-agent/at/session/error_field.h"

#include "base/bytes.h"
#include "rm-agent/db/driver.h"

struct bytes error_field(struct db *db, struct arena *arena, uint8_t letter)
{
	struct bytes rest = db_facts(db).error_fields, utf8;

	while (rest.len > 1) {
		const size_t len = strnlen((const char *)rest.data, rest.len);
		const struct bytes text = { rest.data + 1, len - (len > 0) };

		if (rest.data[0] == letter)
			return charset_to_utf8(&db->charset, arena, text,
					       &utf8) == OK
				       ? arena_bytes(arena, utf8)
				       : BYTES("");
		rest = bytes_from(rest, len < rest.len ? len + 1 : len);
	}
	return BYTES("");
}
