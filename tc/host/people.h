#ifndef TC_HOST_PEOPLE_H
#define TC_HOST_PEOPLE_H

/*
 * Who may ask for what: the book and all that belongs to it, the thread that
 * hashes passwords, and what makes that somebody can ask at all: the local
 * token and the first admin.
 *
 * Rules
 * -----
 *  - The local token is another one at each start. It is in the file `token`
 *    of the data directory, and here as a hash only.
 *  - A store without any user gets the user "admin" when it is started with an
 *    HTTP door: with the password in admin_password_file, or with a one-time
 *    password. That is said once, where a person sees it and no log keeps it:
 *    on standard error if that is a terminal, else in the file `admin-password`
 *    of the data directory, which goes when the password was changed.
 */

#include "tc/door/keyless.h"
#include "tc/host/config.h"
#include "tc/host/data_dir.h"
#include "tc/host/loop.h"
#include "tc/host/secret/hasher.h"

struct people {
	const struct mem *mem;
	struct auth *auth;
	struct hasher *hasher;
	struct passwords passwords;
	struct keyless keyless;
	struct data_dir *dir; /* NULL: `admin-password` is not there */
	bool told;            /* the local token is in its file */
};

/* Validates the files that a first start reads. E_IO, E_INVALID, E_NOMEM. */
MUST_CHECK int people_check(const struct config *config, struct buf *error);
/* Before the rows are loaded. E_IO, E_NOMEM; *error says what it is. */
MUST_CHECK int people_open(struct people *p, const struct mem *mem,
			   struct loop *loop, struct buf *error);
/* The local token, if there is none yet. E_IO. */
MUST_CHECK int people_tell(struct people *p, struct data_dir *dir,
			   struct buf *error);
/* After that: the token, the first admin. E_IO, E_INVALID, E_NOMEM. */
MUST_CHECK int people_start(struct people *p, const struct config *config,
			    struct data_dir *dir, struct loop *loop,
			    struct buf *error);
/* When the loop is gone. Fine on a zeroed one. */
void people_close(struct people *p);

#endif
