#include "tc/store/remote/my/my.h"

#include <stdlib.h>

#define ROWS_MAX 1000 /* in one statement */

/* Of a column, as remote_args.c builds it. */
#define COLUMN_TYPE  8
#define COLUMN_FIRST 20

void mytext_begin(struct my_writing *w, const struct remote_statement *s,
		  size_t packet)
{
	static const struct remote_args none = { 0 };

	/* Each byte may become two, and other texts go along; one row more than this may
	 * have REMOTE_LONG, and its story as much. */
	*w = (struct my_writing){ .sql = s->sql,
				  .args = s->args ? s->args : &none,
				  .room = packet / 16 };
	for (int i = 0; i < w->args->n; i++)
		if (w->args->types[i] == REMOTE_COLUMN)
			w->at[i] = COLUMN_FIRST;
}

static uint64_t read_number(const uint8_t *from, size_t len)
{
	uint64_t v = 0;

	for (size_t i = 0; i < len; i++)
		v = v << 8 | from[i];
	return v;
}

static struct bytes arg(const struct my_writing *w, int i)
{
	return (struct bytes){ (const uint8_t *)w->args->values[i],
			       (size_t)w->args->lengths[i] };
}

static void put_number(struct buf *out, const uint8_t *from)
{
	buf_printf(out, "%lld", (long long)read_number(from, 8));
}

/* In the character set binary nothing but these has a meaning. */
static void put_text(struct buf *out, struct bytes text)
{
	const uint8_t *end = text.data + text.len;

	buf_put_char(out, '\'');
	for (const uint8_t *from = text.data, *at = from; from < end;
	     from = at) {
		while (at < end && *at != '\'' && *at != '\\' && *at != '\0')
			at++;
		buf_put(out, (struct bytes){ from, (size_t)(at - from) });
		if (at == end)
			break;
		buf_put_char(out, '\\');
		buf_put_char(out, *at ? (char)*at : '0');
		at++;
	}
	buf_put_char(out, '\'');
}

/* ---- columns ---- */

static bool has_more(const struct my_writing *w, int i)
{
	return w->at[i] < (size_t)w->args->lengths[i];
}

/* The next value; its length. */
static size_t put_value(struct my_writing *w, int i, struct buf *out)
{
	const uint8_t *data = arg(w, i).data, *from = data + w->at[i] + 4;
	size_t len = read_number(from - 4, 4);

	if (read_number(data + COLUMN_TYPE, 4) == REMOTE_COLUMN_NUMBERS)
		put_number(out, from);
	else
		put_text(out, (struct bytes){ from, len });
	w->at[i] += 4 + len;
	return len;
}

static void put_list(struct my_writing *w, int i, struct buf *out)
{
	for (int n = 0; n < ROWS_MAX && has_more(w, i); n++) {
		if (n > 0)
			buf_put_char(out, ',');
		(void)put_value(w, i, out);
	}
}

static void put_rows(struct my_writing *w, struct buf *out)
{
	size_t len = 0;

	for (int n = 0; n < ROWS_MAX && len < w->room && has_more(w, 0); n++) {
		buf_put_text(out, n > 0 ? ",(" : "(");
		for (int i = 0; i < w->args->n; i++) {
			if (i > 0)
				buf_put_char(out, ',');
			len += put_value(w, i, out);
		}
		buf_put_char(out, ')');
	}
}

static void put_piece(struct my_writing *w, int i, struct buf *out)
{
	struct bytes whole = arg(w, i);
	size_t left = whole.len - w->at[i];
	size_t len = left < w->room ? left : w->room;

	put_text(out, (struct bytes){ whole.data + w->at[i], len });
	w->at[i] += len;
	w->piece++;
}

/* ---- a statement ---- */

/* At a $. Gives what stands behind it; *repeat: this one comes again. */
static const char *put_arg(struct my_writing *w, const char *at,
			   struct buf *out, bool *repeat)
{
	char *end;
	int i;

	if (at[1] == '*') {
		put_rows(w, out);
		*repeat = has_more(w, 0);
		return at + 2;
	}
	if (at[1] == '#') {
		buf_printf(out, "%u", w->piece);
		return at + 2;
	}
	i = (int)strtol(at + 1, &end, 10) - 1;
	REQUIRE(i >= 0 && i < w->args->n);
	if (*end == '#') {
		put_piece(w, i, out);
		*repeat = has_more(w, i);
		return end + 1;
	}
	if (w->args->types[i] == REMOTE_NUMBER) {
		put_number(out, arg(w, i).data);
	} else if (w->args->types[i] == REMOTE_BYTES) {
		put_text(out, arg(w, i));
	} else {
		put_list(w, i, out);
		*repeat = has_more(w, i);
	}
	return end;
}

bool mytext_next(struct my_writing *w, struct buf *out)
{
	const char *at = w->sql;
	bool repeat = false;

	if (!*at)
		return false;
	while (*at && *at != ';') {
		size_t plain = strcspn(at, "$;");

		buf_put(out, (struct bytes){ (const uint8_t *)at, plain });
		at += plain;
		if (*at == '$')
			at = put_arg(w, at, out, &repeat);
	}
	buf_put_char(out, ';');
	if (!repeat)
		w->sql = *at ? at + 1 : at;
	return true;
}
