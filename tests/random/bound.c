#include "tests/random/bound.h"

#include <stdlib.h>

/* 'it''s', x'00ff', 12, -1.5, 1e10, true and NULL as SQL has them. */
static struct value value_of(struct arena *arena, struct bytes literal)
{
	const char *p = (const char *)literal.data;
	struct value v = { VALUE_NULL, BYTES("") };
	struct buf b;

	if (bytes_equal(literal, BYTES("NULL")))
		return v;
	buf_init(&b, &arena->as_mem);
	if (p[0] == '\'') {
		v.type = VALUE_TEXT;
		for (size_t i = 1; i + 1 < literal.len; i++) {
			buf_put_char(&b, p[i]);
			i += p[i] == '\'';
		}
	} else if (p[0] == 'x') {
		v.type = VALUE_BYTES;
		for (size_t i = 2; i + 1 < literal.len; i += 2) {
			char two[3] = { p[i], p[i + 1], '\0' };

			buf_put_u8(&b, (uint8_t)strtoul(two, NULL, 16));
		}
	} else {
		v.type = memchr(p, 'e', literal.len)   ? VALUE_FLOAT
			 : memchr(p, '.', literal.len) ? VALUE_NUMBER
						       : VALUE_INT;
		buf_put(&b, literal);
	}
	REQUIRE(buf_error(&b) == OK);
	v.data = arena_bytes(arena, buf_bytes(&b));
	REQUIRE(v.data.data);
	return v;
}

void bound_of(struct bound *out, struct arena *arena, enum dialect dialect,
	      const char *schema, const char *text)
{
	struct buf b;

	out->n = 0;
	buf_init(&b, &arena->as_mem);
	for (; *text; text++) {
		const char *to;

		if (*text == BOUND_SCHEMA) {
			buf_printf(&b, "%s.", schema);
			continue;
		}
		if (*text != BOUND_FROM) {
			buf_put_char(&b, *text);
			continue;
		}
		to = strchr(++text, BOUND_TO);
		REQUIRE(to && out->n < BOUND_MAX);
		out->params[out->n++] =
			value_of(arena, (struct bytes){ (const uint8_t *)text,
							(size_t)(to - text) });
		if (dialect == DIALECT_POSTGRES)
			buf_printf(&b, "$%zu", out->n);
		else
			buf_put_char(&b, '?');
		text = to;
	}
	out->sql = arena_text(arena, buf_bytes(&b));
	REQUIRE(buf_error(&b) == OK && out->sql);
}

void put_unbound(struct buf *out, const char *text)
{
	for (; *text; text++)
		if (*text == BOUND_SCHEMA)
			buf_put_text(out, "SCHEMA.");
		else if (*text != BOUND_FROM && *text != BOUND_TO)
			buf_put_char(out, *text);
}
