#include "tc/door/http/find/csv.h"

#include "base/json.h"
#include "tc/core/parts/match.h"

static bool is_ascii_letter(uint8_t c)
{
	return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

/* Not the UTF-8 blocks with currency signs, blanks, minus signs and full-width digits. */
static bool begins_with_letter(struct bytes text)
{
	uint8_t c = text.data[0];

	return is_ascii_letter(c) || (c >= 0xc3 && c <= 0xd7) ||
	       (c >= 0xe4 && c <= 0xed);
}

/* "true", or a date such as "Mar-1" or "SEPT2". */
static bool reads_as_constant(struct bytes text)
{
	static const char *const months[] = {
		"january",   "february", "march",    "april",
		"may",       "june",     "july",     "august",
		"september", "october",  "november", "december"
	};
	struct bytes word = { text.data, 0 };

	if (match_equal(text, BYTES("true")) ||
	    match_equal(text, BYTES("false")))
		return true;
	while (word.len < text.len && is_ascii_letter(text.data[word.len]))
		word.len++;
	if (word.len < 3 || word.len == text.len)
		return false;
	for (size_t i = 0; i < ARRAY_LEN(months); i++)
		if (word.len <= strlen(months[i]) &&
		    match_equal(word,
				(struct bytes){ (const uint8_t *)months[i],
						word.len }))
			return true;
	return false;
}

/* True if a spreadsheet may start a new cell after this byte, and that cell would begin
 * like a formula. An apostrophe counts too, so that the escaping can be reversed. */
static bool splits_off_formula(struct bytes text, size_t at)
{
	const uint8_t c = text.data[at++];

	if (c != ';' && c != '\t' && c != '\r' && c != '\n')
		return false;
	while (at < text.len && (text.data[at] == ' ' || text.data[at] == '"'))
		at++;
	return at < text.len && text.data[at] != 0 &&
	       strchr("=+-@'", text.data[at]);
}

static void put_text_cell(struct buf *out, struct bytes text, bool trusted)
{
	size_t from = 0;

	if (text.len == 0)
		return;
	buf_put_char(out, '"');
	if (!trusted && (!begins_with_letter(text) || reads_as_constant(text)))
		buf_put_char(out, '\'');
	for (size_t i = 0; i < text.len; i++) {
		const bool quote = text.data[i] == '"';

		if (quote || splits_off_formula(text, i)) {
			buf_put(out, (struct bytes){ text.data + from,
						     i + 1 - from });
			buf_put_char(out, quote ? '"' : '\'');
			from = i + 1;
		}
	}
	buf_put(out, (struct bytes){ text.data + from, text.len - from });
	buf_put_char(out, '"');
}

static void put_json_cell(struct buf *out, struct bytes value, bool trusted,
			  struct buf *room)
{
	const enum json_type type =
		value.len > 0 ? json_type(value) : JSON_NULL;

	switch (type) {
	case JSON_NULL:
		break;
	case JSON_NUMBER:
	case JSON_BOOL:
		buf_put(out, value);
		break;
	case JSON_OBJECT:
	case JSON_ARRAY:
		put_text_cell(out, value, true);
		break;
	case JSON_TEXT:
		buf_clear(room);
		json_get_text(room, value);
		if (buf_error(room) != OK)
			out->error = E_NOMEM;
		put_text_cell(out, buf_bytes(room), trusted);
		break;
	}
}

void csv_put_heads(struct buf *out, const struct csv_column *columns, size_t n)
{
	for (size_t i = 0; i < n; i++)
		buf_printf(out, "%s,", columns[i].member);
}

void csv_put_object(struct buf *out, const struct csv_column *columns, size_t n,
		    struct bytes object)
{
	struct bytes values[CSV_COLUMNS_MAX] = { 0 }, key, value;
	struct json_walk walk;
	struct buf room;

	REQUIRE(n <= CSV_COLUMNS_MAX);
	json_walk_init(&walk, object);
	while (json_walk(&walk, &key, &value)) {
		struct bytes name = { key.data + 1, key.len - 2 };

		for (size_t i = 0; i < n; i++)
			if (name.len > 0 &&
			    name.data[0] == (uint8_t)columns[i].member[0] &&
			    bytes_equal(name, bytes_of(columns[i].member)))
				values[i] = value;
	}
	buf_init(&room, out->mem);
	for (size_t i = 0; i < n; i++) {
		put_json_cell(out, values[i], columns[i].trusted, &room);
		buf_put_char(out, ',');
	}
	buf_fini(&room);
}
