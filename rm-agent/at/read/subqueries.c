#include "rm-agent/at/read/subqueries.h"

#include "rm-agent/at/previous/scan.h"

#define SET_OPERATORS "UNION INTERSECT EXCEPT"
/* They have no snapshot, and MySQL rejects a locking clause on them. */
#define SYSTEM_SCHEMAS                                                         \
	"information_schema `information_schema` performance_schema `performance_schema`"

enum insertion { OPEN_BEFORE = 1, LOCK_AFTER = 2, CLOSE_AFTER = 4 };

static bool is_keyword(const struct scan *w, size_t i, const char *list)
{
	return scan_is(w, i, list) && !scan_is(w, i - 1, ".");
}

/* Whether a clause begins here that belongs to a whole UNION, not to its last operand. */
static bool begins_tail(const struct scan *w, size_t i)
{
	if (is_keyword(w, i, "OFFSET"))
		return scan_is(w, i + 2, "ROW ROWS");
	/* Not USE INDEX FOR ORDER BY. */
	return is_keyword(w, i, "ORDER LIMIT FETCH") &&
	       !scan_is(w, i - 1, "FOR");
}

/* Notes the insertions for the SELECT that begins at token `first`. */
static void mark_select(const struct scan *w, size_t first, bool mariadb,
			uint8_t *marks)
{
	bool operand = scan_is(w, first - 1, SET_OPERATORS " ALL DISTINCT");
	bool has_tables = false;
	size_t end = first;

	for (size_t depth = 0; end < w->n; end++) {
		if (w->t[end].kind == T_RIGHT && depth == 0)
			break;
		depth += w->t[end].kind == T_LEFT;
		depth -= w->t[end].kind == T_RIGHT;
		if (depth > 0)
			continue;
		if (is_keyword(w, end, SET_OPERATORS) ||
		    (operand && begins_tail(w, end))) {
			operand = true;
			break;
		}
		if (is_keyword(w, end, "LOCK " SYSTEM_SCHEMAS) ||
		    (scan_is(w, end, "FOR") &&
		     scan_is(w, end + 1, "UPDATE SHARE")))
			return;
		/* MySQL rejects a locking clause on JSON_TABLE, which the image of a JSON
		 * column uses. */
		if (!mariadb && is_keyword(w, end, "JSON_TABLE") &&
		    scan_is(w, end + 1, "("))
			return;
		has_tables |= is_keyword(w, end, "FROM TABLE");
	}
	if (!has_tables)
		return;
	/* An operand takes a locking clause only in parentheses. */
	marks[first] |= operand ? OPEN_BEFORE : 0;
	marks[end - 1] |= operand ? LOCK_AFTER | CLOSE_AFTER : LOCK_AFTER;
}

int subqueries_lock(struct buf *sql, const struct sql_options *options)
{
	const struct bytes text = buf_bytes(sql);
	uint8_t *marks = NULL;
	size_t copied = 0;
	struct scan w;
	struct buf out;

	if (scan_init(&w, options, text) == OK && scan_next(&w))
		marks = mem_alloc(&mem_heap, w.n);
	if (!marks) {
		scan_fini(&w);
		return E_NOMEM;
	}
	buf_init(&out, sql->mem);
	for (size_t i = 0; i < w.n; i++) {
		const struct token *t = &w.t[i];

		if (is_keyword(&w, i, "SELECT TABLE"))
			mark_select(&w, i, options->mariadb, marks);
		buf_put(&out,
			(struct bytes){ text.data + copied, t->at - copied });
		if (marks[i] & OPEN_BEFORE)
			buf_put_char(&out, '(');
		buf_put(&out, (struct bytes){ text.data + t->at, t->len });
		if (marks[i] & LOCK_AFTER)
			buf_put_text(&out, " LOCK IN SHARE MODE");
		if (marks[i] & CLOSE_AFTER)
			buf_put_char(&out, ')');
		copied = t->at + t->len;
	}
	buf_put(&out, (struct bytes){ text.data + copied, text.len - copied });
	mem_free(&mem_heap, marks);
	scan_fini(&w);
	buf_fini(sql);
	*sql = out;
	return buf_error(sql);
}
