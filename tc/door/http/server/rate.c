#include "tc/door/http/server/rate.h"

#include "base/hash.h"

/*
 * Places in sets of WAYS, chosen by a keyed hash. A token is TOKEN units, so
 * that a millisecond at `per_s` tokens a second brings just `per_s` units.
 *   I1  hash == 0: the place is free
 *   I2  units <= the whole bucket
 */

#define WAYS  8
#define TOKEN 1000

struct place {
	uint64_t hash;
	uint64_t units;
	uint64_t at_ms; /* when it had so many */
	enum http_rate_who who;
};

struct http_rate {
	const struct mem *mem;
	struct http_rate_config config;
	struct place places[];
};

void http_rate_default(struct http_rate_config *config)
{
	*config = (struct http_rate_config){
		.of = { [RATE_STRANGER] = { .per_s = 100, .burst = 1000 },
			[RATE_KNOWN] = { .per_s = 20000 } },
		.places = 4096,
	};
}

static uint64_t whole(const struct http_rate *r, enum http_rate_who who)
{
	const struct http_rate_limit *l = &r->config.of[who];

	return (l->burst ? l->burst : 2 * l->per_s) * TOKEN;
}

int http_rate_new(struct http_rate **out, const struct mem *mem,
		  const struct http_rate_config *config)
{
	struct http_rate *r;

	REQUIRE(config->places >= WAYS && config->places <= 1u << 20 &&
		(config->places & (config->places - 1)) == 0);
	r = mem_alloc(mem, sizeof *r + config->places * sizeof r->places[0]);
	if (!r)
		return E_NOMEM;
	r->mem = mem;
	r->config = *config;
	*out = r;
	return OK;
}

void http_rate_free(struct http_rate *r)
{
	if (r)
		mem_free(r->mem, r);
}

static uint64_t hash_of(const struct http_rate *r, enum http_rate_who who,
			struct bytes address)
{
	uint64_t hash = hash_bytes(r->config.seed + (uint64_t)who, address);

	return hash ? hash : 1;
}

static struct place *set_of(struct http_rate *r, uint64_t hash)
{
	size_t sets = r->config.places / WAYS;

	return &r->places[((size_t)(hash >> 32) & (sets - 1)) * WAYS];
}

static struct place *find(struct http_rate *r, uint64_t hash)
{
	struct place *set = set_of(r, hash);

	for (size_t i = 0; i < WAYS; i++)
		if (set[i].hash == hash)
			return &set[i];
	return NULL;
}

/* What has trickled in since then. */
static void refill(const struct http_rate *r, struct place *p, uint64_t now_ms)
{
	uint64_t per_ms = r->config.of[p->who].per_s; /* units */
	uint64_t room = whole(r, p->who) - p->units;
	uint64_t ms = now_ms - p->at_ms;

	p->at_ms = now_ms;
	p->units += ms < room / per_ms + 1
			    ? (ms * per_ms < room ? ms * per_ms : room)
			    : room;
}

/* How long until it is full: the one where that is soonest is missed least. */
static uint64_t ms_to_full(const struct http_rate *r, const struct place *p,
			   uint64_t now_ms)
{
	uint64_t ms, gone = now_ms - p->at_ms;

	if (p->hash == 0)
		return 0;
	ms = (whole(r, p->who) - p->units) / r->config.of[p->who].per_s + 1;
	return ms > gone ? ms - gone : 1;
}

static struct place *take_place(struct http_rate *r, uint64_t hash,
				enum http_rate_who who, uint64_t now_ms)
{
	struct place *set = set_of(r, hash), *least = find(r, hash);

	if (least)
		return least;
	least = set;
	for (size_t i = 1; i < WAYS; i++)
		if (ms_to_full(r, &set[i], now_ms) <
		    ms_to_full(r, least, now_ms))
			least = &set[i];
	*least = (struct place){ .hash = hash,
				 .units = whole(r, who),
				 .at_ms = now_ms,
				 .who = who };
	return least;
}

bool http_rate_take(struct http_rate *r, enum http_rate_who who,
		    struct bytes address, uint64_t now_ms, uint64_t *wait_ms)
{
	uint64_t per_ms = r->config.of[who].per_s;
	struct place *p;

	if (per_ms == 0)
		return true;
	p = take_place(r, hash_of(r, who, address), who, now_ms);
	refill(r, p, now_ms);
	if (p->units < TOKEN) {
		*wait_ms = (TOKEN - p->units + per_ms - 1) / per_ms;
		return false;
	}
	p->units -= TOKEN;
	return true;
}

void http_rate_give_back(struct http_rate *r, enum http_rate_who who,
			 struct bytes address)
{
	struct place *p = find(r, hash_of(r, who, address));

	if (p && r->config.of[who].per_s > 0 &&
	    p->units + TOKEN <= whole(r, who))
		p->units += TOKEN;
}
