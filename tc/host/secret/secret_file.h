#ifndef TC_HOST_SECRET_SECRET_FILE_H
#define TC_HOST_SECRET_SECRET_FILE_H

/* Reads a small file that holds a secret, if base/os/secret_access.h accepts it. */

#include "base/buf.h"

#define SECRET_FILE_MAX 65536

/* What editors put around a secret is no part of it: a byte-order mark in front,
 * blanks and newlines at the end. */
struct bytes secret_trim(struct bytes text);

/* Its contents, trimmed, into an empty buffer. E_INVALID, E_IO: *error says what is wrong with
 * it; E_NOMEM. */
MUST_CHECK int secret_file_read(struct buf *out, const char *path,
				struct buf *error);

#endif
