#ifndef TC_HOST_DATA_DIR_H
#define TC_HOST_DATA_DIR_H

/*
 * The folder that a coordinator lives in:
 *
 *   treaty.db     the store (with treaty.db-wal and -turns1 to 3 while
 *                 it runs)
 *   lock          held while it runs; the process id
 *   coordinator   host:port in front of its xids (name.h)
 *   store-id      the store that it is bound to (binding.h)
 *   address       where it listens just now, one `name address` a line;
 *                 written when it is ready, removed when it stops
 *   token         by which whoever can read the folder may ask for everything
 *                 on the http door; another one at each start
 */

#include "base/buf.h"

struct data_dir {
	const struct mem *mem;
	struct buf path;
	struct buf store; /* the path of treaty.db */
	int lock;
};

/*
 * Create the folder with mode 0700 if it isn't there, and take its lock.
 * E_CONFLICT: another process has it. E_IO. E_NOMEM. *error says what to do.
 */
MUST_CHECK int data_dir_open(struct data_dir *d, const struct mem *mem,
			     const char *path, struct buf *error);

/* Only for data_dir_read(): neither creates nor locks the folder. E_NOMEM; close it in either
 * case. */
MUST_CHECK int data_dir_init(struct data_dir *d, const struct mem *mem,
			     const char *path);

/* Whether data_dir_open() could have it, as far as that can be seen without
 * changing anything. E_IO, with *error. */
MUST_CHECK int data_dir_check(const struct mem *mem, const char *path,
			      struct buf *error);

/* Read a small file into *out. E_NOTFOUND, E_IO. */
MUST_CHECK int data_dir_read(struct data_dir *d, const char *name,
			     struct buf *out);
/* Replace a small file as a whole, durably. E_IO, E_NOMEM. */
MUST_CHECK int data_dir_write(struct data_dir *d, const char *name,
			      struct bytes text);
void data_dir_remove(struct data_dir *d, const char *name);

/* Give the lock back. Fine on a zeroed one. */
void data_dir_close(struct data_dir *d);

#endif
