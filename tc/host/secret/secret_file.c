#include "tc/host/secret/secret_file.h"

#include "base/os/secret_access.h"
#include "base/utf8.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

static int refuse(struct buf *error, const char *path, const char *why, int err)
{
	buf_printf(error, "%s: %s", path, why);
	return err;
}

/* How many bytes of a blank it ends with; 0: none. */
static size_t last_blank(struct bytes b)
{
	static const char *const blanks[] = { " ",  "\t",     "\r",
					      "\n", "\u00a0", "\xef\xbb\xbf" };

	for (size_t i = 0; i < ARRAY_LEN(blanks); i++) {
		size_t n = strlen(blanks[i]);

		if (b.len >= n && memcmp(b.data + b.len - n, blanks[i], n) == 0)
			return n;
	}
	return 0;
}

struct bytes secret_trim(struct bytes text)
{
	size_t n;

	text = utf8_skip_mark(text);
	while ((n = last_blank(text)) > 0)
		text.len -= n;
	return text;
}

static int read_all(struct buf *out, int fd)
{
	uint8_t part[4096];
	ssize_t n;

	while ((n = read(fd, part, sizeof part)) > 0)
		buf_put(out, (struct bytes){ part, (size_t)n });
	explicit_bzero(part, sizeof part);
	return n < 0 ? E_IO : buf_error(out);
}

int secret_file_read(struct buf *out, const char *path, struct buf *error)
{
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	struct stat st;
	int rc;

	if (fd < 0)
		return refuse(error, path, strerror(errno), E_IO);
	if (fstat(fd, &st) != 0 || !S_ISREG(st.st_mode) ||
	    st.st_size > SECRET_FILE_MAX)
		rc = refuse(error, path,
			    "it is not a regular file, or is too large",
			    E_INVALID);
	else if (secret_access_of(fd, path,
				  SECRET_GROUP_READS | SECRET_ANY_OWNER) !=
		 SECRET_PRIVATE)
		rc = refuse(error, path,
			    "others may read it, or write to it; chmod 600",
			    E_INVALID);
	else
		rc = read_all(out, fd);
	(void)close(fd);
	if (rc == E_IO)
		return refuse(error, path, "it cannot be read", E_IO);
	if (rc == OK && utf8_has_utf16_mark(buf_bytes(out)))
		return refuse(error, path, "it " UTF8_NOT_UTF16, E_INVALID);
	if (rc == OK) {
		const struct bytes all = buf_bytes(out);
		const struct bytes secret = secret_trim(all);

		if (secret.len > 0)
			memmove(out->data, secret.data, secret.len);
		if (all.len > secret.len)
			explicit_bzero(out->data + secret.len,
				       all.len - secret.len);
		out->len = secret.len;
	}
	return rc;
}
