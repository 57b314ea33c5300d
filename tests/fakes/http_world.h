#ifndef TESTS_FAKES_HTTP_WORLD_H
#define TESTS_FAKES_HTTP_WORLD_H

/*
 * A core and a store that say what a test tells them to, for the http door.
 * Defines their questions, so include it in one file of a test program only.
 */

#include "base/lock_key.h"
#include "tc/core/core_view.h"
#include "tc/core/inspect/core_causes.h"
#include "tc/core/parts/summary.h"
#include "tc/door/door.h"
#include "tc/door/http/archive.h"

#include <stdio.h>

struct world {
	struct gtx_view gtx[8]; /* unfinished, by number */
	size_t n_gtx;
	struct branch_view branches[4]; /* of each of them */
	size_t n_branches;
	struct archive archived[8]; /* newest first */
	size_t n_archived;
	struct history lines[4];
	size_t n_lines;
	struct machine_view machines[4];
	size_t n_machines;
	struct topic_view topics[4];
	size_t n_topics;
	struct lock_view locks[8]; /* by transaction and branch */
	size_t n_locks;
	struct wait_view waits[4];
	size_t n_waits;
	struct peer_view peers[4];
	size_t n_peers;
	struct resource_view resources[4];
	size_t n_resources;
	struct agent_view agents[4];
	size_t n_agents;
	struct audit audits[8]; /* newest first */
	size_t n_audits;
	uint64_t tombstone; /* its number; 0: none */
	enum end_mark mark; /* and how it ended */
	int store_error;
	bool far;       /* the store is on a server, */
	bool silent;    /* which does not answer now */
	bool asked;     /* within an inquiry, */
	bool asks_last; /* which is given up if there is no answer yet, */
	bool again;     /* and there was none */
	uint64_t begun, unfinished; /* more than at first */
	size_t hung;
	bool orphaned; /* there is such a branch */

	struct gtx_filter filter; /* the last one asked for */
	struct lock_filter lock_filter;
	struct request request; /* the last event's */
	uint8_t text[512];      /* behind request.text */
	uint8_t reason[512];
	uint8_t actor[512];
	uint8_t name[512]; /* and .name, … */
	uint8_t version[512];
	uint8_t input[512];
	uint8_t business_key[512];
	uint8_t resource[512];
	uint8_t subscriber[512];
	size_t events;
	int event_error;
	size_t kept; /* effects */
	char audit[2048];
	int keep_error;
	bool slow; /* what is kept is not durable until a test says so */
	struct door_kept changes;
	uint64_t now_ms;
	enum host_state state;
};

static struct world world = { .state = HOST_READY };

static struct bytes keep(uint8_t *to, struct bytes b)
{
	REQUIRE(b.len <= 512);
	if (b.len)
		memcpy(to, b.data, b.len);
	return (struct bytes){ to, b.len };
}

static int world_event(void *ctx, struct event *event)
{
	(void)ctx;
	REQUIRE(event->type == EV_REQUEST);
	world.request = event->request;
	world.request.text = keep(world.text, event->request.text);
	world.request.reason = keep(world.reason, event->request.reason);
	world.request.actor = keep(world.actor, event->request.actor);
	world.request.name = keep(world.name, event->request.name);
	world.request.version = keep(world.version, event->request.version);
	world.request.input = keep(world.input, event->request.input);
	world.request.business_key =
		keep(world.business_key, event->request.business_key);
	world.request.resource = keep(world.resource, event->request.resource);
	world.request.subscriber =
		keep(world.subscriber, event->request.subscriber);
	world.events++;
	return world.event_error;
}

/* What was kept last. */
static int world_keep(void *ctx, const struct effect *effects, size_t n)
{
	(void)ctx;
	world.kept += n;
	world.changes.all++;
	if (!world.slow)
		world.changes.durable = world.changes.all;
	for (size_t i = 0; i < n; i++) {
		const struct audit *a = &effects[i].audit;

		if (effects[i].type != FX_AUDIT)
			continue;
		(void)snprintf(world.audit, sizeof world.audit,
			       "%.*s|%.*s|%.*s|%.*s|%d", (int)a->actor.len,
			       (const char *)a->actor.data, (int)a->action.len,
			       (const char *)a->action.data, (int)a->reason.len,
			       (const char *)a->reason.data, (int)a->detail.len,
			       (const char *)a->detail.data, a->err);
	}
	return world.keep_error;
}

static struct door_kept world_changes(void *ctx)
{
	(void)ctx;
	return world.changes;
}

static uint64_t world_now_ms(void *ctx)
{
	(void)ctx;
	return world.now_ms;
}

static enum host_state world_state(void *ctx)
{
	(void)ctx;
	return world.state;
}

static const struct core *world_core(void *ctx)
{
	(void)ctx;
	return NULL;
}

static struct store *world_store(void *ctx)
{
	(void)ctx;
	return world.far ? (struct store *)(uintptr_t)&world : NULL;
}

static struct door_stats world_door_stats(void *ctx, enum door_number door)
{
	(void)ctx;
	REQUIRE(door == DOOR_CALLER);
	return (struct door_stats){ .messages_out = 12, .accepted = 2 };
}

static void world_agents(void *ctx, agent_each_fn *each, void *each_ctx)
{
	(void)ctx;
	for (size_t i = 0; i < world.n_agents; i++)
		if (!each(each_ctx, &world.agents[i]))
			break;
}

static const char world_figures[] =
	"treaty_locks 7\n"
	"treaty_store_sync_seconds_bucket{le=\"0.00025\"} 50\n"
	"treaty_store_sync_seconds_bucket{le=\"0.01\"} 98\n"
	"treaty_store_sync_seconds_bucket{le=\"+Inf\"} 100\n";

static void world_metrics(void *ctx, struct buf *out)
{
	(void)ctx;
	buf_put_text(out, world_figures);
}

static void world_trend(void *ctx, struct buf *out)
{
	(void)ctx;
	buf_put_text(out, "{\"step_ms\":5000}");
}

static void world_incidents(void *ctx, struct buf *out)
{
	(void)ctx;
	buf_put_text(out, "{\"incidents\":[]}");
}

static struct door_port world_port = {
	.event = world_event,
	.now_ms = world_now_ms,
	.wall_ms = world_now_ms,
	.state = world_state,
	.core = world_core,
	.store = world_store,
	.door_stats = world_door_stats,
	.agents = world_agents,
	.metrics = world_metrics,
	.trend = world_trend,
	.incidents = world_incidents,
	.keep = world_keep,
	.kept = world_changes,
	.coordinator = { (const uint8_t *)"10.0.0.1:8091", 13 },
};

/* Whoever sends this may do everything. */
#define WORLD_TOKEN  "tty_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
#define WORLD_BEARER "Bearer " WORLD_TOKEN

static inline void world_zeros(void *ctx, void *to, size_t n)
{
	(void)ctx;
	memset(to, 0, n);
}

/* From now on requests need WORLD_TOKEN, or something that a test has put into
 * the book. Once for the process. */
static inline void world_auth(void)
{
	static const struct entropy zeros = { world_zeros, NULL };
	char text[API_TOKEN_LEN + 1];
	struct auth_config config;
	struct auth *auth;

	if (world_port.auth)
		return;
	auth_config_default(&config);
	REQUIRE(secret_init() == OK);
	REQUIRE(auth_new(&auth, &mem_heap, &config, &entropy_system) == OK);
	auth->entropy = &zeros;
	auth_local_make(auth, text);
	REQUIRE(strcmp(text, WORLD_TOKEN) == 0);
	auth->entropy = &entropy_system;
	world_port.auth = auth;
}

/* ---- tc/core/core.h ---- */

static bool world_fits(const struct gtx_filter *f, const struct gtx_view *g)
{
	return (!f->kinds || (f->kinds & 1u << g->kind)) &&
	       (!f->hung || gtx_status_hung((int)g->status));
}

size_t core_list(const struct core *c, const struct gtx_filter *filter,
		 uint64_t now_ms, bool (*each)(void *ctx, struct gtx_view),
		 void *ctx)
{
	size_t given = 0;

	(void)c;
	REQUIRE(now_ms == world.now_ms);
	world.filter = *filter;
	for (size_t i = 0; i < world.n_gtx && given < filter->limit; i++) {
		if (world.gtx[i].number <= filter->after ||
		    !world_fits(filter, &world.gtx[i]))
			continue;
		given++;
		if (!each(ctx, world.gtx[i]))
			break;
	}
	return given;
}

int core_show(const struct core *c, uint64_t number, uint64_t now_ms,
	      struct gtx_view *view,
	      void (*branch)(void *ctx, struct branch_view), void *ctx)
{
	(void)c;
	(void)now_ms;
	for (size_t i = 0; i < world.n_gtx; i++) {
		if (world.gtx[i].number != number)
			continue;
		for (size_t b = 0; branch && b < world.n_branches; b++)
			branch(ctx, world.branches[b]);
		*view = world.gtx[i];
		return OK;
	}
	return E_NOTFOUND;
}

int core_outcome(const struct core *c, uint64_t number, enum gtx_status *status)
{
	(void)c;
	if (number != world.tombstone)
		return E_NOTFOUND;
	*status = GTX_COMMITTED;
	return OK;
}

enum end_mark core_end_mark(const struct core *c, uint64_t number)
{
	(void)c;
	return number == world.tombstone ? world.mark : END_CONFIRMED;
}

uint64_t core_tombstone_owner(const struct core *, uint64_t)
{
	return 0;
}

/* All that core_list() gives. */
size_t core_count(const struct core *c, const struct gtx_filter *filter,
		  uint64_t now_ms)
{
	size_t n = 0;

	(void)c;
	REQUIRE(now_ms == world.now_ms);
	for (size_t i = 0; i < world.n_gtx && n < filter->limit; i++)
		n += world_fits(filter, &world.gtx[i]);
	return n;
}

/* Numbers of another life begin with a nine and have many digits; 42 is none. */
bool core_is_id(const struct core *c, uint64_t number)
{
	return core_gave(c, number);
}

bool core_gave(const struct core *c, uint64_t number)
{
	(void)c;
	return number < UINT64_C(9000000000000000000) && number != 42;
}

size_t core_locks(const struct core *c, const struct lock_filter *filter,
		  uint64_t now_ms, bool (*each)(void *ctx, struct lock_view),
		  void *ctx)
{
	size_t given = 0;

	(void)c;
	REQUIRE(now_ms == world.now_ms);
	world.lock_filter = *filter;
	for (size_t i = 0; i < world.n_locks; i++) {
		struct lock_view v = world.locks[i];

		if (v.gtx < filter->after_gtx ||
		    (v.gtx == filter->after_gtx &&
		     v.branch <= filter->after_branch))
			continue;
		given++;
		if (!each(ctx, v))
			break;
	}
	return given;
}

void core_waits(const struct core *c, uint64_t now_ms,
		bool (*each)(void *ctx, struct wait_view), void *ctx)
{
	(void)c;
	REQUIRE(now_ms == world.now_ms);
	for (size_t i = 0; i < world.n_waits; i++)
		if (!each(ctx, world.waits[i]))
			break;
}

void core_database_waits(const struct core *c, uint64_t now_ms,
			 bool (*each)(void *ctx,
				      const struct database_wait_view *),
			 void *ctx)
{
	(void)c;
	(void)each;
	(void)ctx;
	REQUIRE(now_ms == world.now_ms);
}

void core_blocked(const struct core *c, uint64_t now_ms,
		  bool (*each)(void *ctx, const struct blocked_view *),
		  void *ctx)
{
	(void)c;
	(void)each;
	(void)ctx;
	REQUIRE(now_ms == world.now_ms);
}

void core_drains(const struct core *c, uint64_t now_ms,
		 void (*each)(void *ctx, const struct drain_view *), void *ctx)
{
	(void)c;
	(void)each;
	(void)ctx;
	REQUIRE(now_ms == world.now_ms);
}

void core_prepared_holders(const struct core *c, uint64_t now_ms,
			   bool (*each)(void *ctx,
					const struct prepared_holder_view *),
			   void *ctx)
{
	(void)c;
	(void)now_ms;
	(void)each;
	(void)ctx;
}

size_t core_unwatched(const struct core *c, struct unwatched_view *out,
		      size_t max)
{
	(void)c;
	(void)out;
	(void)max;
	return 0;
}

/* Nobody blocks here: the tests of the core have real locks. */
int core_blockers(const struct core *c, uint64_t only, uint64_t now_ms,
		  const struct mem *mem,
		  void (*each)(void *ctx, const struct blocker_view *),
		  void *ctx)
{
	(void)c;
	(void)only;
	(void)now_ms;
	(void)mem;
	(void)each;
	(void)ctx;
	return OK;
}

void core_peers(const struct core *c, bool (*each)(void *ctx, struct peer_view),
		void *ctx)
{
	(void)c;
	for (size_t i = 0; i < world.n_peers; i++) {
		struct peer_view peer = world.peers[i];

		peer.n_resources = 2; /* see core_peer_resources() */
		if (!each(ctx, peer))
			break;
	}
}

void core_gone_peers(const struct core *c, uint64_t wall_ms,
		     bool (*each)(void *ctx, struct peer_view), void *ctx)
{
	(void)c;
	(void)wall_ms;
	(void)each;
	(void)ctx;
}

void core_resources_named(const struct core *c, const struct gtx_filter *filter,
			  struct buf *ids)
{
	(void)c;
	(void)filter;
	(void)ids;
}

void core_resources(const struct core *c, uint64_t now_ms,
		    bool (*each)(void *ctx, struct resource_view), void *ctx)
{
	(void)c;
	REQUIRE(now_ms == world.now_ms);
	for (size_t i = 0; i < world.n_resources; i++)
		if (!each(ctx, world.resources[i]))
			break;
}

/* Each has two, named after it. */
struct bytes core_database(const struct core *c, struct bytes resource)
{
	(void)c;
	(void)resource;
	return BYTES("");
}

int core_peer_resources(const struct core *c, uint64_t peer,
			bool (*each)(void *ctx, struct bytes name), void *ctx)
{
	(void)c;
	for (size_t i = 0; i < world.n_peers; i++) {
		if (world.peers[i].peer != peer)
			continue;
		if (each(ctx, world.peers[i].application))
			(void)each(ctx, BYTES("other"));
		return OK;
	}
	return E_NOTFOUND;
}

bool core_peer_is_read_only(const struct core *c, uint64_t peer,
			    struct bytes resource)
{
	(void)c;
	(void)peer;
	(void)resource;
	return false;
}

void core_machines(const struct core *c,
		   bool (*each)(void *ctx, struct machine_view), void *ctx)
{
	(void)c;
	for (size_t i = 0; i < world.n_machines; i++)
		if (!each(ctx, world.machines[i]))
			break;
}

void core_topics(const struct core *c,
		 bool (*each)(void *ctx, struct topic_view), void *ctx)
{
	(void)c;
	for (size_t i = 0; i < world.n_topics; i++)
		if (!each(ctx, world.topics[i]))
			break;
}

const uint64_t census_ages_s[CENSUS_AGES] = {
	1, 10, 60, 300, 900, 3600, 86400
};

/* As if three were hung, two of them older than ten seconds. */
void core_census(const struct core *c, uint64_t wall_ms,
		 struct core_census *out)
{
	(void)c;
	(void)wall_ms;
	*out = (struct core_census){ .oldest_ms = 61000 + world.now_ms };
	out->gtx[KIND_PLAIN][GTX_COMMIT_FAILED] = 1 + world.hung;
	out->gtx[KIND_MESSAGE][GTX_COMMIT_FAILED] = 2;
	out->gtx[KIND_PLAIN][GTX_BEGIN] = 4;
	out->older[1] = 5;
	out->hung_older[1] = 2;
}

struct hold_view core_hold(const struct core *c)
{
	(void)c;
	return (struct hold_view){ .on = false };
}

size_t core_orphaned(const struct core *c, uint64_t now_ms,
		     void (*each)(void *ctx, struct orphaned_view), void *ctx)
{
	(void)c;
	(void)now_ms;
	if (world.orphaned && each)
		each(ctx,
		     (struct orphaned_view){ .gtx = 81,
					     .branch = 82,
					     .resource = BYTES("xa:bank") });
	return world.orphaned;
}

/* No saga of this world has a business key. */
void core_sagas_by_key(const struct core *c, const struct saga_search *search,
		       void (*each)(void *ctx, uint64_t number, bool finished),
		       void *ctx)
{
	(void)c;
	(void)search;
	(void)each;
	(void)ctx;
}

int core_saga_by_key(const struct core *c, const struct saga_search *search,
		     uint64_t *number, const char **why)
{
	(void)c;
	(void)search;
	*number = 0;
	*why = "no saga has this business key";
	return E_NOTFOUND;
}

struct core_stats core_stats(const struct core *c)
{
	(void)c;
	return (struct core_stats){ .begun = 7 + world.begun,
				    .hung = 1,
				    .gtx_now = 3 + world.unfinished,
				    .dead_letters_now = 2 };
}

/* ---- tc/store/store.h ---- */

/* Has it no answer? */
static int world_silence(void)
{
	if (!world.silent)
		return OK;
	world.again = world.asked && !world.asks_last;
	return world.again ? E_AGAIN : E_TIMEOUT;
}

void store_inquire(struct store *s, struct store_inquiry **mine, bool last)
{
	(void)s;
	*mine = (struct store_inquiry *)(uintptr_t)&world;
	world.asked = true;
	world.asks_last = last;
	world.again = false;
}

bool store_inquired(struct store *s)
{
	(void)s;
	world.asked = false;
	return world.again;
}

bool store_inquiry_waits(struct store *s, const struct store_inquiry *mine)
{
	(void)s;
	return mine && world.silent;
}

void store_inquiry_end(struct store *s, struct store_inquiry **mine)
{
	(void)s;
	*mine = NULL;
}

int store_search(struct store *s, const struct gtx_filter *f,
		 bool (*each)(void *ctx, const struct archive *), void *ctx)
{
	size_t left = f->limit;
	int rc = world_silence();
	struct buf room;

	(void)s;
	if (rc != OK)
		return rc;
	buf_init(&room, &mem_heap);
	for (size_t i = 0; i < world.n_archived && left > 0; i++) {
		const struct archive *a = &world.archived[i];

		if ((f->after && a->gtx >= f->after) ||
		    !summary_matches(f, a, &room))
			continue;
		left--;
		if (!each(ctx, a))
			break;
	}
	buf_fini(&room);
	return world.store_error;
}

int store_reach(struct store *s, struct store_reach *out)
{
	(void)s;
	*out = (struct store_reach){ 0 };
	return world.store_error;
}

int store_archived_one(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct archive *),
		       void *ctx)
{
	int rc = world_silence();

	(void)s;
	if (rc != OK)
		return rc;
	for (size_t i = 0; i < world.n_archived; i++) {
		if (world.archived[i].gtx != number)
			continue;
		each(ctx, &world.archived[i]);
		return OK;
	}
	return E_NOTFOUND;
}

int store_history(struct store *s, uint64_t number,
		  void (*each)(void *ctx, const struct history *), void *ctx)
{
	(void)s;
	for (size_t i = 0; i < world.n_lines; i++)
		if (world.lines[i].gtx == number)
			each(ctx, &world.lines[i]);
	return world.store_error;
}

int store_search_audits(struct store *s, const struct audit_filter *f,
			bool (*each)(void *ctx, const struct audit *),
			void *ctx)
{
	size_t left = f->limit;

	(void)s;
	for (size_t i = 0; i < world.n_audits && left > 0; i++) {
		const struct audit *a = &world.audits[i];

		if ((f->before && a->id >= f->before) ||
		    !match_ends(a->actor, f->actor) ||
		    !match_ends(a->action, f->action) ||
		    !match_ends(a->xid, f->xid))
			continue;
		left--;
		if (!each(ctx, a))
			break;
	}
	return world.store_error;
}

struct store_stats store_stats(const struct store *s)
{
	(void)s;
	return (struct store_stats){ .batches = 5, .syncs = 4 };
}

const char *store_error(const struct store *s)
{
	(void)s;
	return "the disk is on fire";
}

uint64_t store_waits_ms(const struct store *s)
{
	(void)s;
	return 0;
}

#endif
