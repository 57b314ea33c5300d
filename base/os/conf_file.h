#ifndef BASE_OS_CONF_FILE_H
#define BASE_OS_CONF_FILE_H

/* Reads a settings file line by line. base/conf/conf_line.h parses the values. */

#include "base/buf.h"

#define CONF_LINE_MAX 65536

/* `text` starts at the line's first character that is not blank. */
typedef int conf_line_fn(void *ctx, char *text, bool indented);

/*
 * Calls on_line for each line that is neither empty nor a comment, until it fails,
 * and returns its code. *number is the current line's number throughout.
 * Its own failures are appended to *why, with the path. E_IO: the file cannot be read.
 * E_INVALID: it is UTF-16, or a line has more than CONF_LINE_MAX bytes.
 */
MUST_CHECK int conf_file_read(const char *path, int *number,
			      conf_line_fn *on_line, void *ctx,
			      struct buf *why);

#endif
