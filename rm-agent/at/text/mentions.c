#include "rm-agent/at/text/mentions.h"

#include "base/bytes.h"
#include "base/hash.h"

/* Of its ASCII letters and digits, so that neither case nor quotes count. */
static void find_bits(struct bytes name, size_t bits[2])
{
	uint64_t hash = 0;

	for (size_t i = 0; i < name.len; i++) {
		const uint8_t c = ascii_lower(name.data[i]);

		if (ascii_is_digit(c) || (c >= 'a' && c <= 'z'))
			hash = 131 * hash + c;
	}
	hash = random_next(&hash);
	bits[0] = hash % MENTION_BITS;
	bits[1] = (hash >> 32) % MENTION_BITS;
}

void mentions_find(struct mentions *m, const struct scan *scan, size_t first)
{
	*m = (struct mentions){ 0 };
	for (size_t i = first; i < scan->n && !m->has_all; i++) {
		const struct token *t = &scan->t[i];
		const struct bytes text = { scan->sql.data + t->at, t->len };
		size_t bits[2];

		/* COUNT(*) uses no column. */
		m->has_all = scan_is(scan, i, "* TABLE NATURAL") &&
			     !(t->len == 1 && i > first &&
			       scan->t[i - 1].kind == T_LEFT);
		if (t->kind != T_WORD && t->kind != T_NAME &&
		    !bytes_starts(text, "\""))
			continue;
		find_bits(text, bits);
		for (size_t k = 0; k < ARRAY_LEN(bits); k++)
			m->bits[bits[k] / 8] |= (uint8_t)(1u << bits[k] % 8);
	}
}

bool mentions_has(const struct mentions *m, struct bytes column)
{
	size_t bits[2];
	bool has = true;

	find_bits(column, bits);
	for (size_t k = 0; k < ARRAY_LEN(bits); k++)
		has &= m->bits[bits[k] / 8] >> bits[k] % 8 & 1;
	return has || m->has_all;
}
