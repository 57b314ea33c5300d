#ifndef TC_STORE_QUERY_H
#define TC_STORE_QUERY_H

/*
 * Queries for archive, history and audit log, for both stores. The result is what the
 * tables have, merged with the pending batches. A record that is being checkpointed may
 * be in both places, and is returned once.
 *
 * A back end puts the four functions at the end into its struct store_ops, and implements
 * store_ops.query: it runs its SQL and passes the rows to query_merge().
 */

#include "tc/store/checkpointer.h"
#include "tc/store/store_impl.h"

enum query_kind {
	QUERY_ARCHIVED,     /* numbers below .number, highest first */
	QUERY_ARCHIVED_ONE, /* the transaction .number */
	QUERY_HISTORY,      /* its lines, in order */
	QUERY_AUDITS,       /* ids below .number, highest first */
	QUERY_REACH, /* some records, among them the oldest of archive and audit log */
};

struct store_query {
	enum query_kind kind;
	uint64_t number;
	size_t limit; /* of the two lists; 0 for the others */
	union {
		bool (*archived)(void *ctx, const struct archive *);
		void (*one)(void *ctx, const struct archive *);
		void (*line)(void *ctx, const struct history *);
		bool (*audit)(void *ctx, const struct audit *);
		void (*oldest)(void *ctx, const struct effect *);
	} each;
	void *ctx;
	/* It has a filter for its list, or is QUERY_REACH: search_run() finds its rows. */
	bool is_search;
	struct gtx_filter filter;
	struct audit_filter audit_filter;
};

/* Whether a record of its list passes the query's filter. `room` is for decoding, and an
 * error stays in it. */
bool query_passes(const struct store_query *q, const struct effect *fx,
		  struct buf *room);
/* Whether both have the same result. */
bool query_equal(const struct store_query *a, const struct store_query *b);
/* Moves the filters' texts into the arena. E_NOMEM. */
MUST_CHECK int query_keep_texts(struct store_query *q, struct arena *arena);

/* The rows that the tables have for a query. */
struct query_rows {
	/* Sets fx->archive, fx->audit, or fx->history and *line; they are borrowed until the
	 * next call. False at the end or on an error, which the back end reports later. */
	bool (*next)(struct query_rows *rows, struct effect *fx,
		     uint64_t *line);
};

/* Call it with the checkpointer's lock. E_NOMEM, without an error text; E_NOTFOUND for
 * QUERY_ARCHIVED_ONE. */
MUST_CHECK int query_merge(const struct store_query *q, struct window *ahead,
			   struct window *behind, struct query_rows *rows);
/* Copies the records of `from` that the query may return into the empty window `to`, which
 * another thread can then merge. E_NOMEM. */
MUST_CHECK int query_snapshot(const struct store_query *q, struct window *from,
			      struct window *to);

/* Runs one of the two lists; a .number of 0 stands for the newest. */
int query_run_list(struct store *s, struct store_query q);

int query_archived(struct store *s, uint64_t before, size_t limit,
		   bool (*each)(void *ctx, const struct archive *), void *ctx);
int query_archived_one(struct store *s, uint64_t number,
		       void (*each)(void *ctx, const struct archive *),
		       void *ctx);
int query_history(struct store *s, uint64_t number,
		  void (*each)(void *ctx, const struct history *), void *ctx);
int query_audits(struct store *s, uint64_t before, size_t limit,
		 bool (*each)(void *ctx, const struct audit *), void *ctx);

#endif
