#include "rm-agent/at/text/scan.h"

#include <strings.h>

int scan_init(struct scan *w, const struct sql_options *options,
	      struct bytes sql)
{
	return scan_init_as(w, SQL_MYSQL, options, sql);
}

int scan_init_as(struct scan *w, enum sql_dialect dialect,
		 const struct sql_options *options, struct bytes sql)
{
	struct sql_options limited = *options;
	int rc;

	limited.tokens_max = 1000000; /* as for the parser */
	*w = (struct scan){ .sql = sql };
	rc = tokens_cut(&w->all, &mem_heap, dialect, &limited, sql);
	if (rc != OK)
		w->next = w->all.n;
	return rc;
}

void scan_fini(struct scan *w)
{
	tokens_fini(&w->all);
}

bool scan_next(struct scan *w)
{
	/* The last token is T_END or T_BAD. */
	for (w->n = 0; w->next + 1 < w->all.n; w->next++) {
		const struct token *t = &w->all.items[w->next];

		if (t->kind == T_SEMICOLON && w->n > 0)
			break;
		if (w->n == 0 && (t->kind == T_SEMICOLON || t->kind == T_LEFT))
			continue;
		if (w->n++ == 0)
			w->t = t;
	}
	return w->n > 0;
}

bool scan_is(const struct scan *w, size_t i, const char *list)
{
	while (i < w->n && *list) {
		const size_t len = (size_t)(strchrnul(list, ' ') - list);

		if (len == w->t[i].len &&
		    strncasecmp((const char *)w->sql.data + w->t[i].at, list,
				len) == 0)
			return true;
		list += len + (list[len] == ' ');
	}
	return false;
}

bool scan_has(const struct scan *w, const char *list)
{
	for (size_t i = 0; i < w->n; i++)
		if (w->t[i].kind == T_WORD && scan_is(w, i, list))
			return true;
	return false;
}

bool scan_uses_no_table(const struct scan *w)
{
	if (!scan_is(w, 0,
		     "SELECT SET DO BEGIN START COMMIT ROLLBACK SAVEPOINT "
		     "RELEASE USE DEALLOCATE") ||
	    scan_is(w, 1, "STATEMENT NOT"))
		return false;
	for (size_t i = 1; i < w->n; i++)
		if (scan_is(w, i, "FROM") && !scan_is(w, i + 1, "DUAL"))
			return false;
	return true;
}

bool scan_mentions(struct bytes sql, const char *part)
{
	const size_t n = strlen(part);

	for (size_t at = 0; at + n <= sql.len; at++) {
		const uint8_t *p =
			memchr(sql.data + at, part[0], sql.len - at - n + 1);

		if (!p)
			return false;
		if (strncasecmp((const char *)p, part, n) == 0)
			return true;
		at = (size_t)(p - sql.data);
	}
	return false;
}
