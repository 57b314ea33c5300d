#ifndef TC_STORE_REMOTE_REMOTE_IMPL_H
#define TC_STORE_REMOTE_REMOTE_IMPL_H

/* The internals of the remote store (store_remote.h). */

#include "tc/store/lookup.h"
#include "tc/store/remote/remote_checkpointer.h"
#include "tc/store/remote/remote_reader.h"
#include "tc/store/remote/remote_writer.h"
#include "tc/store/remote/store_remote.h"
#include "tc/store/search.h"

struct store_remote {
	struct store base;
	struct store_remote_options options;
	struct remote_place place;
	char *node, *coordinator;
	int stop_fd;    /* readable: the workers must end */
	uint64_t epoch; /* 0: not loaded */
	uint64_t mark;  /* of that epoch */
	struct batch_sequences sequences;
	struct remote_writer writer;
	struct batch *begun; /* in flight; the window owns it */
	uint64_t begun_us;   /* since when */
	struct remote_checkpointer checkpointer;
	struct remote_prefetch *prefetch; /* of a snapshot, or NULL */
	struct remote_reader reader;      /* recovery uses its link too */
	struct store_lookup lookup;
};

/* Make the error text of a link or query the store's. They return its code, with E_IO for
 * E_CLOSED and E_AGAIN. */
int remote_store_refuse(struct store_remote *s, struct remote_link *l, int rc);
int remote_store_refuse_query(struct store_remote *s,
			      const struct remote_query *q);

/* ---- struct store_ops ---- */

/* remote_load.c */
int remote_store_load(struct store *base,
		      int (*each)(void *ctx, const struct row *row), void *ctx,
		      uint64_t *epoch);
int remote_store_load_snapshot(struct store *base,
			       int (*each)(void *ctx, const struct row *row),
			       void *ctx, uint64_t *epoch);

/* remote_keys.c */
/* Reads the range of the key table, which it creates if necessary. */
MUST_CHECK int remote_load_keys(struct store_remote *s);
int remote_look_up(struct store_lookup *l);
int remote_key_page(struct store *base, uint64_t *after, store_key_fn *each,
		    void *ctx);

/* remote_index.c */
/* Reads the state of the search index, whose table it creates if necessary. */
MUST_CHECK int remote_load_index(struct store_remote *s);
/* search_run(), on the reader's worker. The text of a failed statement goes to *error. */
MUST_CHECK int remote_search_tables(struct store_remote *s,
				    const struct store_query *q,
				    struct buf *out, struct buf *error);

/* remote_query.c */
/* Appends the rows of QUERY_ARCHIVED or QUERY_AUDITS as batch records. */
void remote_put_records(struct buf *out, enum query_kind kind,
			const struct remote_result *result);
int remote_store_query(struct store *base, const struct store_query *q);
int remote_store_prefetch(struct store *base, const uint64_t *numbers,
			  size_t n);
void remote_prefetch_free(struct store_remote *s);
bool remote_store_inquiry_waits(struct store *base,
				const struct store_inquiry *q);
void remote_store_inquiry_end(struct store *base, struct store_inquiry *q);

#endif
