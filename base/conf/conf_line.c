#include "base/conf/conf_line.h"

static bool starts(const char *text, const char *with)
{
	return strncmp(text, with, strlen(with)) == 0;
}

/* How many bytes of a blank are here; 0: none. */
static size_t blank_length(const char *p)
{
	static const char *const all[] = {
		" ",
		"\t",
		"\r",
		"\n",
		"\u00a0",       /* no-break space */
		"\u2007",       /* figure space */
		"\u202f",       /* narrow no-break space */
		"\u200b",       /* zero width space */
		"\u3000",       /* ideographic space */
		"\xef\xbb\xbf", /* byte-order mark */
	};

	for (size_t i = 0; i < ARRAY_LEN(all); i++)
		if (starts(p, all[i]))
			return strlen(all[i]);
	return 0;
}

const char *conf_skip_blanks(const char *text)
{
	size_t n;

	while ((n = blank_length(text)) > 0)
		text += n;
	return text;
}

/* What closes the quote that opens here; NULL: none does. */
static const char *closing_quote(const char *p, size_t *len)
{
	static const char *const quotes[][2] = {
		{ "\"", "\"" },         { "'", "'" },
		{ "\u201c", "\u201d" }, { "\u201e", "\u201c" },
		{ "\u201d", "\u201d" }, { "\u2018", "\u2019" },
		{ "\u00ab", "\u00bb" },
	};

	for (size_t i = 0; i < ARRAY_LEN(quotes); i++) {
		*len = strlen(quotes[i][0]);
		if (starts(p, quotes[i][0]))
			return quotes[i][1];
	}
	return NULL;
}

static bool is_end(const char *p)
{
	return *p == '\0' || *p == '#' || *p == ';';
}

static int quoted(struct buf *out, const char *text, const char *close,
		  const char **why)
{
	const char *end = strstr(text, close);

	*why = "a quote is not closed";
	if (!end)
		return E_INVALID;
	buf_put(out,
		(struct bytes){ (const uint8_t *)text, (size_t)(end - text) });
	*why = "there is more behind the closing quote";
	return is_end(conf_skip_blanks(end + strlen(close))) ? OK : E_INVALID;
}

int conf_value(struct buf *out, const char *text, const char **why)
{
	const char *p = conf_skip_blanks(text), *close;
	size_t len;

	close = closing_quote(p, &len);
	if (close)
		return quoted(out, p + len, close, why);
	while (!is_end(p)) { /* a word */
		const char *next;

		while (*p && blank_length(p) == 0)
			buf_put_char(out, *p++);
		next = conf_skip_blanks(p);
		for (; !is_end(next) && p < next; p += blank_length(p))
			buf_put_char(out, ' ');
		p = next;
	}
	return OK;
}
