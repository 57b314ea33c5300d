#include "base/sidecar/secret.h"

#include "base/os/secret_access.h"
#include "base/utf8.h"

#include <errno.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/resource.h>

#define SECRET_MAX 8190 /* a token for a password can be long */

int secret_read_file(const char *path, struct buf *out, struct buf *why)
{
	FILE *f = fopen(path, "re");
	char line[SECRET_MAX + 2];
	int rc = E_INVALID;

	if (!f) {
		buf_printf(why, "password_file %s: cannot be read: %s", path,
			   strerror(errno));
		return E_IO;
	}
	if (secret_access_of(fileno(f), path, SECRET_ANY_OWNER) !=
	    SECRET_PRIVATE) {
		buf_printf(
			why,
			"password_file %s: others may read or write it; chmod 600 it",
			path);
	} else if (!fgets(line, sizeof line, f) || strcspn(line, "\r\n") == 0) {
		buf_printf(why, "password_file %s: its first line is empty",
			   path);
	} else if (utf8_has_utf16_mark(bytes_of(line))) {
		buf_printf(why, "password_file %s: it " UTF8_NOT_UTF16, path);
	} else if (strcspn(line, "\r\n") > SECRET_MAX) {
		buf_printf(
			why,
			"password_file %s: its first line is longer than %d characters",
			path, SECRET_MAX);
	} else {
		buf_put(out, utf8_skip_mark(
				     (struct bytes){ (const uint8_t *)line,
						     strcspn(line, "\r\n") }));
		rc = buf_error(out);
	}
	explicit_bzero(line, sizeof line);
	(void)fclose(f);
	return rc;
}

void secret_hide_memory(void)
{
	const struct rlimit none = { 0, 0 };

	(void)setrlimit(RLIMIT_CORE, &none);
	(void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
}
