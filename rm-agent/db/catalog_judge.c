#include "rm-agent/db/catalog_judge.h"

#include "rm-agent/db/catalog_build.h"

#define OR_TRUST                                                               \
	", use TCC, or pass the table to treaty_at_trust_table()" TRUST_COST

static const struct {
	const char *name;
	enum catalog_verdict verdict;
	const char *remedy; /* unless the reason brings its own */
} codes[] = {
	[CATALOG_WHY_NOT_A_TABLE] = { "not_a_table", CATALOG_REFUSED,
				      "write to ordinary tables, or use TCC" },
	[CATALOG_WHY_STORAGE] = { "storage", CATALOG_REFUSED,
				  "use an ordinary, durable table, or use TCC" },
	[CATALOG_WHY_PARTITION] = { "partition", CATALOG_REFUSED,
				    "write through the partitioned table" },
	[CATALOG_WHY_INHERITANCE] = { "inheritance", CATALOG_REFUSED,
				      "write to the child tables, or use declarative partitioning" },
	[CATALOG_WHY_NO_KEY] = { "no_key", CATALOG_REFUSED, "add one" },
	[CATALOG_WHY_COLUMN] = { "column", CATALOG_REFUSED,
				 "change the column, or use TCC" },
	[CATALOG_WHY_NOT_VALID] = { "not_valid", CATALOG_REFUSED,
				    "fix such rows outside global transactions, and validate the constraint" },
	[CATALOG_WHY_RULE] = { "rule", CATALOG_REFUSED,
			       "drop the rule and run its statements in the application, or use TCC" },
	[CATALOG_WHY_CONFLICT_CLAUSE] = { "conflict_clause", CATALOG_REFUSED,
					  "move the clause from the table into the statement" },
	[CATALOG_WHY_UNREADABLE] = { "unreadable", CATALOG_REFUSED,
				     "GRANT SELECT on the whole table" },
	[CATALOG_WHY_RIGHTS] = { "rights", CATALOG_HIDDEN_CHANGES,
				 "grant the right" },
	[CATALOG_WHY_TRIGGER] = { "trigger", CATALOG_HIDDEN_CHANGES,
				  "move the trigger's work into the application" OR_TRUST },
	[CATALOG_WHY_GUARD] = { "guard_trigger", CATALOG_HIDDEN_CHANGES,
				"move the trigger's check into the application" OR_TRUST },
	[CATALOG_WHY_FUNCTION] = { "function", CATALOG_HIDDEN_CHANGES,
				   "declare the function read-only, or pass it to treaty_at_trust_function()" TRUST_COST },
	[CATALOG_WHY_CASCADE] = { "cascade", CATALOG_HIDDEN_CHANGES,
				  "change the referencing rows in the application" OR_TRUST },
	[CATALOG_WHY_UPDATE_CASCADE] = { "update_cascade",
					 CATALOG_HIDDEN_CHANGES,
					 "leave the referenced columns out of the UPDATE" OR_TRUST },
	[CATALOG_WHY_UNKNOWN] = { "unknown", CATALOG_HIDDEN_CHANGES,
				  "upgrade libtreaty" OR_TRUST },
};

const char *catalog_code_name(enum catalog_code code)
{
	REQUIRE((size_t)code < ARRAY_LEN(codes));
	return codes[code].name;
}

unsigned catalog_with_undo(unsigned events)
{
	return events | (events & ON_INSERT ? ON_INSERT_UNDONE : 0u) |
	       (events & ON_UPDATE ? ON_UPDATE_UNDONE : 0u) |
	       (events & ON_DELETE ? ON_DELETE_UNDONE : 0u);
}

static bool overlap(const bool *a, const bool *b, size_t n)
{
	for (size_t i = 0; a && b && i < n; i++)
		if (a[i] && b[i])
			return true;
	return !a || !b;
}

bool catalog_reason_concerns(const struct catalog_table *t,
			     const struct catalog_reason *r,
			     const struct catalog_write *w)
{
	unsigned shared = r->events & w->events;
	size_t n = t->table->n_columns;

	/* Without a key, an UPDATE is undone by a DELETE and an INSERT. */
	if (t->keyless && (w->events & ON_UPDATE_UNDONE))
		shared = (shared & ~(unsigned)ON_UPDATE_UNDONE) |
			 (r->events & (ON_INSERT_UNDONE | ON_DELETE_UNDONE));
	if (!shared || (r->code == CATALOG_WHY_CASCADE && w->follows_cascades))
		return false;
	if (r->code == CATALOG_WHY_UPDATE_CASCADE && w->compares_referenced)
		return false;
	if (r->by_default)
		return overlap(r->columns, w->defaulted, n);
	return (shared & ~(unsigned)(ON_UPDATE | ON_UPDATE_UNDONE)) ||
	       overlap(r->columns, w->assigned, n);
}

bool catalog_reason_applies(const struct catalog_table *t,
			    const struct catalog_reason *r,
			    const struct catalog_write *w)
{
	return (r->check == CATALOG_ALWAYS ||
		(r->check == CATALOG_AFTER && !w->checks_after)) &&
	       catalog_reason_concerns(t, r, w);
}

enum catalog_verdict catalog_judge(const struct catalog_table *t,
				   const struct catalog_write *w)
{
	enum catalog_verdict worst = CATALOG_OK;

	for (size_t i = 0; i < t->n_reasons; i++)
		if (t->reasons[i].verdict > worst &&
		    catalog_reason_applies(t, &t->reasons[i], w))
			worst = t->reasons[i].verdict;
	return worst;
}

void catalog_put_reason(struct buf *out, const struct catalog_reason *r)
{
	buf_put_text(out, out->len > 0 ? "; " : "");
	buf_put(out, r->what);
	buf_put_text(out, "; ");
	buf_put(out, r->remedy);
}

/* ---- collecting the reasons ---- */

struct catalog_reason *build_reason(struct build *b, enum catalog_code code,
				    unsigned events, const char *fmt, ...)
{
	struct catalog_reason *list =
		build_grow(b, b->reasons, b->out->n_reasons, sizeof *list);
	struct catalog_reason *r;
	struct buf what;
	va_list args;

	buf_init(&what, &b->arena->as_mem);
	va_start(args, fmt);
	buf_vprintf(&what, fmt, args);
	va_end(args);
	if (!list || buf_error(&what) != OK) {
		b->nomem = true;
		return &b->spare;
	}
	b->out->reasons = b->reasons = list;
	r = &list[b->out->n_reasons++];
	*r = (struct catalog_reason){ .code = code,
				      .verdict = codes[code].verdict,
				      .events = events,
				      .what = buf_bytes(&what),
				      .remedy = bytes_of(codes[code].remedy) };
	return r;
}

void build_remedy(struct build *b, struct catalog_reason *r, const char *fmt,
		  ...)
{
	struct buf remedy;
	va_list args;

	buf_init(&remedy, &b->arena->as_mem);
	va_start(args, fmt);
	buf_vprintf(&remedy, fmt, args);
	va_end(args);
	b->nomem = b->nomem || buf_error(&remedy) != OK;
	r->remedy = buf_bytes(&remedy);
}

bool build_is_refused(const struct build *b)
{
	for (size_t i = 0; i < b->out->n_reasons; i++)
		if (b->reasons[i].verdict == CATALOG_REFUSED &&
		    (b->reasons[i].events & ON_ALL) == ON_ALL)
			return true;
	return false;
}

static enum catalog_verdict verdict_on(const struct catalog_table *t,
				       unsigned events)
{
	return catalog_judge(t,
			     &(struct catalog_write){ .events = events,
						      .checks_after = true });
}

bool build_changes_by_itself(const struct build *b, const bool *columns)
{
	for (size_t i = 0; i < b->table->n_columns; i++)
		if (columns[i] &&
		    (b->columns[i].generated || b->spelled[i].set_by_update))
			return true;
	return false;
}

bool build_updates_restored(const struct build *b, const bool *columns)
{
	for (size_t i = 0; i < b->table->n_columns; i++)
		if (b->columns[i].overwritten && (!columns || columns[i]))
			return true;
	return b->insert_updates &&
	       (!columns || build_changes_by_itself(b, columns));
}

int build_verdicts(struct build *b)
{
	struct catalog_table *t = b->out;
	struct buf why;

	buf_init(&why, &b->arena->as_mem);
	for (size_t i = 0; i < t->n_reasons; i++) {
		struct catalog_reason *r = &b->reasons[i];

		if (r->columns && !r->by_default &&
		    build_changes_by_itself(b, r->columns))
			r->columns = NULL;
		if (r->events & (ON_UPDATE | ON_UPDATE_UNDONE) &&
		    !r->by_default && !r->fixed &&
		    build_updates_restored(b, r->columns))
			r->events |= ON_DELETE_UNDONE |
				     (b->insert_updates && r->events & ON_UPDATE
					      ? ON_INSERT
					      : 0u);
		catalog_put_reason(&why, r);
	}
	t->on_insert = verdict_on(t, catalog_with_undo(ON_INSERT));
	t->on_update = verdict_on(t, catalog_with_undo(ON_UPDATE));
	t->on_delete = verdict_on(t, catalog_with_undo(ON_DELETE));
	t->on_delete_kept = verdict_on(t, ON_DELETE);
	t->verdict = verdict_on(t, catalog_with_undo(ON_ALL));
	t->why = buf_bytes(&why);
	return b->nomem ? E_NOMEM : buf_error(&why);
}
