#ifndef TC_STORE_REMOTE_PG_PG_H
#define TC_STORE_REMOTE_PG_PG_H

/* A store on PostgreSQL 12 or newer: what far_kind.h asks for. */

#include "tc/store/remote/remote_kind.h"

extern const struct far_sql pg_sql;

int pg_read_url(struct far_place *p, const char *url, struct buf *error);
int pg_make_tables(struct far_link *l);
int pg_end_sessions(struct far_link *l, uint64_t epoch);
int pg_copies(struct far_link *l, enum group_copies *out);
int pg_identity(struct far_link *l, uint64_t *out);

#endif
