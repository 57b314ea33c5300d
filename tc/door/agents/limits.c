#include "tc/door/agents/limits.h"

#include "base/lock_key.h"
#include "tc/core/core_view.h"
#include "tc/door/delivery.h"

/* ---- resources ---- */

static int deny_resource(const struct app_key_record *key, struct bytes name,
			 const char *prefix, struct buf *why)
{
	buf_clear(why);
	buf_printf(why,
		   "the key %.*s of application %.*s does not allow the "
		   "resource %s%.*s: an administrator gives it a key with "
		   "that resource",
		   (int)key->key_id.len, (const char *)key->key_id.data,
		   (int)key->application.len,
		   (const char *)key->application.data, prefix, (int)name.len,
		   (const char *)name.data);
	return E_DENIED;
}

static int check_resource(const struct app_key_record *key, struct bytes name,
			  struct buf *why)
{
	return app_key_allows(key, name) ? OK
					 : deny_resource(key, name, "", why);
}

int agents_limits_offer(const struct app_key_record *key,
			const struct bytes *resources, size_t n,
			struct buf *why)
{
	int rc = OK;

	for (size_t i = 0; i < n && rc == OK; i++)
		rc = check_resource(key, resources[i], why);
	return rc;
}

/* A topic's name with the prefix that rules say it by. */
static int check_topic(const struct app_key_record *key, struct bytes name,
		       struct buf *why)
{
	bool allowed;

	buf_clear(why);
	buf_put_text(why, "topic:");
	buf_put(why, name);
	if (buf_error(why) != OK)
		return E_NOMEM;
	allowed = app_key_allows(key, buf_bytes(why));
	buf_clear(why);
	return allowed ? OK : deny_resource(key, name, "topic:", why);
}

/* The resource that a lock key names must be allowed like the branch's. */
static int check_lock_keys(const struct app_key_record *key,
			   const struct request *rq, struct buf *why)
{
	struct bytes last = rq->resource;

	for (size_t i = 0; i < rq->n_lock_keys; i++) {
		struct bytes resource, table, values;

		if (lock_key_parse(rq->lock_keys[i], &resource, &table,
				   &values) != OK) {
			buf_clear(why);
			buf_put_text(why,
				     "a lock key that names no resource, and "
				     "this application's key is limited to "
				     "some resources");
			return E_DENIED;
		}
		if (bytes_equal(resource, last))
			continue;
		if (!app_key_allows(key, resource))
			return deny_resource(key, resource, "", why);
		last = resource;
	}
	return OK;
}

struct search {
	const struct request *rq;
	const struct app_key_record *key;
	bool theirs;
	struct bytes resource;
};

static bool is_other(void *ctx, struct topic_view v)
{
	struct search *s = ctx;

	if (!bytes_equal(v.topic, s->rq->name) ||
	    !bytes_equal(v.subscriber, s->rq->subscriber))
		return true;
	s->theirs = !app_key_allows(s->key, v.resource);
	return false;
}

/* Who is subscribed under this name already must be its own, too. */
static int check_subscriber(const struct app_key_record *key,
			    const struct core *core, const struct request *rq,
			    struct buf *why)
{
	struct search s = { .rq = rq, .key = key };

	core_topics(core, is_other, &s);
	if (!s.theirs)
		return OK;
	buf_clear(why);
	buf_printf(why,
		   "the subscriber %.*s of topic %.*s is not for the "
		   "resources that this application's key is limited to",
		   (int)rq->subscriber.len, (const char *)rq->subscriber.data,
		   (int)rq->name.len, (const char *)rq->name.data);
	return E_DENIED;
}

static int deny_machine(const struct app_key_record *key, struct buf *why)
{
	buf_clear(why);
	buf_printf(
		why,
		"the key %.*s of application %.*s is limited (%s), so it "
		"brings and drops no state machines: an operator puts "
		"them (treaty machine put), and the application starts "
		"them by name",
		(int)key->key_id.len, (const char *)key->key_id.data,
		(int)key->application.len, (const char *)key->application.data,
		key->n_rules > 0 ? "to resources" : "to its own transactions");
	return E_DENIED;
}

static int check_branch(const struct app_key_record *key,
			const struct core *core, const struct request *rq,
			struct buf *why)
{
	struct bytes resource;

	if (core_resource(core, rq->xid, rq->branch, &resource) != OK)
		return OK; /* the core says what is wrong */
	return check_resource(key, resource, why);
}

static int check_resources(const struct app_key_record *key,
			   const struct core *core, const struct request *rq,
			   struct buf *why)
{
	int rc = OK;

	switch (rq->type) {
	case RQ_BEGIN:
		if (rq->engine.len > 0)
			return check_resource(key, rq->engine, why);
		return rq->check.len ? check_resource(key, rq->check, why) : OK;
	case RQ_REGISTER:
		rc = rq->topic ? check_topic(key, rq->resource, why)
			       : check_resource(key, rq->resource, why);
		return rc == OK ? check_lock_keys(key, rq, why) : rc;
	case RQ_REPORT:
		return check_branch(key, core, rq, why);
	case RQ_WAITERS:
	case RQ_WAITS:
	case RQ_TABLE_LIST:
		return check_resource(key, rq->resource, why);
	case RQ_WORK:
		return rq->report == BRANCH_REGISTERED
			       ? check_resource(key, rq->resource, why)
			       : OK;
	case RQ_LOCK_CHECK:
		if (rq->resource.len)
			rc = check_resource(key, rq->resource, why);
		return rc == OK ? check_lock_keys(key, rq, why) : rc;
	case RQ_SUBSCRIBE:
		rc = check_resource(key, rq->resource, why);
		return rc == OK ? check_subscriber(key, core, rq, why) : rc;
	case RQ_UNSUBSCRIBE:
		return check_subscriber(key, core, rq, why);
	case RQ_SAGA_START:
		return rq->text.len == 0 ? OK : deny_machine(key, why);
	case RQ_MACHINE_PUT:
	case RQ_MACHINE_DROP:
		return deny_machine(key, why);
	default:
		return OK;
	}
}

/* ---- own transactions ---- */

static int deny_owner(const struct app_key_record *key,
		      const struct request *rq, struct bytes owner,
		      struct buf *why)
{
	buf_clear(why);
	buf_put(why, rq->xid);
	if (rq->type == RQ_REPORT)
		buf_printf(why, ", branch %llu",
			   (unsigned long long)rq->branch);
	buf_printf(why,
		   " is of application %.*s: the key %.*s limits %.*s to its "
		   "own transactions and branches",
		   (int)owner.len, (const char *)owner.data,
		   (int)key->key_id.len, (const char *)key->key_id.data,
		   (int)key->application.len,
		   (const char *)key->application.data);
	return E_DENIED;
}

static int check_owner(const struct app_key_record *key,
		       const struct core *core, const struct request *rq,
		       struct buf *why)
{
	uint64_t branch = rq->type == RQ_REPORT ? rq->branch : 0;
	struct bytes owner;

	if (core_owner(core, rq->xid, branch, &owner) != OK ||
	    bytes_equal(owner, key->application))
		return OK;
	return deny_owner(key, rq, owner, why);
}

static int check_own(const struct app_key_record *key, const struct core *core,
		     const struct request *rq, struct buf *why)
{
	switch (rq->type) {
	case RQ_COMMIT:
	case RQ_ROLLBACK:
	case RQ_CANCEL:
	case RQ_RESERVE:
	case RQ_REPORT:
	case RQ_OUTCOME:
	case RQ_SAGA_MOVE:
	case RQ_SAGA_SHOW:
		return check_owner(key, core, rq, why);
	case RQ_REGISTER:
		if (rq->application.len == 0 ||
		    bytes_equal(rq->application, key->application))
			return OK;
		return deny_owner(key, rq, rq->application, why);
	case RQ_MACHINE_PUT:
	case RQ_MACHINE_DROP:
		return deny_machine(key, why);
	default:
		return OK;
	}
}

int agents_limits_request(const struct app_key_record *key,
			  const struct core *core, const struct request *rq,
			  struct buf *why)
{
	struct request of_saga;
	struct arena arena;
	int rc = OK;

	arena_init(&arena, why->mem, 0);
	if (delivery_is_for_saga(rq)) {
		rc = delivery_saga_request(&of_saga, rq, &arena, why);
		rq = &of_saga;
	}
	if (rc == OK && key->n_rules > 0)
		rc = check_resources(key, core, rq, why);
	if (rc == OK && key->own_only)
		rc = check_own(key, core, rq, why);
	arena_fini(&arena);
	return rc;
}
