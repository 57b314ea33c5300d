#ifndef TC_STORE_STORE_IMPL_H
#define TC_STORE_STORE_IMPL_H

/*
 * What every store is inside: a table of functions, counters and the story of
 * its last error. An adapter embeds struct store as its first member.
 */

#include "base/buf.h"
#include "tc/store/keys.h"
#include "tc/store/store.h"

struct store_lookup;
struct store_query;

#define STORE_PREFETCH_MAX 128

struct store_ops {
	int (*load)(struct store *s,
		    int (*each)(void *ctx, const struct row *row), void *ctx,
		    uint64_t *epoch);
	int (*apply)(struct store *s, const struct effect *effects, size_t n,
		     uint64_t epoch, bool durable);
	/* Only of a store with .fd. */
	int (*begin)(struct store *s, const struct effect *effects, size_t n,
		     uint64_t epoch);
	int (*end)(struct store *s);
	/* Only of a store on a server. */
	uint64_t (*waits_ms)(const struct store *s);
	bool (*idle)(struct store *s, uint64_t wall_ms);
	int (*archived)(struct store *s, uint64_t before, size_t limit,
			bool (*each)(void *ctx, const struct archive *),
			void *ctx);
	int (*archived_one)(struct store *s, uint64_t number,
			    void (*each)(void *ctx, const struct archive *),
			    void *ctx);
	int (*history)(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct history *),
		       void *ctx);
	int (*audits)(struct store *s, uint64_t before, size_t limit,
		      bool (*each)(void *ctx, const struct audit *), void *ctx);
	/* Runs searches, and the four above if the store has those from query.h. */
	int (*query)(struct store *s, const struct store_query *q);
	/* Only of a store with .lookup: gives the next keys of the table, those with a
	 * number above *after, and advances that. At the end it gives none. */
	int (*key_page)(struct store *s, uint64_t *after, store_key_fn *each,
			void *ctx);
	/* Only of a store with .answers_fd, where `s->inquiry` says who asks. */
	bool (*inquiry_waits)(struct store *s, const struct store_inquiry *q);
	void (*inquiry_end)(struct store *s, struct store_inquiry *q);
	/* NULL: the identity is not stored. */
	int (*relabel)(struct store *s, const struct store_identity *identity);
	/* Optional, for a copy: .history and .archived_one of these transactions, at most
	 * STORE_PREFETCH_MAX, come next. */
	int (*prefetch)(struct store *s, const uint64_t *numbers, size_t n);
	void (*close)(struct store *s);
};

struct store {
	const struct store_ops *ops;
	const struct mem *mem;
	struct store_stats stats;
	/* Its state is set before the load gives the first row. */
	struct store_identity identity;
	struct buf error;
	int fd;                         /* see store_fd() */
	int answers_fd;                 /* see store_answers_fd() */
	struct store_inquiry **inquiry; /* under way; NULL: who asks waits */
	bool inquiry_last, inquiry_again;
	struct store_lookup *lookup; /* NULL: it has no key table either */
	struct key_table keys;
	int failed; /* OK, or what every call answers from now on */
};

void store_init(struct store *s, const struct store_ops *ops,
		const struct mem *mem);
void store_fini(struct store *s);

/* Remember the story and return `err`. */
int store_refuse(struct store *s, int err, const char *fmt, ...)
	PRINTF_LIKE(3, 4);

/* A checksum over the body and every column of a row. */
uint64_t row_checksum(const struct row *row);
/* The one of SQLite files up to format 7. */
uint64_t row_checksum_7(const struct row *row);

#endif
