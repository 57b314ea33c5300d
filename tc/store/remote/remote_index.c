/* The remote store's part in the search index (tc/store/segment.h) and in searches
 * (tc/store/search.h). */
#include "tc/store/remote/remote_impl.h"

/* A store of version 0.2.0 has no such table, and keeps its format with it. */
int remote_load_index(struct store_remote *s)
{
	static const char doing[] = "opening its search index";
	const struct remote_sql *sql = s->place.kind->sql;
	struct remote_statement state = { .sql = sql->index_state };
	struct remote_statement make[ARRAY_LEN(sql->make_index)];
	struct remote_link *link = &s->reader.link;
	int rc = remote_link_run(link, doing, &state, 1);
	size_t n = 0;

	if (rc != OK && link->why == REMOTE_NO_TABLES) {
		for (; n < ARRAY_LEN(make) && sql->make_index[n]; n++)
			make[n] = (struct remote_statement){
				.sql = sql->make_index[n]
			};
		rc = remote_link_run(link, "creating the table treaty_segment",
				     make, n);
		remote_statements_clear(make, n);
		if (rc == OK)
			rc = remote_link_run(link, doing, &state, 1);
	}
	if (rc != OK)
		return remote_store_refuse(s, link, rc);
	archive_index_resume(
		&s->checkpointer.index,
		&(struct archive_index_state){
			.last_id = remote_number(&state.result, 0, 0),
			.indexed_from = remote_number(&state.result, 0, 1),
			.is_current = remote_number(&state.result, 0, 2) > 0,
			.archive_is_empty =
				remote_number(&state.result, 0, 3) == 0 });
	remote_statements_clear(&state, 1);
	return OK;
}

/* ---- writing ---- */

int remote_index_window(struct remote_checkpointer *m)
{
	const struct window *w = m->base.behind;
	uint64_t line;

	if (m->indexed_batch == w->last_batch)
		return OK;
	LIST_EACH(node, &w->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);
		struct effect fx;

		if (e->kind != ENTRY_STORY || e->at.len == 0)
			continue;
		fx = entry_effect(e->at, &line);
		if (archive_index_add(&m->index, &fx.archive) != OK)
			return E_NOMEM;
	}
	if (archive_index_flush(&m->index) != OK)
		return E_NOMEM;
	m->indexed_batch = w->last_batch;
	return OK;
}

#define SEGMENT_NUMBERS 6 /* its first columns */

int remote_index_write_init(struct remote_index_write *w,
			    struct remote_checkpointer *m, uint64_t batch,
			    uint64_t indexed_from)
{
	const struct remote_sql *sql = m->link.place->kind->sql;

	*w = (struct remote_index_write){ .n = 0 };
	for (int i = 0; i < SEGMENT_COLUMNS; i++)
		remote_column_init(&w->columns[i], m->link.place->mem,
				   i < SEGMENT_NUMBERS);
	LIST_EACH(node, &m->index.unwritten) {
		const struct segment *g =
			CONTAINER_OF(node, struct segment, link);
		const uint64_t numbers[SEGMENT_NUMBERS] = {
			g->id,          g->low,     g->high, g->began_from_ms,
			g->began_to_ms, g->ended_ms
		};
		const struct bytes texts[] = { g->bloom, g->facts, g->names,
					       g->keys };

		for (size_t i = 0; i < SEGMENT_NUMBERS; i++)
			remote_column_number(&w->columns[i], numbers[i]);
		for (size_t i = 0; i < ARRAY_LEN(texts); i++)
			remote_column_bytes(&w->columns[SEGMENT_NUMBERS + i],
					    texts[i]);
	}
	for (int i = 0; i < SEGMENT_COLUMNS; i++) {
		if (buf_error(&w->columns[i].data) != OK)
			return E_NOMEM;
		remote_args_column(&w->put, &w->columns[i]);
	}
	remote_args_number(&w->stamp, m->index.last_id);
	remote_args_number(&w->stamp, batch);
	remote_args_number(&w->stamp, indexed_from);
	if (w->columns[0].n > 0)
		w->statements[w->n++] =
			(struct remote_statement){ .sql = sql->put_segments,
						   .args = &w->put };
	w->statements[w->n++] =
		(struct remote_statement){ .sql = sql->stamp_segment,
					   .args = &w->stamp };
	return OK;
}

void remote_index_write_fini(struct remote_index_write *w)
{
	for (int i = 0; i < SEGMENT_COLUMNS; i++)
		remote_column_fini(&w->columns[i]);
}

/* Runs up to two statements between two fences, as my_sql.c explains. */
static int run_fenced(struct remote_checkpointer *m, const char *doing,
		      const struct remote_statement *statements, size_t n)
{
	struct remote_args epoch = { 0 };
	struct remote_statement s[4] = {
		{ .sql = m->link.place->kind->sql->sweep, .args = &epoch }
	};
	int rc;

	remote_args_number(&epoch, m->epoch);
	memcpy(&s[1], statements, n * sizeof *s);
	s[n + 1] = s[0];
	rc = remote_link_run(&m->link, doing, s, n + 2);
	remote_statements_clear(s, n + 2);
	m->counted = m->counted && rc == OK;
	return rc;
}

/* Adds the next transactions that the index lacks, and sets .backfilled_to. They get
 * segments of their own, which are never rewritten: the fence does not stop an abandoned
 * session of this leader from storing them once more, at any time. */
static int read_backfill(struct remote_checkpointer *m, struct buf *records)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	struct remote_args args = { 0 };
	struct remote_statement s[] = {
		{ .sql = sql->by_key }, { .sql = sql->archived, .args = &args }
	};
	size_t from = sql->by_key ? 0 : 1, n = 0;
	struct effect fx;
	struct reader r;
	uint64_t line;
	int rc;

	remote_args_number(&args, atomic_load(&m->index.indexed_from));
	remote_args_number(&args, SEGMENT_BACKFILL);
	rc = remote_link_run(&m->link, "indexing its archive", &s[from],
			     ARRAY_LEN(s) - from);
	if (rc != OK) {
		m->counted = false;
		return rc;
	}
	remote_put_records(records, QUERY_ARCHIVED, &s[1].result);
	remote_statements_clear(s, ARRAY_LEN(s));
	rc = buf_error(records);
	archive_index_seal(&m->index);
	r = reader_of(buf_bytes(records));
	for (; rc == OK && batch_next(&r, &fx, &line); n++) {
		m->backfilled_to = fx.archive.gtx;
		rc = archive_index_add(&m->index, &fx.archive);
	}
	if (rc == OK)
		rc = archive_index_flush(&m->index);
	archive_index_seal(&m->index);
	if (n < SEGMENT_BACKFILL)
		m->backfilled_to = 0;
	return rc;
}

static int backfill(struct remote_checkpointer *m)
{
	struct remote_index_write w;
	struct buf records;
	int rc = OK;

	buf_init(&records, m->link.place->mem);
	if (list_empty(&m->index.unwritten)) /* otherwise this is a retry */
		rc = read_backfill(m, &records);
	buf_fini(&records);
	if (rc != OK)
		return rc;
	rc = remote_index_write_init(&w, m, m->checkpointed, m->backfilled_to);
	if (rc == OK)
		rc = run_fenced(m, "indexing its archive", w.statements, w.n);
	remote_index_write_fini(&w);
	if (rc != OK)
		return rc;
	archive_index_written(&m->index);
	atomic_store(&m->index.indexed_from, m->backfilled_to);
	if (m->backfilled_to > 0)
		m->base.prune_more = true;
	return OK;
}

int remote_maintain_index(struct remote_checkpointer *m)
{
	const struct remote_statement prune = {
		.sql = m->link.place->kind->sql->prune_segments
	};
	int rc = m->index_outdated
			 ? run_fenced(m, "pruning its search index", &prune, 1)
			 : OK;

	if (rc != OK)
		return rc;
	m->index_outdated = false;
	return atomic_load(&m->index.indexed_from) > 0 ? backfill(m) : OK;
}

/* ---- struct search_tables ---- */

struct remote_tables {
	struct search_tables base;
	struct store_remote *s;
	const struct remote_sql *sql;
	struct buf *error;
	struct remote_result result; /* of the last statement */
};

static struct remote_tables *remote_tables_of(struct search_tables *t)
{
	return CONTAINER_OF(t, struct remote_tables, base);
}

/* The parameters are the list if there is one, the numbers, and the filter's texts if there is
 * one. */
struct search_parameters {
	const uint64_t *list, *numbers;
	size_t n_list, n_numbers;
	const struct audit_filter *texts;
};

static int run_statement(struct remote_tables *t, const char *sql,
			 struct search_parameters p)
{
	struct remote_args args = { 0 };
	struct remote_column list;
	int rc;

	remote_result_clear(&t->result);
	remote_column_init(&list, t->s->base.mem, true);
	for (size_t i = 0; i < p.n_list; i++)
		remote_column_number(&list, p.list[i]);
	rc = buf_error(&list.data);
	if (rc == OK && p.list)
		remote_args_column(&args, &list);
	for (size_t i = 0; i < p.n_numbers; i++)
		remote_args_number(&args, p.numbers[i]);
	if (p.texts) {
		remote_args_bytes(&args, p.texts->actor);
		remote_args_bytes(&args, p.texts->action);
	}
	if (rc == OK)
		rc = remote_reader_run(&t->s->reader, "searching the archive",
				       sql, &args, &t->result, t->error);
	remote_column_fini(&list);
	return rc;
}

static int list_remote_segments(struct search_tables *base,
				const struct segment_probe *probe, size_t limit,
				struct buf *out)
{
	struct remote_tables *t = remote_tables_of(base);
	uint64_t numbers[5 + ARRAY_LEN(probe->bits)] = {
		probe->from, probe->before, probe->since_ms, probe->until_ms,
		limit
	};
	int rc;

	for (size_t i = 0; i < ARRAY_LEN(probe->bits); i++)
		numbers[5 + i] = probe->bits[i];
	rc = run_statement(
		t, t->sql->list_segments,
		(struct search_parameters){ .numbers = numbers,
					    .n_numbers = ARRAY_LEN(numbers) });
	for (int i = 0; i < t->result.n; i++) {
		const struct segment_head head = {
			remote_number(&t->result, i, 0),
			remote_number(&t->result, i, 1)
		};

		buf_put(out,
			(struct bytes){ (const uint8_t *)&head, sizeof head });
	}
	return rc;
}

static int read_remote_segments(struct search_tables *base,
				const struct segment_probe *probe,
				const uint64_t *ids, size_t n,
				int (*each)(void *ctx, const struct segment *),
				void *ctx)
{
	struct remote_tables *t = remote_tables_of(base);
	const uint64_t needs[] = { probe->needs_names, probe->needs_keys };
	int rc = run_statement(
		t, t->sql->read_segments,
		(struct search_parameters){ .list = ids,
					    .n_list = n,
					    .numbers = needs,
					    .n_numbers = ARRAY_LEN(needs) });

	for (int i = 0; i < t->result.n && rc == OK; i++)
		rc = each(ctx,
			  &(struct segment){
				  .facts = remote_bytes(&t->result, i, 0),
				  .names = remote_bytes(&t->result, i, 1),
				  .keys = remote_bytes(&t->result, i, 2) });
	return rc;
}

static int read_remote_archived(struct search_tables *base,
				const uint64_t *numbers, size_t n,
				struct buf *out)
{
	struct remote_tables *t = remote_tables_of(base);
	int rc = run_statement(
		t, t->sql->archived_in,
		(struct search_parameters){ .list = numbers, .n_list = n });

	remote_put_records(out, QUERY_ARCHIVED, &t->result);
	return rc;
}

static int page_remote_archived(struct search_tables *base, uint64_t before,
				size_t limit, struct buf *out)
{
	struct remote_tables *t = remote_tables_of(base);
	const uint64_t numbers[] = { before, limit };
	int rc = run_statement(
		t, t->sql->archived,
		(struct search_parameters){ .numbers = numbers,
					    .n_numbers = ARRAY_LEN(numbers) });

	remote_put_records(out, QUERY_ARCHIVED, &t->result);
	return rc;
}

static int page_remote_audits(struct search_tables *base,
			      const struct audit_filter *f, struct buf *out)
{
	struct remote_tables *t = remote_tables_of(base);
	const uint64_t numbers[] = { f->before, f->limit, f->since_wall_ms,
				     f->until_wall_ms };
	int rc = run_statement(
		t, t->sql->audits_filtered,
		(struct search_parameters){ .numbers = numbers,
					    .n_numbers = ARRAY_LEN(numbers),
					    .texts = f });

	remote_put_records(out, QUERY_AUDITS, &t->result);
	return rc;
}

static int read_remote_reach(struct search_tables *base,
			     struct store_reach *out)
{
	struct remote_tables *t = remote_tables_of(base);
	int rc = run_statement(t, t->sql->reach,
			       (struct search_parameters){ 0 });

	if (rc == OK)
		*out = (struct store_reach){ remote_number(&t->result, 0, 0),
					     remote_number(&t->result, 0, 1) };
	return rc;
}

int remote_search_tables(struct store_remote *s, const struct store_query *q,
			 struct buf *out, struct buf *error)
{
	struct remote_tables t = {
		.base = { .list_segments = list_remote_segments,
			  .read_segments = read_remote_segments,
			  .read_archived = read_remote_archived,
			  .page_archived = page_remote_archived,
			  .page_audits = page_remote_audits,
			  .reach = read_remote_reach,
			  .index = &s->checkpointer.index },
		.s = s,
		.sql = s->place.kind->sql,
		.error = error
	};
	int rc = search_run(&t.base, q, out);

	remote_result_clear(&t.result);
	if (search_error_text(rc)) {
		buf_printf(error, "%s: %s treaty_segment", s->place.name,
			   search_error_text(rc));
		return E_IO;
	}
	if (rc == E_NOMEM && error->len == 0)
		buf_put_text(error, "out of memory");
	return rc;
}
