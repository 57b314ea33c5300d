/* The remote store's key table (tc/store/keys.h), and its part in lookups. */
#include "tc/store/remote/remote_impl.h"

#define PAGE_OF_KEYS 1000

static struct row key_at(const struct remote_result *r, int row)
{
	return row_of_key(remote_number(r, row, 0), remote_number(r, row, 1),
			  remote_bytes(r, row, 2));
}

/* A store of version 0.2.0 has no such table, and keeps its format with it. A snapshot
 * creates none, and gets E_NOTFOUND. */
int remote_load_keys(struct store_remote *s)
{
	static const char doing[] = "reading the range of its keys";
	const struct remote_sql *sql = s->place.kind->sql;
	struct remote_statement range = { .sql = sql->key_range };
	struct remote_statement make[] = { { .sql = sql->make_keys[0] },
					   { .sql = sql->make_keys[1] } };
	struct remote_link *link = &s->reader.link;
	int rc = remote_link_run(link, doing, &range, 1);

	if (rc != OK && link->why == REMOTE_NO_TABLES && s->options.snapshot)
		return E_NOTFOUND;
	if (rc != OK && link->why == REMOTE_NO_TABLES) {
		rc = remote_link_run(link, "creating the table treaty_key",
				     make, make[1].sql ? 2 : 1);
		remote_statements_clear(make, ARRAY_LEN(make));
		if (rc == OK)
			rc = remote_link_run(link, doing, &range, 1);
	}
	if (rc != OK)
		return remote_store_refuse(s, link, rc);
	if (range.result.n > 0)
		key_table_loaded(&s->base.keys,
				 remote_number(&range.result, 0, 0),
				 remote_number(&range.result, 0, 1),
				 remote_number(&range.result, 0, 2));
	remote_statements_clear(&range, 1);
	return OK;
}

/* The fence stands before and after the delete, as my_sql.c explains. Without it a deposed
 * leader could delete new keys: an empty table begins with number 1 again. */
static int drop_keys(struct remote_checkpointer *m, uint64_t below)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	struct remote_args epoch = { 0 }, range = { 0 };
	struct remote_statement s[] = { { .sql = sql->sweep, .args = &epoch },
					{ .sql = sql->drop_keys,
					  .args = &range },
					{ .sql = sql->sweep, .args = &epoch } };
	int rc;

	remote_args_number(&epoch, m->epoch);
	remote_args_number(&range, m->keys->first);
	remote_args_number(&range, below);
	rc = remote_link_run(&m->link, "pruning its keys", s, ARRAY_LEN(s));
	remote_statements_clear(s, ARRAY_LEN(s));
	return rc;
}

int remote_prune_keys(struct remote_checkpointer *m)
{
	struct remote_args args = { 0 };
	struct remote_statement s = {
		.sql = m->link.place->kind->sql->key_stays, .args = &args
	};
	uint64_t stays = m->keys->next, oldest_ms = 0;
	struct key_pruning p;
	int rc;

	if (!key_table_plan(m->keys, m->base.prune_wall_ms, m->keys_added, &p))
		return OK;
	remote_args_number(&args, p.from);
	remote_args_number(&args, p.to);
	remote_args_number(&args, p.before_ms);
	rc = remote_link_run(&m->link, "pruning its keys", &s, 1);
	if (rc == OK && s.result.n > 0) {
		stays = remote_number(&s.result, 0, 0);
		oldest_ms = remote_number(&s.result, 0, 1);
	}
	remote_statements_clear(&s, 1);
	if (rc == OK && stays > m->keys->first)
		rc = drop_keys(m, stays);
	if (rc != OK)
		return rc;
	m->keys_added = 0;
	if (key_table_pruned(m->keys, &p, stays, oldest_ms))
		m->base.prune_more = true;
	return OK;
}

/* ---- lookups ---- */

/* Runs a query whose one parameter is a list of numbers. */
static int query_list(struct store_remote *s, const char *sql,
		      const uint64_t *numbers, size_t n,
		      struct remote_result *out)
{
	struct remote_args args = { 0 };
	struct remote_column list;
	int rc;

	*out = (struct remote_result){ 0 };
	if (n == 0)
		return OK;
	remote_column_init(&list, s->base.mem, true);
	for (size_t i = 0; i < n; i++)
		remote_column_number(&list, numbers[i]);
	rc = buf_error(&list.data);
	if (rc == OK) {
		remote_args_column(&args, &list);
		rc = remote_reader_run(&s->reader,
				       "looking up outcomes and keys", sql,
				       &args, out, &s->lookup.error);
	}
	remote_column_fini(&list);
	return rc;
}

int remote_look_up(struct store_lookup *l)
{
	struct store_remote *s = CONTAINER_OF(l, struct store_remote, lookup);
	const struct remote_sql *sql = s->place.kind->sql;
	struct remote_result r;
	int rc = query_list(s, sql->outcomes, l->gtx, l->n_gtx, &r);

	for (int i = 0; i < r.n; i++)
		lookup_found_outcome(
			l, remote_number(&r, i, 0), remote_number(&r, i, 1),
			remote_number(&r, i, 2), remote_bytes(&r, i, 3));
	remote_result_clear(&r);
	if (rc != OK)
		return rc;
	rc = query_list(s, sql->find_keys, l->keys, l->n_keys, &r);
	for (int i = 0; i < r.n && rc == OK; i++) {
		const struct row key = key_at(&r, i);

		rc = lookup_found_key(l, &key, remote_number(&r, i, 3));
	}
	remote_result_clear(&r);
	return rc;
}

/* ---- all of them ---- */

int remote_key_page(struct store *base, uint64_t *after, store_key_fn *each,
		    void *ctx)
{
	struct store_remote *s = CONTAINER_OF(base, struct store_remote, base);
	const uint64_t numbers[] = { *after, PAGE_OF_KEYS };
	struct remote_query *q;
	int rc;

	if (atomic_load(&base->keys.count) == 0)
		return OK;
	q = remote_reader_submit(&s->reader, "reading its keys",
				 s->place.kind->sql->key_page, numbers, 2);
	if (!q)
		return store_refuse(base, E_NOMEM, "out of memory");
	(void)remote_query_wait(q, WORKER_FOREVER); /* the link times out */
	rc = q->rc == OK ? OK : remote_store_refuse_query(s, q);
	for (int i = 0; i < q->result.n && rc == OK; i++) {
		const struct row key = key_at(&q->result, i);

		*after = remote_number(&q->result, i, 4);
		rc = each(ctx, &key,
			  row_checksum(&key) ==
				  remote_number(&q->result, i, 3));
	}
	remote_query_free(q);
	return rc;
}
