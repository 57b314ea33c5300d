#include "proxy/my/wire/statement.h"

#include "base/hash.h"

struct mywire_statement *mywire_statement_new(const struct mem *mem,
					      struct bytes sql,
					      const char *database)
{
	size_t database_size = strlen(database) + 1;
	struct mywire_statement *st =
		mem_alloc(mem, sizeof *st + database_size + sql.len + 1);
	char *texts;

	if (!st)
		return NULL;
	texts = (char *)(st + 1);
	st->mem = mem;
	st->database = memcpy(texts, database, database_size);
	st->sql = (struct bytes){ (uint8_t *)texts + database_size, sql.len };
	if (sql.len > 0)
		memcpy(texts + database_size, sql.data, sql.len);
	buf_init(&st->columns, mem);
	return st;
}

int mywire_statement_prepared(struct mywire_statement *st, uint32_t id,
			      size_t n_params, size_t n_columns)
{
	st->slots = mem_array(st->mem, n_params + 1, sizeof *st->slots);
	if (!st->slots)
		return E_NOMEM;
	st->id = id;
	st->n_params = n_params;
	st->n_columns = n_columns;
	for (size_t i = 0; i < n_params; i++)
		buf_init(&st->slots[i].long_data, st->mem);
	return OK;
}

void mywire_statement_free(struct mywire_statement *st)
{
	if (!st)
		return;
	for (size_t i = 0; i < st->n_params; i++)
		buf_fini(&st->slots[i].long_data);
	buf_fini(&st->columns);
	mem_free(st->mem, st->slots);
	mem_free(st->mem, st);
}

int mywire_statements_init(struct mywire_statements *all, const struct mem *mem)
{
	*all = (struct mywire_statements){ 0 };
	return map_init(&all->by_id, mem);
}

void mywire_statements_clear(struct mywire_statements *all)
{
	struct map_node *node = map_next(&all->by_id, NULL);

	while (node) {
		struct map_node *next = map_next(&all->by_id, node);

		mywire_statements_close(
			all, CONTAINER_OF(node, struct mywire_statement, node));
		node = next;
	}
	all->last_id = 0;
}

void mywire_statements_fini(struct mywire_statements *all)
{
	if (all->by_id.buckets)
		mywire_statements_clear(all);
	map_fini(&all->by_id);
}

struct mywire_statement *mywire_statements_find(struct mywire_statements *all,
						uint32_t id)
{
	struct map_node *node = map_find(&all->by_id, hash_u64(0, id));

	for (; node; node = map_find_next(node)) {
		struct mywire_statement *st =
			CONTAINER_OF(node, struct mywire_statement, node);

		if (st->id == id)
			return st;
	}
	return NULL;
}

void mywire_statements_add(struct mywire_statements *all,
			   struct mywire_statement *st)
{
	struct mywire_statement *old = mywire_statements_find(all, st->id);

	if (old)
		mywire_statements_close(all, old);
	map_insert(&all->by_id, &st->node, hash_u64(0, st->id));
	all->last_id = st->id;
}

void mywire_statements_close(struct mywire_statements *all,
			     struct mywire_statement *st)
{
	mywire_statements_drop_long(all, st);
	map_remove(&all->by_id, &st->node);
	mywire_statement_free(st);
}

void mywire_statements_add_long(struct mywire_statements *all,
				struct mywire_statement *st,
				struct bytes message, size_t max)
{
	struct reader r = reader_of(message);
	struct buf *kept;
	size_t index;

	(void)read_raw(&r, 5); /* the command and the statement's id */
	index = (size_t)mywire_read_int(&r, 2);
	st->has_long_data = st->server_has_long_data = true;
	if (r.failed || index >= st->n_params) {
		st->lost_long_data = true;
		return;
	}
	st->slots[index].is_long = true;
	kept = &st->slots[index].long_data;
	st->lost_long_data |= all->long_bytes + reader_left(&r) > max;
	if (st->lost_long_data)
		return;
	all->long_bytes -= kept->len;
	buf_put(kept, read_raw(&r, reader_left(&r)));
	all->long_bytes += kept->len;
	st->lost_long_data = buf_error(kept) != OK;
}

void mywire_statements_drop_long(struct mywire_statements *all,
				 struct mywire_statement *st)
{
	for (size_t i = 0; st->has_long_data && i < st->n_params; i++) {
		struct mywire_slot *slot = &st->slots[i];

		all->long_bytes -= slot->long_data.len;
		buf_fini(&slot->long_data);
		buf_init(&slot->long_data, st->mem);
		slot->is_long = false;
	}
	st->has_long_data = st->server_has_long_data = false;
	st->lost_long_data = false;
}
