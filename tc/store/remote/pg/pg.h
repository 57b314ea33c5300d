#ifndef TC_STORE_REMOTE_PG_PG_H
#define TC_STORE_REMOTE_PG_PG_H

/* The dialect (remote_kind.h) for PostgreSQL 12 or newer. */

#include "tc/store/remote/remote_kind.h"

extern const struct remote_sql pg_sql;

int pg_read_url(struct remote_place *p, const char *url, struct buf *error);
int pg_make_tables(struct remote_link *l);
int pg_end_sessions(struct remote_link *l, uint64_t epoch);
int pg_status(struct remote_link *l, struct remote_status *out);
int pg_copies(struct remote_link *l, enum group_copies *out);

#endif
