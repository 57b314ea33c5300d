#include "rm-agent/at/image/side_read.h"

#include "base/hash.h"
#include "undo/quote.h"

/* Tables that share a bit only take the locking path sooner. */
static uint64_t blocked_bit(const struct work *w, const struct catalog_link *l)
{
	const uint64_t hash = hash_bytes(0, w->target->table->name);

	return UINT64_C(1) << (l ? hash_bytes(hash, l->name) : hash) % 64;
}

bool side_read_is_blocked(const struct work *w)
{
	return w->at->local.blocked_reads & blocked_bit(w, NULL);
}

int side_read_run(struct work *w, struct side_read *read, struct db_result *out)
{
	const struct table *t = w->target->table;
	const uint64_t bit = blocked_bit(w, read->link);
	uint64_t *blocked = &w->at->local.blocked_reads;
	struct table_read how = { .stmt = &read->stmt,
				  .uncommitted = read->uncommitted };
	struct buf tables;
	int rc;

	REQUIRE(t->dialect == DIALECT_MYSQL);
	if (!read->insists && ((*blocked & bit) || side_read_is_blocked(w)))
		return E_AGAIN;
	buf_init(&tables, &w->arena->as_mem);
	quote_table(&tables, t->dialect, t->schema, t->name);
	if (read->link) {
		buf_put_text(&tables, ", ");
		quote_table(&tables, t->dialect, read->link->schema,
			    read->link->name);
		buf_put_text(&tables, " treaty_there");
	}
	if (buf_error(&tables) != OK)
		return E_NOMEM;
	how.tables = buf_bytes(&tables);
	rc = at_resource_read_tables(w->at->resource, &how, w->arena, out,
				     &read->error);
	*blocked = rc == E_AGAIN ? *blocked | bit : *blocked & ~bit;
	return rc;
}
