#include "rm-agent/db/queue_words.h"

#include "base/bytes.h"

static const char lists[] = {
#embed "../../capture/ddl/queue_words.sql" suffix(, 0)
};

/* `word` may begin and end with %. */
static bool matches(struct bytes name, struct bytes word)
{
	const bool open_start = word.data[0] == '%';
	const bool open_end = word.data[word.len - 1] == '%';
	const size_t len = word.len - open_start - open_end;

	for (size_t at = 0; at + len <= name.len; at++)
		if ((open_start || at == 0) &&
		    (open_end || at + len == name.len) &&
		    memcmp(name.data + at, word.data + open_start, len) == 0)
			return true;
	return false;
}

static bool is_listed(const char *list, struct bytes name)
{
	const char *words = strstr(lists, list);
	uint8_t folded[256];
	size_t n = 0;

	REQUIRE(words);
	for (size_t i = 0; i < name.len && n < sizeof folded; i++)
		if (name.data[i] != '_')
			folded[n++] = (uint8_t)ascii_lower(name.data[i]);
	words = strchr(words, '{') + 1;
	while (*(words += strspn(words, ", \r\n")) != '}') {
		const struct bytes word = { (const uint8_t *)words,
					    strcspn(words, ", \r\n}") };

		if (matches((struct bytes){ folded, n }, word))
			return true;
		words += word.len;
	}
	return false;
}

static bool has_column(const struct table *t, const char *list)
{
	for (size_t i = 0; i < t->n_columns; i++)
		if (is_listed(list, t->columns[i].name))
			return true;
	return false;
}

const char *queue_words_sign(const struct table *t)
{
	if (is_listed("'finished'", t->name))
		return NULL;
	if (is_listed("'tables'", t->name))
		return "its name";
	if (has_column(t, "'content'") &&
	    (has_column(t, "'worker'") ||
	     (has_column(t, "'sent'") && has_column(t, "'address'"))))
		return "its columns";
	return NULL;
}
