#include "rm-agent/deferred.h"

#include "rm-agent/call.h"

#include <sodium.h>
#include <sys/random.h>

#define KEY_LEN 16

struct deferred {
	struct bytes name, label, traceparent; /* in .texts */
	uint64_t timeout_ms;
	bool ordered;
	bool sent; /* the coordinator may know it */
	char key[2 * KEY_LEN + 1];
	uint8_t texts[];
};

static struct bytes copy(uint8_t *to, struct bytes text)
{
	if (text.len > 0)
		memcpy(to, text.data, text.len);
	return (struct bytes){ to, text.len };
}

struct deferred *deferred_new(struct treaty *t, const struct msg *begin)
{
	const struct agent *a = t->agent;
	uint8_t key[KEY_LEN];
	struct deferred *d;
	bool may;

	/* Hooks are told the xid. */
	handle_lock(t);
	may = !a->seata && a->n_hooks == 0;
	handle_unlock(t);
	if (!may || getrandom(key, sizeof key, 0) != sizeof key)
		return NULL;
	d = mem_alloc(&mem_heap, sizeof *d + begin->name.len +
					 begin->label.len +
					 begin->traceparent.len);
	if (!d)
		return NULL;
	d->name = copy(d->texts, begin->name);
	d->label = copy(d->texts + d->name.len, begin->label);
	d->traceparent =
		copy(d->texts + d->name.len + d->label.len, begin->traceparent);
	d->timeout_ms = begin->timeout_ms;
	d->ordered = begin->ordered;
	(void)sodium_bin2hex(d->key, sizeof d->key, key, sizeof key);
	return d;
}

void deferred_put(struct deferred *d, struct msg *m)
{
	m->xid = (struct bytes){ 0 };
	m->business_key = bytes_of(d->key);
	m->name = d->name;
	m->label = d->label;
	m->traceparent = d->traceparent;
	m->timeout_ms = d->timeout_ms;
	m->ordered = d->ordered;
	d->sent = true;
}

void deferred_roll_back(const struct deferred *d, struct treaty *t,
			struct bytes reason)
{
	const struct msg m = { .type = MSG_ROLLBACK,
			       .business_key = bytes_of(d->key),
			       .text = reason };

	if (d->sent)
		call_forget(t, &m);
}
