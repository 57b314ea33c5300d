#ifndef RM_AGENT_AT_RESOURCE_SHARED_CATALOG_H
#define RM_AGENT_AT_RESOURCE_SHARED_CATALOG_H

/*
 * A cache of catalog facts for all connections to one resource. It proves nothing: see
 * session/target.h for its keys, and image/description.h for the checks.
 *
 * Thread-safe. Without memory, an entry is not stored.
 */

#include "base/map.h"
#include "rm-agent/db/catalog.h"
#include "rm-agent/db/function.h"

#include <pthread.h>
#include <stdatomic.h>

/* A table's description. Its .cat never changes once it is loaded. */
struct shared_table {
	atomic_uint references;
	uint64_t loaded_ms;
	struct arena arena;
	struct catalog_table cat;
	/* MySQL: set by the one connection that checks it for all, which owns the rest. */
	atomic_bool checking;
	uint64_t
		list_checksum; /* of a foreign_list that fitted .cat.probe; 0: none */
	size_t head_len; /* of the part of .cat.probe that is not from that list */
};

#define READ_MARKS_MAX 40

/* About a table, or a function or view that statements use. Only MySQL has more than .table. */
struct shared_facts {
	struct shared_table *table; /* may be NULL */
	uint64_t true_ms;           /* they were true at this time or later */
	uint64_t ddl_count;         /* of the server, before then; 0: unknown */
	uint64_t definition;        /* as in struct target */
	uint64_t tallied_ms[3];
	struct function_facts function;
	bool is_view;
	/* SHARED_READER: the marks (base/wire/marks.h) of the tables that it reads, unless it may read any. */
	uint64_t read_marks[READ_MARKS_MAX];
	bool reads_server;
};

/* MySQL: the last scan of all foreign keys of the server; see image/description.c. */
struct foreign_list {
	atomic_bool in_use; /* set by the one connection that owns the rest */
	uint64_t checksum;
	uint64_t true_ms; /* when the scan began */
};

struct shared_catalog {
	pthread_mutex_t lock;
	struct map entries;
	struct foreign_list foreign_list;
};

/* An empty one with one reference, or NULL. */
struct shared_table *shared_table_new(void);
void shared_table_release(struct shared_table *t); /* accepts NULL */

/* Whether a check of facts->table is also one of `table`, which has that .definition. Connections
 * that start together each load their own copy. Either table may be NULL. */
bool shared_facts_cover(const struct shared_facts *facts,
			const struct shared_table *table, uint64_t definition);

void shared_catalog_init(struct shared_catalog *c);
void shared_catalog_fini(struct shared_catalog *c);

/* All zero if there is no entry. The caller must release .table. */
struct shared_facts shared_catalog_get(struct shared_catalog *c,
				       struct bytes key);
/* Replaces the entry, unless it has a newer table. For equal tables, the later times count.
 * NULL removes it. */
void shared_catalog_put(struct shared_catalog *c, struct bytes key,
			const struct shared_facts *facts);

#endif
