#ifndef TC_STORE_REMOTE_STORE_GROUP_H
#define TC_STORE_REMOTE_STORE_GROUP_H

/*
 * Who leads a group of coordinators that share a store: what a standby watches,
 * and how it takes over. In tests: tests/fakes/group_memory.h.
 *
 * A takeover, by the standby:
 *
 *   store_group_look(g, &view);           every half second, until view.turn
 *                                         stood still for the lease
 *   store_group_take(g, view.epoch, view.turn, node, &epoch);
 *   store_load(), of a store that was made with that epoch
 *
 * Rules
 * -----
 *  - Each call blocks, for up to the time-out of the place: they are for a
 *    thread of the caller's own, never for the loop's. One thread at a time;
 *    who wants two opens two.
 *  - It has a connection of its own, and connects anew by itself when that is
 *    lost. Opening connects to nothing.
 *  - Safety rests on epoch and turn alone. Each turn that is written names the
 *    epoch and the turn before it, so once an epoch is taken nothing of an older
 *    one is written any more. The lease only says when to try.
 *  - The leader's sign of life is any turn. Without work it writes an empty one:
 *    store_begin() or store_apply() with no effects, through the loop like any
 *    other batch.
 *  - Names and addresses that are given back are borrowed until the next call.
 *
 * Each call says:
 *
 * E_IO       the database cannot be reached or refuses; nothing is known about
 *            who leads. store_group_error() says why, and what to do
 * E_TIMEOUT  no answer in time; the same
 * E_CORRUPT  the store has lost turns that this node saw (seen.h): it must not be
 *            taken over. store_group_error() says how many, and what to do
 * E_VERSION  a newer version made its tables
 * E_NOMEM
 */

#include "base/buf.h"
#include "tc/store/remote/seen.h"

/* A store that several machines reach. Everything is copied but .seen. */
struct store_place {
	const char *url;      /* postgresql://USER@HOST,HOST/DATABASE */
	const char *password; /* NULL or "": none */
	uint64_t timeout_ms;  /* of connecting, and of each answer */
	struct seen *seen;    /* what this node knows; NULL: nothing */
	/* An operator accepted that the turns up to this one are lost; 0: none. */
	uint64_t accepted;
};

enum store_kind { STORE_SQLITE, STORE_REMOTE /* on a server */ };

/* What the setting `store` asks for. E_INVALID, or E_UNSUPPORTED: this treatyd was
 * built without it; *error. */
MUST_CHECK int store_kind(const char *url, enum store_kind *kind,
			  struct buf *error);

struct store_group;

/* OK; E_INVALID: no such kind of URL; E_UNSUPPORTED: this treatyd was built
 * without it; E_NOMEM. *error. */
MUST_CHECK int store_group_open(struct store_group **out, const struct mem *mem,
				const struct store_place *place,
				struct buf *error);
/* NULL is fine. */
void store_group_close(struct store_group *g);
/* What went wrong last. Never NULL, and never with a password in it. */
const char *store_group_error(const struct store_group *g);

struct group_view {
	uint64_t epoch; /* 0: nobody has ever led */
	uint64_t batch;
	struct bytes coordinator; /* the name in its xids; empty: none yet */
	struct bytes leader;      /* the node that took that epoch */
	struct bytes agents; /* where it listens, as it told; may be empty */
	struct bytes http;
	uint64_t lease_ms; /* as it is set there; 0: it has not told */
	/* Its session with the database is there. If not, and its ports refuse
	 * connections, its process is gone: no need to wait for the lease. */
	bool session;
	bool released; /* it gave the group up in order: take it at once … */
	struct bytes next; /* … if this is empty or names the node that asks */
	bool ours; /* store_group_take() of this very `g` took that epoch */
};

/* OK, also of a database that has no tables yet; then all is 0. */
MUST_CHECK int store_group_look(struct store_group *g, struct group_view *out);

/*
 * Begin the next epoch, if epoch and turn are still what they were. *taken is
 * what the store is made with (store_remote_options .epoch). A database without tables
 * gets them. If a half-sent turn of the old leader keeps the row locked for more
 * than a second, the old leader's session is ended.
 *
 * OK
 * E_CONFLICT  somebody else was quicker, or the leader lives: look again
 * E_CORRUPT   a node says in the store that it saw turns which are not there
 * E_IO, E_TIMEOUT  perhaps it is taken, perhaps not: look again, .ours says it
 */
MUST_CHECK int store_group_take(struct store_group *g, uint64_t epoch,
				uint64_t batch, struct bytes node,
				uint64_t *taken);

/*
 * Give the group up, behind the last turn: the store is closed by now, or will
 * write nothing more. With `next` only that node takes it at once, the others
 * after the lease. E_CONFLICT: that epoch is over, or was not taken by `g`: where a
 * database lost turns another node can have one of the same number.
 */
MUST_CHECK int store_group_release(struct store_group *g, uint64_t epoch,
				   struct bytes next);

/* ---- nodes ---- */

struct group_node {
	struct bytes name;
	struct bytes agents; /* addresses for others, as `advertise_…` says */
	struct bytes http;
	struct bytes version;
	struct bytes state; /* a word for people: "leader", "standby", … */
	uint64_t
		seen_batch; /* the last that it saw; what store_place.seen has is put if
			     * that is more */
	uint64_t lease_ms;
	uint64_t silent_ms; /* since it was put last, by the database's clock */
};

/* Add the node, or say what is new about it. .silent_ms counts for nothing. Others that
 * were silent for a week are forgotten, unless they saw turns that are missing. */
MUST_CHECK int store_group_put_node(struct store_group *g,
				    const struct group_node *node);
/* Every node, by name. They are borrowed for the call. */
MUST_CHECK int store_group_nodes(struct store_group *g,
				 void (*each)(void *ctx,
					      const struct group_node *),
				 void *ctx);
/* One that will not come back. E_NOTFOUND. */
MUST_CHECK int store_group_drop_node(struct store_group *g, struct bytes name);

/* ---- what the database does with a turn ---- */

enum group_copies {
	COPIES_NONE,  /* no replica is connected */
	COPIES_LATER, /* replicas get it after the commit: they may lack turns */
	COPIES_AT_ONCE, /* a commit waits for at least one replica */
};

/* As far as the database itself tells: what copies its disk is not seen. */
MUST_CHECK int store_group_copies(struct store_group *g,
				  enum group_copies *out);

#endif
