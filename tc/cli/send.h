#ifndef TC_CLI_SEND_H
#define TC_CLI_SEND_H

/*
 * Files and lists that commands send.
 */

#include "base/json.h"
#include "tc/cli/cli.h"

/* What is in this file, "-" for standard input. EXIT_OK, or EXIT_USAGE after
 * saying what is wrong. */
MUST_CHECK int read_file(const char *file, struct buf *out);
/* The JSON object in this file, "-" for standard input. EXIT_OK, or EXIT_USAGE
 * after saying what is wrong. */
MUST_CHECK int read_object(const char *file, struct buf *out);

/* "read,operate" or "read, operate" as an array, without the empty items. An item
 * of blanks stays as an empty text, for treatyd to refuse. */
void put_list(struct json *j, const char *key, const char *text);

#endif
