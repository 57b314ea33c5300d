#include "base/wire/row_name.h"

#include "base/bytes.h"
#include "base/hash.h"
#include "base/lock_key.h"
#include "base/xid.h"

#include <inttypes.h>

#define TABLE_MAX 64

static bool is_word_char(uint8_t c)
{
	return c == '_' || (c >= '0' && c <= '9') ||
	       ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

/* In the key of a constraint, a NUL ends the table's name. */
static struct bytes table_part(uint8_t out[TABLE_MAX], struct bytes table)
{
	size_t n = 0;

	for (size_t i = 0; i < table.len && table.data[i] != '\0'; i++)
		if (table.data[i] == '.')
			n = 0;
		else if (is_word_char(table.data[i]) && n < TABLE_MAX)
			out[n++] = table.data[i];
	return (struct bytes){ out, n };
}

void row_name_put(struct buf *out, struct bytes lock_key, struct bytes holder)
{
	struct bytes resource, table, values;
	uint8_t part[TABLE_MAX];

	if (lock_key_parse(lock_key, &resource, &table, &values) == OK)
		buf_put(out, table_part(part, table));
	buf_printf(out, "/%" PRIx64 "@", hash_bytes(0, lock_key));
	buf_put(out, holder);
}

/* Takes word characters up to `end` from the front of *text. */
static bool take_word(struct bytes *text, uint8_t end, struct bytes *word)
{
	size_t n = 0;

	while (n < text->len && is_word_char(text->data[n]))
		n++;
	if (n == text->len || text->data[n] != end)
		return false;
	*word = (struct bytes){ text->data, n };
	*text = (struct bytes){ text->data + n + 1, text->len - n - 1 };
	return true;
}

bool row_name_parse(struct row_name *out, struct bytes text)
{
	struct row_name name = { .holder = text };
	struct bytes coordinator;
	uint64_t number;

	if (text.len > ROW_NAME_MAX ||
	    !take_word(&name.holder, '/', &name.table) ||
	    !take_word(&name.holder, '@', &name.id) ||
	    xid_parse(name.holder, &coordinator, &number) != OK)
		return false;
	*out = name;
	return true;
}

bool row_name_has_table(struct bytes part, struct bytes table)
{
	uint8_t own[TABLE_MAX + 1];

	own[table_part(own, table).len] = '\0';
	return bytes_is_nocase(part, (const char *)own);
}
