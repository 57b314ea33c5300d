#include "tc/store/store_impl.h"

#include "base/hash.h"
#include "tc/core/parts/sentence.h"
#include "tc/core/parts/summary.h"
#include "tc/store/lookup.h"
#include "tc/store/query.h"

#include <endian.h>
#include <xxhash.h>

#define CHECKSUM_SEED 0x7472656174790001u

void store_init(struct store *s, const struct store_ops *ops,
		const struct mem *mem)
{
	s->ops = ops;
	s->mem = mem;
	s->fd = s->answers_fd = -1;
	key_table_init(&s->keys);
	buf_init(&s->error, mem);
}

void store_fini(struct store *s)
{
	buf_fini(&s->error);
}

int store_refuse(struct store *s, int err, const char *fmt, ...)
{
	va_list args;

	buf_clear(&s->error);
	va_start(args, fmt);
	buf_vprintf(&s->error, fmt, args);
	va_end(args);
	(void)buf_text(&s->error); /* NUL behind it, for store_error() */
	return err;
}

uint64_t row_checksum(const struct row *row)
{
	uint64_t all[] = {
		htole64((uint64_t)row->table),
		htole64(row->id),
		htole64(row->gtx),
		htole64((uint64_t)(int64_t)row->status),
		htole64(XXH3_64bits(row->name.data, row->name.len)),
		htole64(XXH3_64bits(row->body.data, row->body.len)),
	};

	return XXH3_64bits(all, sizeof all);
}

uint64_t row_checksum_7(const struct row *row)
{
	uint64_t h = hash_u64(CHECKSUM_SEED, (uint64_t)row->table);

	h = hash_u64(h, row->id);
	h = hash_u64(h, row->gtx);
	h = hash_u64(h, (uint64_t)(int64_t)row->status);
	h = hash_bytes(h, row->name);
	return hash_bytes(h, row->body);
}

int store_load(struct store *s, int (*each)(void *ctx, const struct row *row),
	       void *ctx, uint64_t *epoch)
{
	return s->ops->load(s, each, ctx, epoch);
}

int store_apply(struct store *s, const struct effect *effects, size_t n,
		uint64_t epoch, bool durable)
{
	if (s->failed)
		return s->failed;
	return s->ops->apply(s, effects, n, epoch, durable);
}

int store_fault(const struct store *s)
{
	return s->failed;
}

int store_fd(const struct store *s)
{
	return s->fd;
}

bool store_is_remote(const struct store *s)
{
	return s->ops->waits_ms != NULL;
}

uint64_t store_waits_ms(const struct store *s)
{
	return s->ops->waits_ms ? s->ops->waits_ms(s) : 0;
}

const struct store_identity *store_identity(const struct store *s)
{
	return &s->identity;
}

int store_relabel(struct store *s, const struct store_identity *identity)
{
	if (!s->failed && s->ops->relabel)
		s->failed = s->ops->relabel(s, identity);
	if (!s->failed)
		s->identity = *identity;
	return s->failed;
}

int store_begin(struct store *s, const struct effect *effects, size_t n,
		uint64_t epoch)
{
	if (s->failed)
		return s->failed;
	return s->ops->begin(s, effects, n, epoch);
}

int store_end(struct store *s)
{
	return s->ops->end(s);
}

bool store_idle(struct store *s, uint64_t wall_ms)
{
	return !s->failed && s->ops->idle(s, wall_ms);
}

int store_audits(struct store *s, uint64_t before, size_t limit,
		 bool (*each)(void *ctx, const struct audit *), void *ctx)
{
	return s->ops->audits(s, before, limit, each, ctx);
}

/* ---- a store has codes, who asks wants words ---- */

struct wording {
	union {
		bool (*archived)(void *ctx, const struct archive *);
		void (*one)(void *ctx, const struct archive *);
		void (*line)(void *ctx, const struct history *);
	} each;
	void *ctx;
	struct buf room;
	bool failed;
};

static int end(struct store *s, struct wording *w, int rc)
{
	buf_fini(&w->room);
	return rc == OK && w->failed ? store_refuse(s, E_NOMEM, "out of memory")
				     : rc;
}

static bool word_archived(void *ctx, const struct archive *gtx)
{
	struct wording *w = ctx;
	struct archive whole = summary_whole(gtx, &w->room);

	w->failed |= buf_error(&w->room) != OK;
	return !w->failed && w->each.archived(w->ctx, &whole);
}

int store_archived(struct store *s, uint64_t before, size_t limit,
		   bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	struct wording w = { .each.archived = each, .ctx = ctx };

	buf_init(&w.room, s->mem);
	return end(s, &w,
		   s->ops->archived(s, before, limit, word_archived, &w));
}

static bool selects_all(const struct gtx_filter *f)
{
	const struct store_query all = { .filter.status = -1 };
	struct store_query q = { .filter = *f };

	q.filter.verbatim = q.filter.exact_resource = false;
	return query_equal(&q, &all);
}

int store_search(struct store *s, const struct gtx_filter *filter,
		 bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	struct wording w = { .each.archived = each, .ctx = ctx };
	const struct store_query q = { .kind = QUERY_ARCHIVED,
				       .number = filter->after,
				       .limit = filter->limit,
				       .each.archived = word_archived,
				       .ctx = &w,
				       .is_search = true,
				       .filter = *filter };

	if (selects_all(filter))
		return store_archived(s, q.number, q.limit, each, ctx);
	buf_init(&w.room, s->mem);
	return end(s, &w, query_run_list(s, q));
}

int store_search_audits(struct store *s, const struct audit_filter *filter,
			bool (*each)(void *ctx, const struct audit *),
			void *ctx)
{
	struct store_query q = { .kind = QUERY_AUDITS,
				 .number = filter->before,
				 .limit = filter->limit,
				 .each.audit = each,
				 .ctx = ctx,
				 .is_search = true,
				 .audit_filter = *filter };
	uint8_t action[64]; /* no action is longer */

	if (filter->action.len <= sizeof action)
		q.audit_filter.action.data = action;
	for (size_t i = 0; i < filter->action.len && i < sizeof action; i++) {
		uint8_t c = filter->action.data[i];

		action[i] = c == '-' || c == ' ' ? '_' : c;
	}
	return query_run_list(s, q);
}

static void lower_reach(void *ctx, const struct effect *fx)
{
	struct store_reach *reach = ctx;
	bool audit = fx->type == FX_AUDIT;
	uint64_t *to = audit ? &reach->audit_wall_ms : &reach->archive_wall_ms;
	uint64_t ms = audit ? fx->audit.wall_ms : fx->archive.ended_wall_ms;

	if (ms > 0 && (*to == 0 || ms < *to))
		*to = ms;
}

int store_reach(struct store *s, struct store_reach *out)
{
	struct store_reach reach = { 0 };
	const struct store_query q = { .kind = QUERY_REACH,
				       .each.oldest = lower_reach,
				       .ctx = &reach,
				       .is_search = true };
	int rc = s->ops->query(s, &q);

	if (rc == OK)
		*out = reach;
	return rc;
}

static void word_one(void *ctx, const struct archive *gtx)
{
	struct wording *w = ctx;
	struct archive whole = summary_whole(gtx, &w->room);

	w->failed |= buf_error(&w->room) != OK;
	if (!w->failed)
		w->each.one(w->ctx, &whole);
}

int store_archived_one(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct archive *),
		       void *ctx)
{
	struct wording w = { .each.one = each, .ctx = ctx };

	buf_init(&w.room, s->mem);
	return end(s, &w, s->ops->archived_one(s, number, word_one, &w));
}

static void word_line(void *ctx, const struct history *line)
{
	struct wording *w = ctx;
	struct history whole = sentence_whole(line, &w->room);

	w->failed |= buf_error(&w->room) != OK;
	if (!w->failed)
		w->each.line(w->ctx, &whole);
}

int store_history(struct store *s, uint64_t number,
		  void (*each)(void *ctx, const struct history *), void *ctx)
{
	struct wording w = { .each.line = each, .ctx = ctx };

	buf_init(&w.room, s->mem);
	return end(s, &w, s->ops->history(s, number, word_line, &w));
}

void store_inquire(struct store *s, struct store_inquiry **mine, bool last)
{
	if (s->answers_fd < 0)
		return;
	s->inquiry = mine;
	s->inquiry_last = last;
	s->inquiry_again = false;
}

bool store_inquired(struct store *s)
{
	s->inquiry = NULL;
	return s->inquiry_again;
}

bool store_inquiry_waits(struct store *s, const struct store_inquiry *mine)
{
	return mine && s->ops->inquiry_waits(s, mine);
}

void store_inquiry_end(struct store *s, struct store_inquiry **mine)
{
	if (*mine)
		s->ops->inquiry_end(s, *mine);
	*mine = NULL;
}

int store_answers_fd(const struct store *s)
{
	return s->answers_fd;
}

void store_keep_keys(struct store *s, uint64_t keep_ms)
{
	atomic_store(&s->keys.keep_ms, keep_ms);
}

bool store_has_keys(const struct store *s)
{
	return s->lookup && (atomic_load(&s->keys.count) > 0 ||
			     s->lookup->checkpointer->ahead->n_keys > 0);
}

struct store_stats store_stats(const struct store *s)
{
	struct store_stats stats = s->stats;

	stats.keys = atomic_load(&s->keys.count);
	stats.oldest_key_ms = atomic_load(&s->keys.oldest_ms);
	stats.checkpoint_fails =
		s->lookup && s->lookup->checkpointer->is_retrying;
	return stats;
}

const char *store_error(const struct store *s)
{
	if (s->error.error)
		return "out of memory";
	return s->error.len ? (const char *)s->error.data : "no error";
}

void store_close(struct store *s)
{
	if (s)
		s->ops->close(s);
}
