#include "rm-agent/at/text/splits.h"

#include "base/bytes.h"

static size_t count_separators(struct bytes text, const char *separator)
{
	const size_t len = strlen(separator);
	size_t n = 0;

	for (size_t i = 0; i + len <= text.len; i++)
		n += memcmp(text.data + i, separator, len) == 0;
	return n;
}

/* The split behind the last complete one has its first `done` parts. */
static int split_rest(struct splits *s, struct bytes rest,
		      const char *separator, size_t done, size_t n_parts)
{
	const size_t len = strlen(separator);
	struct bytes *split = &s->parts[s->n * n_parts];
	size_t n_left = count_separators(rest, separator);
	int rc = OK;

	if (done + 1 == n_parts) {
		if (s->n == SPLITS_MAX)
			return E_LIMIT;
		split[done] = rest;
		memcpy(split + n_parts, split, n_parts * sizeof *split);
		s->n++;
		return OK;
	}
	for (size_t i = 0; rc == OK && done + n_left + 1 >= n_parts; i++) {
		if (memcmp(rest.data + i, separator, len) != 0)
			continue;
		n_left--;
		s->parts[s->n * n_parts + done] =
			(struct bytes){ rest.data, i };
		rc = split_rest(s, bytes_from(rest, i + len), separator,
				done + 1, n_parts);
	}
	return rc;
}

int splits_find(struct splits *out, struct arena *arena, struct bytes text,
		const char *separator, size_t n_parts)
{
	struct splits s = { 0 };
	int rc;

	if (n_parts == 0)
		return E_INVALID;
	s.parts =
		arena_array(arena, (SPLITS_MAX + 1) * n_parts, sizeof *s.parts);
	rc = s.parts ? split_rest(&s, text, separator, 0, n_parts) : E_NOMEM;
	if (rc != OK || s.n == 0)
		return rc != OK ? rc : E_INVALID;
	*out = s;
	return OK;
}
