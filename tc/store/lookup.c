#include "tc/store/lookup.h"

#include "tc/store/store_impl.h"

void lookup_found_outcome(struct store_lookup *l, uint64_t gtx, uint64_t status,
			  uint64_t mark, struct bytes summary)
{
	const struct effect fx = { .type = FX_ARCHIVE,
				   .archive = { .gtx = gtx,
						.status =
							(enum gtx_status)status,
						.mark = (enum end_mark)mark,
						.summary = summary } };

	/* The archive has no checksums; an impossible value says nothing. */
	if (status < GTX_STATUSES && mark < END_MARKS)
		batch_put(&l->found, &fx, 0);
}

int lookup_found_key(struct store_lookup *l, const struct row *key,
		     uint64_t checksum)
{
	if (row_checksum(key) == checksum) {
		batch_put(&l->found,
			  &(struct effect){ .type = FX_PUT, .row = *key }, 0);
		return OK;
	}
	buf_printf(&l->error,
		   "the key of transaction %llu is damaged (its checksum is "
		   "wrong); restore a backup",
		   (unsigned long long)key->id);
	return E_CORRUPT;
}

static int search_window(struct store_lookup *l, struct window *w)
{
	uint64_t line;

	if (window_index(w) != OK)
		return E_NOMEM;
	for (size_t i = 0; i < l->n_gtx; i++) {
		const struct entry *e = window_story(w, l->gtx[i]);
		struct archive a;

		if (!e || e->at.len == 0)
			continue;
		a = entry_effect(e->at, &line).archive;
		lookup_found_outcome(l, a.gtx, a.status, a.mark, a.summary);
	}
	for (size_t i = 0; i < l->n_keys; i++)
		for (const struct entry *e = window_key(w, l->keys[i], NULL); e;
		     e = window_key(w, l->keys[i], e))
			buf_put(&l->found, e->at);
	return OK;
}

static void run_lookup(struct store_job *job)
{
	struct store_lookup *l = CONTAINER_OF(job, struct store_lookup, job);
	struct window *w;

	checkpointer_lock(l->checkpointer);
	w = checkpointer_writing(l->checkpointer);
	if (l->rc == OK && w)
		l->rc = search_window(l, w);
	checkpointer_unlock(l->checkpointer);
	if (l->rc == OK)
		l->rc = l->read_tables(l);
}

void lookup_init(struct store_lookup *l, const struct mem *mem,
		 struct store_worker *reader, struct checkpointer *checkpointer,
		 int (*read_tables)(struct store_lookup *l))
{
	l->job.run = run_lookup;
	l->reader = reader;
	l->checkpointer = checkpointer;
	l->read_tables = read_tables;
	buf_init(&l->error, mem);
	buf_init(&l->found, mem);
	buf_init(&l->effects, mem);
}

void lookup_fini(struct store_lookup *l)
{
	if (!l->reader)
		return;
	buf_fini(&l->error);
	buf_fini(&l->found);
	buf_fini(&l->effects);
}

/* ---- store.h ---- */

bool store_can_look_up(const struct store *s)
{
	return s->lookup != NULL;
}

void store_lookup_begin(struct store *s, const struct recall *questions,
			size_t n)
{
	struct store_lookup *l = s->lookup;

	REQUIRE(n <= STORE_LOOKUP_MAX && store_lookup_done(s));
	l->n_gtx = l->n_keys = 0;
	for (size_t i = 0; i < n; i++) {
		if (questions[i].gtx)
			l->gtx[l->n_gtx++] = questions[i].gtx;
		for (size_t k = 0; k < ARRAY_LEN(questions[i].keys); k++)
			if (questions[i].keys[k])
				l->keys[l->n_keys++] = questions[i].keys[k];
	}
	buf_clear(&l->error);
	buf_clear(&l->found);
	l->rc = search_window(l, l->checkpointer->ahead);
	store_worker_submit(l->reader, &l->job);
}

bool store_lookup_done(const struct store *s)
{
	return store_worker_wait(s->lookup->reader, &s->lookup->job, 0);
}

int store_lookup_end(struct store *s, struct recalled *out, struct bytes *error)
{
	struct store_lookup *l = s->lookup;
	struct effect fx;
	struct reader r;
	uint64_t line;

	(void)store_worker_wait(l->reader, &l->job, WORKER_FOREVER);
	r = reader_of(buf_bytes(&l->found));
	buf_clear(&l->effects);
	while (batch_next(&r, &fx, &line))
		buf_put(&l->effects,
			(struct bytes){ (const uint8_t *)&fx, sizeof fx });
	*out = (struct recalled){ .err = l->rc };
	if (out->err == OK &&
	    (buf_error(&l->found) != OK || buf_error(&l->effects) != OK))
		out->err = E_NOMEM;
	if (out->err != OK) {
		*error = l->error.len > 0 ? buf_bytes(&l->error)
					  : BYTES("out of memory");
		return out->err;
	}
	out->found = (const struct effect *)(const void *)l->effects.data;
	out->n_found = l->effects.len / sizeof fx;
	return OK;
}
