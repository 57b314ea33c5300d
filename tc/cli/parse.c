#include "tc/cli/parse.h"

#include <math.h>

#define WHOLE_MAX                                                              \
	9007199254740992.0 /* a double has all whole numbers up to this */
#define DIGITS_MAX 15      /* and so many digits of any other one */

/* What stands there of the next number. There is one. */
static struct bytes next_number(const char **at)
{
	const char *p = *at;
	size_t n;

	while (*p != '-' && (*p < '0' || *p > '9')) {
		if (*p == '"')
			for (p++; *p != '"'; p++)
				p += *p == '\\';
		p++;
	}
	n = strspn(p, "+-.0123456789Ee");
	*at = p + n;
	return (struct bytes){ (const uint8_t *)p, n };
}

static bool is_held(const cJSON *number, struct bytes text)
{
	if (memchr(text.data, 'e', text.len) ||
	    memchr(text.data, 'E', text.len))
		return false;
	if (memchr(text.data, '.', text.len))
		return text.len <= DIGITS_MAX;
	return fabs(number->valuedouble) <= WHOLE_MAX;
}

/* The tree has them in the order of the text. It is not deeper than cJSON takes. */
static void keep_numbers(cJSON *item, const char **at)
{
	for (; item; item = item->next) {
		struct bytes text;

		keep_numbers(item->child, at);
		if (!cJSON_IsNumber(item))
			continue;
		text = next_number(at);
		if (is_held(item, text))
			continue;
		item->valuestring = cJSON_malloc(text.len + 1);
		memcpy(item->valuestring, text.data, text.len);
		item->valuestring[text.len] = '\0';
		item->type = cJSON_Raw;
	}
}

cJSON *parse_json(struct buf *text)
{
	const char *at = buf_text(text);
	cJSON *tree = cJSON_ParseWithOpts(at, NULL, true);

	keep_numbers(tree, &at);
	return tree;
}
