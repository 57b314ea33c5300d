#ifndef TC_STORE_STORE_H
#define TC_STORE_STORE_H

/*
 * What a coordinator must not forget, behind one interface: SQLite by default
 * (store_sqlite.h), a database server for groups (store_remote.h), memory for tests
 * (tests/fakes/store_memory.c).
 *
 * Rules
 * -----
 *  - Memory is the authority, the store keeps what a restart needs.
 *  - store_apply() is all or none. When it fails, the store refuses everything
 *    from then on: what was promised can no longer be known (an fsync that
 *    failed once is never asked again). Stop the process and load.
 *  - Each body is kept with a checksum over itself and the row's columns.
 *  - The epoch goes up by one each time a store is opened for work. An apply
 *    with an older epoch is refused: another coordinator took over.
 *  - May block, so call it from one thread; no other rule about which.
 */

#include "tc/core/core.h"
#include "tc/core/core_view.h"
#include "tc/store/identity.h"

struct store;

/* How SQLite is opened; see store_sqlite.h for making one. */

/*
 * Give every row to `each`; it returns an error to stop. Once, before anything
 * else. *epoch is what store_apply() wants.
 *
 * OK
 * E_CORRUPT   a checksum or the file is wrong; store_error() says which row
 *             and what can be done
 * E_VERSION   written by a newer version
 * E_CONFLICT  another process has it open
 * E_INVALID   it is sealed or an incomplete copy, or belongs to another coordinator
 * E_STATE     another coordinator took over meanwhile; drop the rows
 * E_IO
 * or what `each` returned
 */
MUST_CHECK int store_load(struct store *s,
			  int (*each)(void *ctx, const struct row *row),
			  void *ctx, uint64_t *epoch);

/*
 * Do every FX_PUT, FX_DELETE, FX_HISTORY, FX_ARCHIVE and FX_AUDIT of
 * effects[0..n) in one transaction; other effects are skipped. With `durable` it has reached
 * the disk when the call returns; without, it will with the next durable one.
 *
 * OK
 * E_STATE   the epoch is not this store's any more
 * E_IO      disk full, failed sync, …; store_error() says; final
 */
MUST_CHECK int store_apply(struct store *s, const struct effect *effects,
			   size_t n, uint64_t epoch, bool durable);

/*
 * A durable store_apply() that does not wait for the disk, if store_fd() is not -1
 * after the load: it is readable when the disk is done. store_end() waits for the
 * rest, and says what store_apply() would have said. In between the store may be
 * asked, and told of quiet, but nothing is applied.
 */
int store_fd(const struct store *s);
MUST_CHECK int store_begin(struct store *s, const struct effect *effects,
			   size_t n, uint64_t epoch);
MUST_CHECK int store_end(struct store *s);

/* It is on a server, which may not answer for a minute: who has other work only
 * uses store_begin(), and store_end() when store_fd() is readable. */
bool store_is_remote(const struct store *s);
/* How long the batch that was begun has been waited for, ms; 0: there is none, or it
 * is done. */
uint64_t store_waits_ms(const struct store *s);

/* Valid after the load. */
const struct store_identity *store_identity(const struct store *s);
/* Replaces the identity durably. Blocks; no batch may be in flight. Errors of store_apply();
 * after E_IO the store may have either identity. */
MUST_CHECK int store_relabel(struct store *s,
			     const struct store_identity *identity);

/* Housekeeping when there's nothing else to do: checkpoint, drop from archive,
 * history and audit log what is beyond the configured age. (The numbers are
 * kept to by each batch.) True: more is left. */
bool store_idle(struct store *s, uint64_t wall_ms);
/* OK, or what every call answers from now on, with the story. */
int store_fault(const struct store *s);

/* Finished transactions, newest first, numbers below `before` (0: from the
 * newest), at most `limit`, without .detail and .unconfirmed: they may
 * be long. Stops when `each` returns false. */
MUST_CHECK int store_archived(struct store *s, uint64_t before, size_t limit,
			      bool (*each)(void *ctx, const struct archive *),
			      void *ctx);
/* One finished transaction, whole. E_NOTFOUND. */
MUST_CHECK int store_archived_one(struct store *s, uint64_t number,
				  void (*each)(void *ctx,
					       const struct archive *),
				  void *ctx);
/* The history lines of one transaction, oldest first. */
MUST_CHECK int store_history(struct store *s, uint64_t number,
			     void (*each)(void *ctx, const struct history *),
			     void *ctx);

/* What operators did, newest first, .id below `before` (0: from the newest), at
 * most `limit`. Stops when `each` returns false. */
MUST_CHECK int store_audits(struct store *s, uint64_t before, size_t limit,
			    bool (*each)(void *ctx, const struct audit *),
			    void *ctx);

/* As store_archived(), but only those that pass the filter, below its .after and up to its
 * .limit. It searches the whole archive, so fewer than that means that there are no more.
 * An age is the time from begin to end. Conditions on active transactions are ignored. */
MUST_CHECK int store_search(struct store *s, const struct gtx_filter *filter,
			    bool (*each)(void *ctx, const struct archive *),
			    void *ctx);

/* An empty text or a time of 0 selects any. */
struct audit_filter {
	uint64_t before;
	size_t limit;
	uint64_t since_wall_ms, until_wall_ms; /* the second is excluded */
	/* In any case. The actor may begin after a blank or colon: "ann" finds "user oidc:ann".
	 * In the action a hyphen or blank stands for an underscore. */
	struct bytes actor, action;
	struct bytes
		xid; /* or its last digits, a business key, or the last words of that */
	/* Only actions on transactions: single ones, jobs, and the release of a hold. */
	bool transactions_only;
};

/* The same for store_audits(). */
MUST_CHECK int store_search_audits(
	struct store *s, const struct audit_filter *filter,
	bool (*each)(void *ctx, const struct audit *), void *ctx);

/* How far back the store reaches; 0: it has none of that kind. */
struct store_reach {
	uint64_t archive_wall_ms; /* the earliest end of a transaction */
	uint64_t audit_wall_ms;   /* the oldest audit entry */
};

MUST_CHECK int store_reach(struct store *s, struct store_reach *out);

/*
 * The questions above may take long. Who cannot wait
 * asks them within an inquiry:
 *
 *   struct store_inquiry *mine = NULL;
 *
 *   store_inquire(s, &mine, false);
 *   rc = store_archived(s, …);        perhaps more; E_AGAIN: no answer yet
 *   if (store_inquired(s)) …          that was said: the same once more, from the
 *                                     first one on, when nothing waits any more
 *   store_inquiry_end(s, &mine);      soon; at any time
 *
 * store_answers_fd() counts answers, for any inquiry (an eventfd; -1: nobody ever
 * waits). With `last` what is not there yet is E_TIMEOUT.
 */
struct store_inquiry;

void store_inquire(struct store *s, struct store_inquiry **mine, bool last);
bool store_inquired(struct store *s);
bool store_inquiry_waits(struct store *s, const struct store_inquiry *mine);
void store_inquiry_end(struct store *s, struct store_inquiry **mine);
int store_answers_fd(const struct store *s);

/*
 * Looks up the core's questions (core_recalls()) in the archive and the key table, on
 * another thread. One lookup runs at a time; store_answers_fd() counts it when it is done.
 *
 * store_lookup_end() waits for it and fills in *out but for .id. It returns out->err, whose
 * text is then in *error. Both are borrowed until the next lookup. A failed lookup does not
 * fail the store.
 */
#define STORE_LOOKUP_MAX 256

bool store_can_look_up(const struct store *s);
void store_lookup_begin(struct store *s, const struct recall *questions,
			size_t n);
bool store_lookup_done(const struct store *s);
int store_lookup_end(struct store *s, struct recalled *out,
		     struct bytes *error);

/* Sets how long the key table keeps a key; at any time. By default for ever. */
void store_keep_keys(struct store *s, uint64_t keep_ms);
/* Right after the load: does it have any key row? */
bool store_has_keys(const struct store *s);
/* Gets a key row; `sound`: its checksum is right. An error ends the walk. */
typedef int store_key_fn(void *ctx, const struct row *key, bool sound);

struct store_stats {
	uint64_t batches;         /* applied transactions */
	uint64_t batches_durable; /* of these, with a sync */
	uint64_t rows;
	uint64_t syncs; /* calls that waited for a file to be durable */
	uint64_t sync_us_total;
	uint64_t keys;          /* in the key table */
	uint64_t oldest_key_ms; /* when its first key's transaction ended */
	bool checkpoint_fails;  /* batches still reach the log */
};

struct store_stats store_stats(const struct store *s);

/* The story behind the last error: what, which file, what to do. Never NULL. */
const char *store_error(const struct store *s);

void store_close(struct store *s);

#endif
