#include "base/os/conf_file.h"

#include "base/conf/conf_line.h"
#include "base/utf8.h"

#include <errno.h>
#include <stdio.h>

/* fgets() that also ends a line at CR or CRLF, and gives '\n' for them. */
static char *get_line(char *line, int size, FILE *file)
{
	int n = 0, c;

	while (n + 1 < size && !feof(file) && !ferror(file) &&
	       (c = getc(file)) != EOF) {
		if (c == '\r') {
			const int next = getc(file);

			if (next != '\n' && next != EOF)
				(void)ungetc(next, file);
			c = '\n';
		}
		line[n++] = (char)c;
		if (c == '\n')
			break;
	}
	line[n] = '\0';
	return n > 0 ? line : NULL;
}

static int fail_to_read(const char *path, struct buf *why)
{
	buf_printf(why, "%s: cannot be read: %s", path, strerror(errno));
	return E_IO;
}

int conf_file_read(const char *path, int *number, conf_line_fn *on_line,
		   void *ctx, struct buf *why)
{
	FILE *file = fopen(path, "re");
	char line[CONF_LINE_MAX + 2];
	int rc = OK;

	*number = 0;
	if (!file)
		return fail_to_read(path, why);
	while (rc == OK && get_line(line, sizeof line, file)) {
		char *text = line + (conf_skip_blanks(line) - line);

		++*number;
		if (utf8_has_utf16_mark(bytes_of(line))) {
			buf_printf(why, "%s: the file " UTF8_NOT_UTF16, path);
			rc = E_INVALID;
		} else if (strcspn(line, "\n") > CONF_LINE_MAX) {
			buf_printf(why, "%s:%d: a line longer than %d bytes",
				   path, *number, CONF_LINE_MAX);
			rc = E_INVALID;
		} else if (*text != '\0' && *text != '#' && *text != ';') {
			rc = on_line(ctx, text, text > line);
		}
	}
	if (rc == OK && ferror(file))
		rc = fail_to_read(path, why);
	(void)fclose(file);
	explicit_bzero(line, sizeof line); /* a URL may hold a password */
	return rc;
}
