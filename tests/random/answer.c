#include "tests/random/answer.h"

#include "tests/random/case.h"

#include <stdlib.h>

void answer_init(struct answer *a)
{
	memset(a, 0, sizeof *a);
	buf_init(&a->rows, &mem_heap);
	buf_init(&a->said, &mem_heap);
}

void answer_fini(struct answer *a)
{
	buf_fini(&a->rows);
	buf_fini(&a->said);
}

void put_datum(struct buf *out, int type, struct bytes data)
{
	if (data.data)
		buf_printf(out, "%d:", type);
	else
		buf_put_text(out, "NULL");
	for (size_t i = 0; data.data && i < data.len; i++) {
		if (data.data[i] < ' ')
			buf_printf(out, "\\%02x", data.data[i]);
		else
			buf_put_u8(out, data.data[i]);
	}
	buf_put_char(out, '|');
}

static int by_text(const void *a, const void *b)
{
	return strcmp(*(char *const *)a, *(char *const *)b);
}

void sort_lines(struct buf *b)
{
	char *copy = mem_text(&mem_heap, buf_bytes(b)), *rest = copy;
	size_t n = 0, cap = 1;
	char **lines;

	REQUIRE(copy);
	for (size_t i = 0; i < b->len; i++)
		cap += b->data[i] == '\n';
	lines = calloc(cap, sizeof *lines);
	REQUIRE(lines);
	while (n < cap && (lines[n] = strsep(&rest, "\n")) && rest)
		n++;
	qsort(lines, n, sizeof *lines, by_text);
	buf_clear(b);
	for (size_t i = 0; i < n; i++) {
		buf_put_text(b, lines[i]);
		buf_put_char(b, '\n');
	}
	free(lines);
	mem_free(&mem_heap, copy);
}

void mask_keys(struct buf *b)
{
	const char *text = buf_text(b);

	for (size_t i = 0; i < b->len; i++) {
		size_t digits = strspn(text + i, "0123456789");

		if (digits == 7 && text[i] == '0' + CASE_FIRST_KEY / 1000000)
			memset(b->data + i, '#', digits);
		i += digits;
	}
	sort_lines(b);
}

bool answer_equal(const struct answer *a, const struct answer *b)
{
	if (a->rc != OK || b->rc != OK)
		return a->rc != OK && b->rc != OK &&
		       strcmp(a->sqlstate, b->sqlstate) == 0 &&
		       a->native == b->native;
	return a->affected == b->affected &&
	       bytes_equal(buf_bytes(&a->rows), buf_bytes(&b->rows));
}

void put_answer(struct buf *out, const char *who, struct answer *a)
{
	if (a->rc == OK)
		buf_printf(out, "  %s: %llu rows\n%s", who,
			   (unsigned long long)a->affected, buf_text(&a->rows));
	else
		buf_printf(out, "  %s: %s, %s %d, %s\n", who, err_name(a->rc),
			   a->sqlstate, a->native, buf_text(&a->said));
}

void put_difference(struct buf *out, struct buf *ours, struct buf *expected)
{
	const char *a = buf_text(ours), *b = buf_text(expected);

	while (*a || *b) {
		int na = (int)strcspn(a, "\n"), nb = (int)strcspn(b, "\n");
		int order =
			!*a   ? 1
			: !*b ? -1
			      : memcmp(a, b, (size_t)(na < nb ? na : nb) + 1);

		if (order < 0)
			buf_printf(out, "only with Treaty: %.*s\n", na, a);
		if (order > 0)
			buf_printf(out, "missing:          %.*s\n", nb, b);
		if (order <= 0)
			a += na + 1;
		if (order >= 0)
			b += nb + 1;
	}
}
