#include "tc/store/remote/remote_columns.h"

#include "base/log.h"
#include "tc/store/remote/store_remote.h"

#define PAUSE_MS       200
#define COMPLAIN_EVERY 300 /* tries: a minute */

/* ---- the transaction ---- */

static void count_written(struct remote_checkpointer *m,
			  const struct remote_columns *f, uint64_t gone)
{
	m->n_archive += f->c[END_GTX].n;
	m->n_history += f->c[LINE_GTX].n + f->stories;
	m->n_audit += f->c[AUDIT_ID].n;
	m->n_history -= gone < m->n_history ? gone : m->n_history;
}

/* The statements of one transaction, each with its parameters. */
struct checkpoint_sql {
	struct remote_statement s[2 * ROW_TABLES + 14];
	struct remote_args args[2 * ROW_TABLES + 14];
	size_t n;
};

static struct remote_args *add_statement(struct checkpoint_sql *w,
					 const char *sql)
{
	REQUIRE(w->n < ARRAY_LEN(w->s));
	w->s[w->n] =
		(struct remote_statement){ .sql = sql, .args = &w->args[w->n] };
	return &w->args[w->n++];
}

static void add_columns(struct checkpoint_sql *w, const char *sql,
			struct remote_column *first, int n)
{
	struct remote_args *args = first->n > 0 ? add_statement(w, sql) : NULL;

	for (int i = 0; args && i < n; i++)
		remote_args_column(args, &first[i]);
}

static void add_for_ids(struct checkpoint_sql *w, const char *sql,
			uint64_t table, struct remote_column *ids)
{
	struct remote_args *args = ids->n > 0 ? add_statement(w, sql) : NULL;

	if (!args)
		return;
	remote_args_number(args, table);
	remote_args_column(args, ids);
}

/* Trimming deletes the oldest attempts first, then the oldest other lines. */
static void add_trim(const struct remote_checkpointer *m,
		     struct checkpoint_sql *w, const char *sql,
		     struct remote_column *gtx)
{
	struct remote_args *args = add_statement(w, sql);

	remote_args_column(args, gtx);
	remote_args_number(args, m->options->history_per_gtx_max);
	remote_args_number(args, HISTORY_SENT);
	remote_args_number(args, HISTORY_BUSY);
	remote_args_number(args, HISTORY_FAILED);
}

/* An abandoned session may have committed the checkpoint after all. Then the window's
 * batches are gone. */
static bool is_checkpointed(struct remote_checkpointer *m)
{
	struct remote_args args = { 0 };
	struct remote_statement s = { .sql = m->link.place->kind->sql->batches,
				      .args = &args };
	bool checkpointed = false;

	remote_args_number(&args, m->checkpointed);
	remote_args_number(&args, 1);
	if (remote_link_run(&m->link, "checking for pending batches", &s, 1) ==
	    OK) {
		checkpointed =
			s.result.n == 0 || remote_number(&s.result, 0, 0) >
						   m->base.behind->last_batch;
		m->link.why = REMOTE_FENCED;
	}
	remote_statements_clear(&s, 1);
	return checkpointed;
}

/* With `index`, this transaction completes the window and deletes its batches. */
static int write_columns(struct remote_checkpointer *m,
			 struct remote_columns *f,
			 const struct remote_index_write *index)
{
	const struct remote_sql *sql = m->link.place->kind->sql;
	uint64_t reached = index ? m->base.behind->last_batch : m->checkpointed;
	struct remote_column *c = f->c;
	struct checkpoint_sql w = { .n = 0 };
	struct remote_args *args = add_statement(&w, sql->fence);
	size_t trimmed = 0;
	int rc;

	remote_args_number(args, m->epoch);
	remote_args_number(args, m->base.behind->last_batch);
	remote_args_number(args, m->audit);
	remote_args_number(args, reached);
	for (int i = 0; i < ROW_TABLES; i++) {
		add_for_ids(&w, sql->digest_subtract, (uint64_t)i,
			    &c[CHANGED + i]);
		add_for_ids(&w, sql->gone, (uint64_t)i, &c[GONE + i]);
	}
	args = add_statement(&w, sql->digest_add);
	remote_args_number(args, f->checksums);
	remote_args_number(args, reached);
	add_columns(&w, sql->put_rows, &c[PUT_TABLE], 8);
	add_columns(&w, sql->put_archive, &c[END_GTX], 14);
	add_columns(&w, sql->put_history, &c[LINE_GTX], 4);
	add_columns(&w, sql->put_audits, &c[AUDIT_ID], 9);
	add_columns(&w, sql->put_keys, &c[KEY_SEQ], 6);
	add_columns(&w, sql->put_long, &c[LONG_TABLE], 4);
	if (c[LINE_GTX].n > 0) {
		trimmed = w.n;
		add_trim(m, &w, sql->trim, &c[LINE_GTX]);
	}
	for (size_t i = 0; index && i < index->n; i++)
		w.s[w.n++] = index->statements[i];
	args = add_statement(&w, sql->forget);
	remote_args_number(args, reached);
	remote_args_number(args, m->checkpointed);
	rc = remote_link_run(&m->link, "writing a checkpoint", w.s, w.n);
	m->counted = m->counted && rc == OK;
	if (rc == OK)
		count_written(m, f,
			      trimmed > 0 ? w.s[trimmed].result.changed : 0);
	remote_statements_clear(w.s, w.n);
	return rc;
}

static int write_window(struct remote_checkpointer *m)
{
	const struct list *end = &m->base.behind->entries;
	struct remote_index_write index;
	struct remote_columns f;
	struct list *next;
	int rc;

	checkpointer_lock(&m->base);
	rc = window_index(m->base.behind);
	checkpointer_unlock(&m->base);
	if (rc == OK)
		rc = remote_index_window(m);
	if (rc != OK)
		return rc;
	rc = remote_index_write_init(&index, m, m->base.behind->last_batch,
				     atomic_load(&m->index.indexed_from));
	next = end->next;
	for (bool last = false; rc == OK && !last;) {
		rc = remote_columns_init(&f, m, &next);
		last = next == end;
		if (rc == OK)
			rc = write_columns(m, &f, last ? &index : NULL);
		remote_columns_fini(&f);
	}
	remote_index_write_fini(&index);
	if (rc != OK && m->link.why == REMOTE_FENCED && is_checkpointed(m))
		rc = OK;
	return rc;
}

/* Waits for the queries that may have read the tables before the window was written. */
static void clear_window(struct remote_checkpointer *m)
{
	int before;

	checkpointer_lock(&m->base);
	before = m->side;
	m->side = !before;
	while (m->pins[before] > 0 && !m->closing)
		checkpointer_yield(&m->base);
	window_clear(m->base.behind);
	checkpointer_unlock(&m->base);
}

/* After an error an abandoned session may still be writing the window, for as long as a
 * slow network or replica takes. Writing it again at the same time would take even
 * longer, so this waits for that session first. */
static int write_again(struct remote_checkpointer *m)
{
	struct remote_args epoch = { 0 };
	struct remote_statement s = { .sql = m->link.place->kind->sql->sweep,
				      .args = &epoch };
	bool checkpointed;
	int rc;

	remote_args_number(&epoch, m->epoch);
	rc = remote_link_run(&m->link, "waiting for an earlier session", &s, 1);
	remote_statements_clear(&s, 1);
	if (rc != OK)
		return rc;
	checkpointed = is_checkpointed(m);
	m->link.why = REMOTE_OTHER;
	return checkpointed ? OK : write_window(m);
}

static int try_checkpoint(struct remote_checkpointer *m)
{
	if (m->base.behind->last_batch > m->checkpointed) {
		int rc = m->counted ? write_window(m) : write_again(m);

		if (rc != OK)
			return rc;
		m->checkpointed = m->base.behind->last_batch;
		archive_index_written(&m->index);
		key_table_added(m->keys, m->base.behind->n_keys);
		m->keys_added += m->base.behind->n_keys;
	}
	if (!list_empty(&m->base.behind->batches))
		clear_window(m);
	return remote_checkpointer_prune(m);
}

/* Fails only if the epoch is over or the store is closing. The writer reports that. */
static int checkpoint(struct checkpointer *base)
{
	struct remote_checkpointer *m =
		CONTAINER_OF(base, struct remote_checkpointer, base);
	uint64_t tries = 0;
	int rc;

	while ((rc = try_checkpoint(m)) != OK) {
		if (m->link.why == REMOTE_FENCED ||
		    remote_link_rest(&m->link, PAUSE_MS))
			break;
		base->is_retrying = true;
		if (tries++ % COMPLAIN_EVERY == 0)
			LOG_WARN("a checkpoint of the store failed; retrying",
				 LOG_S("error",
				       rc == E_NOMEM
					       ? "out of memory"
					       : remote_link_error(&m->link)));
	}
	base->is_retrying = false;
	return rc;
}

/* ---- for the caller's thread ---- */

int remote_checkpointer_pin(struct remote_checkpointer *m)
{
	int side;

	checkpointer_lock(&m->base);
	side = m->side;
	m->pins[side]++;
	checkpointer_unlock(&m->base);
	return side;
}

void remote_checkpointer_unpin(struct remote_checkpointer *m, int side)
{
	checkpointer_lock(&m->base);
	m->pins[side]--;
	checkpointer_unlock(&m->base);
}

int remote_checkpointer_init(struct remote_checkpointer *m,
			     const struct remote_place *place, int stop_fd,
			     const struct store_remote_options *options)
{
	*m = (struct remote_checkpointer){ .options = options };
	archive_index_init(&m->index, place->mem);
	remote_link_init(&m->link, place, stop_fd);
	return checkpointer_init(&m->base, place->mem, options->window_ms,
				 checkpoint);
}

int remote_checkpointer_start(struct remote_checkpointer *m, uint64_t epoch,
			      uint64_t checkpointed)
{
	m->epoch = epoch;
	m->checkpointed = checkpointed;
	return store_worker_start(&m->base.worker);
}

void remote_checkpointer_fini(struct remote_checkpointer *m)
{
	if (!m->options)
		return;
	checkpointer_lock(&m->base);
	m->closing = true;
	checkpointer_unlock(&m->base);
	checkpointer_fini(&m->base);
	archive_index_fini(&m->index);
	remote_link_fini(&m->link);
}
