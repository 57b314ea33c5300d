#include "undo/pg_row.h"

int pg_row_parse(struct bytes text, struct arena *arena, struct value **fields,
		 size_t *n)
{
	size_t commas = 0, count = 0, len = 0;
	struct value *values;
	bool quoted = false;
	uint8_t *unescaped;

	if (text.len < 2 || text.data[0] != '(' ||
	    text.data[text.len - 1] != ')')
		return E_CORRUPT;
	for (size_t i = 0; i < text.len; i++)
		commas += text.data[i] == ',';
	values = arena_array(arena, commas + 1, sizeof *values);
	unescaped = arena_alloc(arena, text.len);
	if (!values || !unescaped)
		return E_NOMEM;
	for (size_t i = 1; i + 1 < text.len; i++) {
		struct value *v = &values[count];
		const uint8_t c = text.data[i];

		if (c == ',' && !quoted) {
			count++;
			continue;
		}
		if (v->type == VALUE_NULL)
			*v = (struct value){ VALUE_TEXT,
					     { unescaped + len, 0 } };
		if (c == '\\' ||
		    (c == '"' && quoted && text.data[i + 1] == '"')) {
			if (++i + 1 == text.len)
				return E_CORRUPT;
		} else if (c == '"') {
			quoted = !quoted;
			continue;
		}
		unescaped[len++] = text.data[i];
		v->data.len++;
	}
	if (quoted)
		return E_CORRUPT;
	*fields = values;
	*n = count + 1;
	return OK;
}

void pg_row_put(struct buf *out, const struct value *fields, size_t n)
{
	buf_put_char(out, '(');
	for (size_t i = 0; i < n; i++) {
		const struct bytes data = fields[i].data;

		buf_put_text(out, i ? "," : "");
		if (fields[i].type == VALUE_NULL)
			continue;
		buf_put_char(out, '"');
		for (size_t k = 0; k < data.len; k++) {
			if (data.data[k] == '"' || data.data[k] == '\\')
				buf_put_char(out, '\\');
			buf_put_u8(out, data.data[k]);
		}
		buf_put_char(out, '"');
	}
	buf_put_char(out, ')');
}
