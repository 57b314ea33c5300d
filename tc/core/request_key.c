#include "tc/core/request_key.h"

#include "tc/core/answer.h"
#include "tc/core/recall.h"
#include "tc/core/request.h"

static const uint8_t marks[] = {
	[KIND_PLAIN] = 0xfe,
	[KIND_MESSAGE] = 0xff,
	[KIND_SAGA] = 0xfd,
};

/* The name that it stands under. */
static int marked(struct core *c, enum gtx_kind kind, struct bytes name,
		  struct bytes *out)
{
	struct buf text;

	buf_init(&text, &c->fx.arena.as_mem);
	buf_put_char(&text, (char)marks[kind]);
	buf_put(&text, name);
	*out = buf_bytes(&text);
	return buf_error(&text);
}

bool request_key_is(struct bytes name)
{
	return name.len > 0 && name.data[0] >= marks[KIND_SAGA];
}

static struct bytes asker(const struct core *c, const struct request *rq)
{
	const struct peer *p = peers_find(&c->peers, rq->peer);

	return p ? p->application : rq->application;
}

int request_key_known(struct core *c, const struct request *rq,
		      const struct saga_key **out)
{
	bool saga = rq->type == RQ_SAGA_START;
	enum gtx_kind kind = saga ? KIND_SAGA : rq->kind;
	struct bytes key = saga ? rq->request_key : rq->business_key;
	struct bytes name = kind == KIND_MESSAGE ? rq->name : asker(c, rq);
	int rc;

	*out = NULL;
	if (key.len == 0)
		return OK;
	rc = marked(c, kind, name, &name);
	return rc == OK ? recall_key(c, rq, RECALL_REQUEST_KEY, name, key, out)
			: rc;
}

bool request_key_fits(const struct request *rq, const struct saga_key *key)
{
	return rq->content == 0 || key->content == 0 ||
	       rq->content == key->content;
}

int request_key_refuse(struct core *c, const struct request *rq,
		       const struct saga_key *key)
{
	struct answer a = answer_to(rq, E_CONFLICT);

	if (request_is_excluded(c, rq, key->number))
		return request_deny_key(c, rq);
	a.gtx = key->number;
	a.what = "this key was already used for a different request; nothing "
		 "was done";
	return answer_give(c, &a, 0);
}

int request_key_answer(struct core *c, const struct request *rq,
		       const struct saga_key *key)
{
	struct gtx *g = gtx_find(c, key->number);
	struct answer a;

	if (!request_key_fits(rq, key) ||
	    request_is_excluded(c, rq, key->number))
		return request_key_refuse(c, rq, key);
	if (!g)
		return answer_from_tomb(c, rq, recall_tomb(c, key->number));
	a = answer_about(rq, OK, g);
	a.existed = true;
	return answer_give(c, &a, answer_rests_on(c, g));
}

int request_key_new(struct core *c, struct gtx *g, struct bytes key,
		    uint64_t content)
{
	struct bytes name = g->kind == KIND_MESSAGE ? g->name : g->application;

	if (key.len == 0)
		return OK;
	if (marked(c, g->kind, name, &name) != OK)
		return E_NOMEM;
	if (saga_keys_find(&c->keys, name, key))
		return E_CORRUPT;
	g->key = saga_key_new(&c->keys, g->party.number, name, key);
	if (!g->key)
		return E_NOMEM;
	g->key->content = content;
	return OK;
}

void request_key_add(struct core *c, struct gtx *g)
{
	if (g->key)
		saga_keys_add(&c->keys, g->key);
}

void request_key_discard(struct core *c, struct gtx *g)
{
	mem_free(c->mem, g->key);
	g->key = NULL;
}

struct saga_key *request_key_left(const struct gtx *g, enum gtx_status status)
{
	/* A cancelled message keeps its key, or a late repeat of the request that
	 * sent it would send it again. */
	bool cancelled = gtx_deciding_commit(g->status);

	return g->kind == KIND_SAGA || status == GTX_COMMITTED || cancelled
		       ? g->key
		       : NULL;
}

void request_key_ending(struct core *c, struct gtx *g, struct tomb *tomb)
{
	if (!tomb->keys.request)
		saga_keys_drop(&c->keys, g->key);
	g->key = NULL;
}
