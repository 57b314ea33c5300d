#include "tc/core/listed/table_lists.h"

#include "base/lock_key.h"
#include "base/tagged.h"
#include "base/wire/listed_tables.h"
#include "tc/core/answer.h"
#include "tc/core/request.h"
#include "tc/core/rows.h"

#define ROW_VERSION 1
#define LISTS_MAX   4096

enum list_tag { TAG_VERSION = 1, TAG_RESOURCE, TAG_DATABASE, TAG_NAMES };

struct table_list {
	struct list node; /* on core.table_lists */
	uint64_t version;
	uint64_t seq; /* of its row; 0: loaded */
	struct bytes resource;
	struct listed_tables tables;
	bool is_clear;  /* no unlisted table is locked, which then stays so */
	uint8_t body[]; /* its row's, from which the texts borrow */
};

static struct table_list *list_at(struct list *node)
{
	return CONTAINER_OF(node, struct table_list, node);
}

static struct table_list *find_list(const struct core *c, struct bytes resource)
{
	LIST_EACH(node, &c->table_lists)
		if (bytes_equal(list_at(node)->resource, resource))
			return list_at(node);
	return NULL;
}

static void drop_list(struct core *c, struct table_list *l)
{
	list_remove(&l->node);
	c->n_table_lists--;
	mem_free(c->mem, l);
}

void table_lists_free(struct core *c)
{
	LIST_EACH(node, &c->table_lists)
		drop_list(c, list_at(node));
}

/* ---- rows ---- */

static uint64_t list_row_id(struct bytes resource)
{
	return TABLE_LIST_ROWS | hash_bytes(0, resource) >> 6;
}

static int decode_list(const struct core *c, struct bytes body,
		       struct table_list **out)
{
	struct table_list *l = mem_alloc(c->mem, sizeof *l + body.len);
	struct tagged t;
	struct reader r;
	int rc;

	if (!l)
		return E_NOMEM;
	if (body.len > 0)
		memcpy(l->body, body.data, body.len);
	rc = tagged_open(&r, (struct bytes){ l->body, body.len }, ROW_VERSION);
	while (rc == OK && tagged_next(&r, &t)) {
		if (t.tag == TAG_RESOURCE)
			l->resource = t.bytes;
		else if (t.tag == TAG_DATABASE)
			l->tables.database = t.bytes;
		else if (t.tag == TAG_NAMES)
			l->tables.names = t.bytes;
		else if (t.tag == TAG_VERSION &&
			 !tagged_number(&t, UINT64_MAX, &l->version))
			rc = E_CORRUPT;
	}
	if (rc == OK &&
	    (r.failed || l->resource.len == 0 || l->tables.names.len == 0))
		rc = E_CORRUPT;
	if (rc == OK)
		*out = l;
	else
		mem_free(c->mem, l);
	return rc;
}

static void keep_list(struct core *c, struct table_list *l)
{
	list_append(&c->table_lists, &l->node);
	c->n_table_lists++;
}

int table_list_load(struct core *c, const struct row *row)
{
	struct table_list *l;
	const int rc = decode_list(c, row->body, &l);

	if (rc == OK)
		keep_list(c, l);
	return rc;
}

static int stage_list(struct core *c, const struct request *rq,
		      struct table_list **out)
{
	struct buf body;
	struct row *row;

	buf_init(&body, &c->fx.arena.as_mem);
	tagged_begin(&body, ROW_VERSION);
	tagged_put_number(&body, TAG_VERSION, rq->count);
	tagged_put_bytes(&body, TAG_RESOURCE, rq->resource);
	tagged_put_bytes(&body, TAG_DATABASE, rq->name);
	tagged_put_bytes(&body, TAG_NAMES, rq->input);
	row = row_put(c, ROW_META, list_row_id(rq->resource),
		      fx_take(&c->fx, &body), true);
	if (!fx_ok(&c->fx) || decode_list(c, row->body, out) != OK)
		return E_NOMEM;
	(*out)->seq = row_seq(c);
	return OK;
}

/* ---- keys ---- */

static bool set_has_unlisted(const struct table_list *l,
			     const struct lock_set *set)
{
	struct bytes resource, table, values;

	for (size_t i = 0; set && i < set->n; i++)
		if (lock_key_parse(set->keys[i], &resource, &table, &values) ==
			    OK &&
		    bytes_equal(resource, l->resource) &&
		    listed_tables_forbid(&l->tables, set->keys[i],
					 lock_set_shares(set, i), &table))
			return true;
	return false;
}

/* A registration that already waits is not checked again. */
static bool is_unlisted_table_locked(struct core *c, const struct table_list *l)
{
	size_t at = roll_above(&c->roll, 0);
	struct gtx *g;

	while ((g = roll_up(&c->roll, &at)))
		LIST_EACH(node, &g->branches)
			if (set_has_unlisted(l, branch_at(node)->locks))
				return true;
	LIST_EACH(node, &c->detector.waiters) {
		const struct waiter *w =
			CONTAINER_OF(node, struct waiter, of_core);

		if (w->rq->type == RQ_REGISTER && set_has_unlisted(l, w->set))
			return true;
	}
	return false;
}

const char *table_lists_refusal(struct core *c, const struct request *rq)
{
	const struct table_list *l = NULL;
	struct bytes known = { 0 }, resource, table, values;

	for (size_t i = 0; c->n_table_lists > 0 && i < rq->n_lock_keys; i++) {
		const bool is_shared = i + rq->n_shared_keys >= rq->n_lock_keys;
		const char *text;

		if (lock_key_parse(rq->lock_keys[i], &resource, &table,
				   &values) != OK)
			continue;
		if (!bytes_equal(resource, known))
			l = find_list(c, resource);
		known = resource;
		if (!l || !listed_tables_forbid(&l->tables, rq->lock_keys[i],
						is_shared, &table))
			continue;
		text = arena_text(
			&c->fx.arena,
			fx_printf(
				&c->fx,
				"refused: the table %.*s is not listed for global transactions in the database %.*s; run \"treaty at install --tables\" with the whole list and this table, or use it outside the transaction",
				(int)table.len, (const char *)table.data,
				(int)l->tables.database.len,
				(const char *)l->tables.database.data));
		return text ? text : "refused: a table is not listed";
	}
	return NULL;
}

/* ---- reports ---- */

int handle_table_list(struct core *c, const struct request *rq)
{
	struct table_list *old = find_list(c, rq->resource), *l = old;
	const bool is_newer = !old || rq->count > old->version;
	const bool has_names = !bytes_equal(rq->input, BYTES(LISTED_ALL));
	struct answer a = answer_to(rq, OK);
	struct ask *ask;
	int rc = OK;

	if (rq->resource.len == 0 || rq->name.len == 0 || rq->input.len == 0 ||
	    rq->resource.len + rq->name.len + rq->input.len >
		    2 * (size_t)LISTED_BYTES_MAX)
		return request_deny(c, rq, E_INVALID,
				    "the list of tables is malformed");
	if (!old && has_names && c->n_table_lists == LISTS_MAX)
		return request_deny(c, rq, E_LIMIT,
				    "too many databases have a list of tables");
	if (is_newer)
		l = NULL;
	if (is_newer && has_names)
		rc = stage_list(c, rq, &l);
	else if (is_newer && old)
		row_delete(c, ROW_META, list_row_id(rq->resource));
	if (rc != OK || !fx_ok(&c->fx))
		return E_NOMEM;
	a.count = l ? l->version : rq->count;
	a.existed = !l || l->is_clear || !is_unlisted_table_locked(c, l);
	/* The decisions that have released such locks must be durable, too. */
	rc = answer_stage(c, &a,
			  l && l->seq > c->commit_seq ? l->seq : c->commit_seq,
			  0, &ask);
	if (rc != OK) {
		if (l != old)
			mem_free(c->mem, l);
		return rc;
	}
	if (old && l != old)
		drop_list(c, old);
	if (l && l != old)
		keep_list(c, l);
	if (l)
		l->is_clear = a.existed;
	answer_commit(c, ask);
	return OK;
}
