#ifndef BASE_OS_CONF_FILE_H
#define BASE_OS_CONF_FILE_H

/* Reads a settings file line by line. base/conf/conf_line.h parses the values. */

#include "base/base.h"

#include <stdio.h>

#define CONF_LINE_MAX 8189

/* fgets() that also ends a line at CR or CRLF, and gives '\n' for them. */
char *conf_file_gets(char *line, int size, FILE *file);

/* `text` starts at the line's first character that is not blank. */
typedef int conf_line_fn(void *ctx, char *text, bool indented);

/*
 * Calls on_line for each line that is neither empty nor a comment, until it fails,
 * and returns its code. *number is the current line's number throughout.
 * E_LIMIT: a line has more than line_max bytes. E_IO: see errno.
 */
MUST_CHECK int conf_file_read(const char *path, size_t line_max, int *number,
			      conf_line_fn *on_line, void *ctx);

#endif
