#include "base/os/conf_file.h"

#include "base/conf/conf_line.h"

#include <errno.h>

char *conf_file_gets(char *line, int size, FILE *file)
{
	int n = 0, c = 0;

	while (n + 1 < size && c != '\n' && (c = getc(file)) != EOF) {
		if (c == '\r' && (c = getc(file)) != '\n') {
			(void)ungetc(c, file);
			c = '\n';
		}
		line[n++] = (char)c;
	}
	line[n] = '\0';
	return n > 0 ? line : NULL;
}

int conf_file_read(const char *path, size_t line_max, int *number,
		   conf_line_fn *on_line, void *ctx)
{
	FILE *file = fopen(path, "re");
	char line[CONF_LINE_MAX + 2];
	int rc = OK, error;

	REQUIRE(line_max <= CONF_LINE_MAX);
	if (!file)
		return E_IO;
	*number = 0;
	while (rc == OK && conf_file_gets(line, sizeof line, file)) {
		char *text = line + (conf_skip_blanks(line) - line);

		++*number;
		if (strcspn(line, "\n") > line_max)
			rc = E_LIMIT;
		else if (*text != '\0' && *text != '#' && *text != ';')
			rc = on_line(ctx, text, text > line);
	}
	error = errno;
	if (ferror(file))
		rc = E_IO;
	(void)fclose(file);
	explicit_bzero(line, sizeof line); /* a URL may hold a password */
	errno = error;
	return rc;
}
