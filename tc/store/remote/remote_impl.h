#ifndef TC_STORE_REMOTE_REMOTE_IMPL_H
#define TC_STORE_REMOTE_REMOTE_IMPL_H

/* What the files of a store on a server (store_remote.h) share. */

#include "tc/store/query.h"
#include "tc/store/remote/remote_checkpointer.h"
#include "tc/store/remote/remote_reader.h"
#include "tc/store/remote/remote_writer.h"
#include "tc/store/remote/store_remote.h"

struct store_remote {
	struct store base;
	struct store_remote_options options;
	struct remote_place place;
	char *node, *coordinator;
	int stop_fd;    /* readable: the threads are to end */
	uint64_t epoch; /* 0: not loaded */
	struct batch_sequences sequences;
	struct remote_writer writer;
	struct batch *begun; /* the writer reads it; the window has it */
	uint64_t begun_us;   /* since when */
	struct remote_checkpointer checkpointer;
	struct remote_reader reader; /* its link loads, too */
};

/* The story of a link becomes the store's. Returns `rc`, or E_IO for what only a
 * link says. */
int remote_store_refuse(struct store_remote *s, struct remote_link *l, int rc);
int remote_store_refuse_query(struct store_remote *s,
			      const struct remote_query *q);

/* ---- struct store_ops ---- */

/* remote_load.c */
int remote_store_load(struct store *base,
		      int (*each)(void *ctx, const struct row *row), void *ctx,
		      uint64_t *epoch);

/* remote_query.c */
int remote_store_query(struct store *base, const struct store_query *q);
bool remote_store_inquiry_waits(struct store *base,
				const struct store_inquiry *q);
void remote_store_inquiry_end(struct store *base, struct store_inquiry *q);

#endif
