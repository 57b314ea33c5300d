#include "tc/store/copy.h"

#include "base/arena.h"
#include "tc/store/lookup.h"
#include "tc/store/store_impl.h"

#define AT_ONCE 500 /* completed transactions, or rows, per batch */
#define CHUNK   262144

struct numbers {
	uint64_t *items;
	size_t n, max;
};

struct copy {
	struct store *from, *to;
	const struct mem *mem;
	const char *location; /* of `to` in a move; NULL: seal nothing */
	uint64_t from_epoch, to_epoch;
	bool full;          /* `to` is not empty */
	struct arena arena; /* of `waiting` */
	struct effect *waiting;
	size_t n, max;
	struct arena last; /* of `meta`, which is written last */
	struct effect *meta;
	size_t n_meta, max_meta;
	struct numbers unfinished, finished;
	struct store_copied copied;
	bool (*tick)(void *ctx, const struct store_copied *);
	void *ctx;
	int rc; /* of a callback that cannot return an error */
};

/* ---- lists that grow ---- */

static void *grow(const struct mem *mem, void *items, size_t n, size_t *max,
		  size_t size)
{
	void *more;

	if (n < *max)
		return items;
	more = mem_array(mem, *max * 2 + 64, size);
	if (!more)
		return NULL;
	if (n > 0)
		memcpy(more, items, n * size);
	mem_free(mem, items);
	*max = *max * 2 + 64;
	return more;
}

static int add_number(struct copy *c, struct numbers *list, uint64_t number)
{
	uint64_t *items =
		grow(c->mem, list->items, list->n, &list->max, sizeof *items);

	if (!items)
		return E_NOMEM;
	list->items = items;
	items[list->n++] = number;
	return OK;
}

/* ---- batches ---- */

static int set_state(struct store *s, enum store_state state)
{
	struct store_identity identity = s->identity;

	identity.state = state;
	return s->identity.state == state ? OK : store_relabel(s, &identity);
}

static int write_out(struct copy *c)
{
	int rc = set_state(c->to, STORE_INCOMPLETE);

	for (size_t at = 0, n; at < c->n && rc == OK; at += n) {
		n = c->n - at < AT_ONCE ? c->n - at : AT_ONCE;
		rc = store_apply(c->to, &c->waiting[at], n, c->to_epoch, false);
		if (rc == OK && c->tick && !c->tick(c->ctx, &c->copied))
			rc = E_CLOSED;
	}
	c->n = 0;
	arena_reset(&c->arena);
	return rc;
}

static struct effect *add(struct copy *c, enum effect_type type)
{
	struct effect *items =
		grow(c->mem, c->waiting, c->n, &c->max, sizeof *items);

	if (!items)
		return NULL;
	c->waiting = items;
	items[c->n] = (struct effect){ .type = type };
	return &items[c->n++];
}

/* Copies it into the arena. True: out of memory. */
static bool keep(struct arena *a, struct bytes *b)
{
	*b = arena_bytes(a, *b);
	return !b->data;
}

/* ---- rows ---- */

/* An incomplete target may lack only its activation, and is loaded for that. */
static int refuse_row(void *ctx, const struct row *row)
{
	struct copy *c = ctx;

	(void)row;
	if (c->location && c->to->identity.state == STORE_INCOMPLETE)
		return OK;
	c->full = true;
	return E_STATE;
}

static bool may_copy(const struct copy *c)
{
	return !c->full &&
	       (!c->location || c->from->identity.state == STORE_ACTIVE);
}

static int keep_for_last(struct copy *c, const struct row *row)
{
	struct effect *items =
		grow(c->mem, c->meta, c->n_meta, &c->max_meta, sizeof *items);

	if (!items)
		return E_NOMEM;
	c->meta = items;
	items += c->n_meta++;
	*items = (struct effect){ .type = FX_PUT, .row = *row };
	return keep(&c->last, &items->row.name) ||
			       keep(&c->last, &items->row.body)
		       ? E_NOMEM
		       : OK;
}

static int copy_row(void *ctx, const struct row *row)
{
	struct copy *c = ctx;
	struct effect *fx;

	c->copied.rows++;
	if (!may_copy(c))
		return OK;
	if (row->table == ROW_META)
		return keep_for_last(c, row);
	if (row->table == ROW_GTX &&
	    add_number(c, &c->unfinished, row->id) != OK)
		return E_NOMEM;
	fx = add(c, FX_PUT);
	if (!fx)
		return E_NOMEM;
	fx->row = *row;
	if (keep(&c->arena, &fx->row.name) || keep(&c->arena, &fx->row.body))
		return E_NOMEM;
	return c->n < AT_ONCE ? OK : write_out(c);
}

/* ---- archive and history ---- */

static void copy_line(void *ctx, const struct history *h)
{
	struct copy *c = ctx;
	struct effect *fx = add(c, FX_HISTORY);

	if (fx)
		fx->history = *h;
	if (!fx || keep(&c->arena, &fx->history.text))
		c->rc = E_NOMEM;
	c->copied.history++;
}

static void copy_finished(void *ctx, const struct archive *a)
{
	struct copy *c = ctx;
	struct effect *fx = add(c, FX_ARCHIVE);
	struct archive *to = fx ? &fx->archive : NULL;

	if (to)
		*to = *a;
	if (!to || keep(&c->arena, &to->name) ||
	    keep(&c->arena, &to->application) ||
	    keep(&c->arena, &to->summary) || keep(&c->arena, &to->detail) ||
	    keep(&c->arena, &to->unconfirmed))
		c->rc = E_NOMEM;
	c->copied.archived++;
}

/* Calls the ops directly, to copy codes instead of their wording. */
static int copy_story(struct copy *c, uint64_t number, bool finished)
{
	const struct store_ops *from = c->from->ops;
	int rc = from->history(c->from, number, copy_line, c);

	if (rc == OK && finished)
		rc = from->archived_one(c->from, number, copy_finished, c);
	if (rc == OK)
		rc = c->rc;
	return rc == OK && c->n >= AT_ONCE ? write_out(c) : rc;
}

static int copy_each_story(struct copy *c, const struct numbers *list,
			   bool finished)
{
	int rc = OK;

	for (size_t i = 0; i < list->n && rc == OK; i++) {
		size_t left = list->n - i;

		if (i % STORE_PREFETCH_MAX == 0 && c->from->ops->prefetch)
			rc = c->from->ops->prefetch(
				c->from, &list->items[i],
				left < STORE_PREFETCH_MAX ? left
							  : STORE_PREFETCH_MAX);
		if (rc == OK)
			rc = copy_story(c, list->items[i], finished);
	}
	return rc;
}

static bool note_finished(void *ctx, const struct archive *a)
{
	struct copy *c = ctx;

	c->rc = add_number(c, &c->finished, a->gtx);
	return c->rc == OK;
}

static int copy_stories(struct copy *c)
{
	uint64_t before = 0;
	size_t had;
	int rc = OK;

	do {
		had = c->finished.n;
		rc = store_archived(c->from, before, AT_ONCE, note_finished, c);
		if (rc == OK)
			rc = c->rc;
		if (c->finished.n > had)
			before = c->finished.items[c->finished.n - 1];
	} while (rc == OK && c->finished.n > had);
	for (size_t i = 0, j = c->finished.n; i + 1 < j;
	     i++) { /* oldest first */
		uint64_t number = c->finished.items[i];

		c->finished.items[i] = c->finished.items[--j];
		c->finished.items[j] = number;
	}
	if (rc == OK)
		rc = copy_each_story(c, &c->finished, true);
	if (rc == OK)
		rc = copy_each_story(c, &c->unfinished, false);
	return rc == OK ? write_out(c) : rc;
}

/* ---- the audit log: the oldest has to come first ---- */

static bool copy_audit(void *ctx, const struct audit *a)
{
	struct copy *c = ctx;
	struct effect *fx = add(c, FX_AUDIT);
	struct audit *to = fx ? &fx->audit : NULL;

	if (to)
		*to = *a;
	if (!to || keep(&c->arena, &to->actor) ||
	    keep(&c->arena, &to->action) || keep(&c->arena, &to->xid) ||
	    keep(&c->arena, &to->reason) || keep(&c->arena, &to->detail))
		c->rc = E_NOMEM;
	c->copied.audits++;
	return c->rc == OK;
}

static int copy_audits(struct copy *c)
{
	size_t had;
	int rc;

	do {
		uint64_t before = c->n > 0 ? c->waiting[c->n - 1].audit.id : 0;

		had = c->n;
		rc = store_audits(c->from, before, AT_ONCE, copy_audit, c);
		if (rc == OK)
			rc = c->rc;
	} while (rc == OK && c->n > had);
	for (size_t i = 0, j = c->n; rc == OK && i + 1 < j; i++) {
		struct effect fx = c->waiting[i];

		c->waiting[i] = c->waiting[--j];
		c->waiting[j] = fx;
	}
	return rc == OK ? write_out(c) : rc;
}

/* ---- callers' keys ---- */

static_assert(AT_ONCE % 2 == 0, "a key and its delete go in one batch");

static int verify_key(void *store, const struct row *key, bool sound)
{
	if (sound)
		return OK;
	return store_refuse(store, E_CORRUPT,
			    "the key of transaction %llu is damaged (its "
			    "checksum is wrong); restore a backup",
			    (unsigned long long)key->id);
}

int store_verify_keys(struct store *s)
{
	uint64_t after = 0, before;
	int rc;

	do {
		before = after;
		rc = s->ops->key_page(s, &after, verify_key, s);
	} while (rc == OK && after > before);
	return rc;
}

static int copy_key(void *ctx, const struct row *key, bool sound)
{
	struct copy *c = ctx;
	struct effect *fx;

	if (!sound)
		return verify_key(c->from, key, sound);
	fx = add(c, FX_PUT);
	if (!fx)
		return E_NOMEM;
	fx->row = row_of_key(key->id, key->gtx, key->body);
	if (keep(&c->arena, &fx->row.body))
		return E_NOMEM;
	fx = add(c, FX_DELETE);
	if (!fx)
		return E_NOMEM;
	fx->row = (struct row){ .table = ROW_TOMBSTONE, .id = key->id };
	c->copied.keys++;
	return OK;
}

/* Nothing was applied to the source, so its pending batches are still `ahead`. */
static int copy_keys(struct copy *c)
{
	uint64_t after = 0, before;
	int rc;

	if (!store_has_keys(c->from))
		return OK;
	do {
		before = after;
		rc = c->from->ops->key_page(c->from, &after, copy_key, c);
		if (rc == OK)
			rc = write_out(c);
	} while (rc == OK && after > before);
	LIST_EACH(node, &c->from->lookup->checkpointer->ahead->entries) {
		const struct entry *e =
			CONTAINER_OF(node, struct entry, by_age);
		struct effect fx;
		uint64_t line;

		if (rc != OK || e->kind != ENTRY_KEY)
			continue;
		fx = entry_effect(e->at, &line);
		rc = copy_key(c, &fx.row, true);
	}
	return rc == OK ? write_out(c) : rc;
}

/* ---- all of it ---- */

static bool is_copy_of(const struct store *copy, const struct store *sealed)
{
	return sealed->identity.state == STORE_SEALED &&
	       copy->identity.id == sealed->identity.id &&
	       copy->identity.generation == sealed->identity.moved_generation;
}

static int seal_source(struct copy *c)
{
	struct store_identity sealed = c->from->identity;

	sealed.state = STORE_SEALED;
	sealed.moved_generation = c->to->identity.generation;
	store_location(sealed.moved_to, bytes_of(c->location));
	return store_relabel(c->from, &sealed);
}

/* The empty batch proves that no coordinator has taken the source over meanwhile. */
static int finish(struct copy *c)
{
	struct store_identity next = store_identity_successor(
		c->from->identity.id ? &c->from->identity : &c->to->identity);
	int rc = store_apply(c->from, NULL, 0, c->from_epoch, true);

	next.state = STORE_INCOMPLETE;
	if (rc == OK)
		rc = store_apply(c->to, c->meta, c->n_meta, c->to_epoch, true);
	if (rc == OK)
		rc = store_relabel(c->to, &next);
	c->copied.complete = rc == OK;
	if (rc == OK && c->location)
		rc = seal_source(c);
	return rc == OK ? set_state(c->to, STORE_ACTIVE) : rc;
}

static int copy_rest(struct copy *c)
{
	int rc = write_out(c);

	if (rc == OK)
		rc = copy_stories(c);
	if (rc == OK)
		rc = copy_audits(c);
	if (rc == OK)
		rc = copy_keys(c);
	return rc == OK ? finish(c) : rc;
}

/* Only a move that was interrupted after the seal can go on. */
static int resume(struct copy *c)
{
	if (!c->location || c->to->identity.state != STORE_INCOMPLETE ||
	    !is_copy_of(c->to, c->from))
		return E_STATE;
	c->full = false;
	c->copied.complete = true;
	return set_state(c->to, STORE_ACTIVE);
}

static const char *error_of(const struct store *a, const struct store *b)
{
	return strcmp(store_error(a), "no error") != 0 ? store_error(a)
						       : store_error(b);
}

static void report_error(struct copy *c, int rc, struct buf *error)
{
	if (rc == E_NOMEM)
		buf_put_text(error, "out of memory");
	else if (rc == E_CLOSED)
		buf_put_text(error, "stopped");
	else if (rc == E_STATE && c->full)
		buf_printf(
			error, "the new store is not empty%s",
			c->to->identity.state == STORE_ACTIVE
				? ""
				: ": it is a sealed store or an unfinished copy; remove it first");
	else if (rc != E_STATE || c->copied.complete || may_copy(c) ||
		 store_identity_check(&c->from->identity, "the source",
				      error) == OK)
		buf_put_text(error, error_of(c->to, c->from));
}

int store_move(struct store *from, struct store *to, const char *location,
	       const struct mem *mem,
	       bool (*tick)(void *ctx, const struct store_copied *), void *ctx,
	       struct store_copied *copied, struct buf *error)
{
	struct copy c = { .from = from,
			  .to = to,
			  .location = location,
			  .mem = mem,
			  .tick = tick,
			  .ctx = ctx };
	int rc;

	arena_init(&c.arena, mem, CHUNK);
	arena_init(&c.last, mem, 0);
	rc = store_load(to, refuse_row, &c, &c.to_epoch);
	c.full = c.full || to->identity.state != STORE_ACTIVE;
	if (rc == OK)
		rc = store_load(from, copy_row, &c, &c.from_epoch);
	if (rc == OK)
		rc = may_copy(&c) ? copy_rest(&c) : resume(&c);
	if (rc != OK)
		report_error(&c, rc, error);
	*copied = c.copied;
	arena_fini(&c.arena);
	arena_fini(&c.last);
	mem_free(mem, c.waiting);
	mem_free(mem, c.meta);
	mem_free(mem, c.unfinished.items);
	mem_free(mem, c.finished.items);
	return rc;
}

int store_copy(struct store *from, struct store *to, const struct mem *mem,
	       bool (*tick)(void *ctx, const struct store_copied *), void *ctx,
	       struct store_copied *copied, struct buf *error)
{
	return store_move(from, to, NULL, mem, tick, ctx, copied, error);
}

/* ---- the way back ---- */

static int sum_row(void *ctx, const struct row *row)
{
	const struct row kept = { .table = row->table,
				  .id = row->id,
				  .body = row->body };

	*(uint64_t *)ctx += row_checksum(&kept);
	return OK;
}

/* A coordinator of any version reserves numbers before it issues an xid, so a copy with the
 * same rows as its source was never used. */
static const char *why_not_unseal(const struct store *sealed,
				  const struct store *copy, bool same_rows)
{
	if (sealed->identity.state != STORE_SEALED)
		return "the first store is not sealed";
	if (copy && !is_copy_of(copy, sealed))
		return "the second store is not the copy that sealed the first";
	if (copy && copy->identity.state == STORE_SEALED)
		return "the copy has itself been moved; move the current store with `treaty store copy` instead";
	if (copy && !same_rows)
		return "a coordinator has run on the copy, so the sealed store is out of date; move the copy with `treaty store copy` instead";
	return NULL;
}

int store_unseal(struct store *sealed, struct store *copy, struct buf *error)
{
	uint64_t epoch, sums[2] = { 0, 0 };
	struct store_identity next;
	const char *wrong;
	int rc = store_load(sealed, sum_row, &sums[0], &epoch);

	if (rc == OK && copy)
		rc = store_load(copy, sum_row, &sums[1], &epoch);
	wrong = why_not_unseal(sealed, copy, sums[0] == sums[1]);
	if (rc == OK && wrong) {
		buf_put_text(error, wrong);
		return E_STATE;
	}
	/* A later generation, for the nodes that have already seen the copy. */
	next = store_identity_successor(&sealed->identity);
	if (rc == OK && copy)
		rc = set_state(copy, STORE_INCOMPLETE);
	if (rc == OK)
		rc = store_relabel(sealed, &next);
	if (rc != OK)
		buf_put_text(error, error_of(copy ? copy : sealed, sealed));
	return rc;
}
