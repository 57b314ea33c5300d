#ifndef TC_CLI_STORE_OPEN_H
#define TC_CLI_STORE_OPEN_H

/*
 * The store of a coordinator that does not run, for `treaty store`.
 */

#include "tc/cli/cli.h"
#include "tc/store/sqlite/store_reader.h"

struct offline {
	struct cli *cli;
	struct buf path; /* of the file */
	int lock;        /* of its folder; -1: there is none */
	struct store_reader *reader;
	struct store_size size;
};

/*
 * The file that `where` (FILE) or `data_dir` names, NULL if not given; the
 * environment's TREATY_DATA_DIR otherwise. Keeps coordinators out until
 * offline_close(); with `lock` also where none has been yet. EXIT_OK, or the
 * exit code after saying what is wrong.
 */
MUST_CHECK int offline_open(struct offline *o, struct cli *c, const char *where,
			    const char *data_dir, bool lock);
void offline_close(struct offline *o);

/* Say what the reader says, and which exit code that is. */
int offline_complain(const struct offline *o, int err);

#endif
