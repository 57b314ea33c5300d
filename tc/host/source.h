#ifndef TC_HOST_SOURCE_H
#define TC_HOST_SOURCE_H

/*
 * The store that the configuration asks for, and what opening it takes: for one on
 * a server its password, and what this node saw of it last.
 */

#include "tc/host/binding.h"
#include "tc/store/remote/store_group.h"

struct source {
	const struct mem *mem;
	const struct config *config;
	const char *path; /* of a file; borrowed from the data directory */
	enum store_kind kind;
	struct binding binding;
	struct buf password;
	struct store_place place; /* of one on a server */
};

/* Whether source_open() would go well, without changing anything. */
MUST_CHECK int source_check(const struct config *config, struct buf *error);
/* E_INVALID, E_UNSUPPORTED, E_CORRUPT, E_IO, E_NOMEM; *error. */
MUST_CHECK int source_open(struct source *s, const struct mem *mem,
			   const struct config *config, struct data_dir *dir,
			   struct buf *error);
/* When the store is closed. Fine on a zeroed one. */
void source_close(struct source *s);

/* The group of coordinators that share it; only of a store on a server. */
MUST_CHECK int source_group(const struct source *s, struct store_group **out,
			    struct buf *error);
/* The store itself, to be loaded. `epoch` and `node` as struct store_remote_options has
 * them; a file needs neither. */
MUST_CHECK int source_store(const struct source *s, struct store **out,
			    uint64_t epoch, const char *node,
			    const char *coordinator, struct buf *error);

#endif
