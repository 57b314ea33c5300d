#include "tc/host/name.h"

#include <string.h>
#include <unistd.h>

#define FILE_NAME "coordinator"

void name_init(struct name *n, const struct mem *mem)
{
	buf_init(&n->text, mem);
	buf_init(&n->before, mem);
}

void name_fini(struct name *n)
{
	buf_fini(&n->text);
	buf_fini(&n->before);
}

static int refuse_name(struct buf *error, int err, const char *text)
{
	buf_clear(error);
	buf_put_text(error, text);
	return err;
}

static int no_file(struct buf *error)
{
	return refuse_name(
		error, E_IO,
		"the file `" FILE_NAME
		"` in the data directory cannot be read or written; "
		"check its owner and mode, and that the disk isn't full");
}

/* "tcp://127.0.0.1:7090 …" to "127.0.0.1:7090"; a socket file has no port, so
 * the machine's name stands for it. */
static void name_after(struct buf *out, const char *address)
{
	char host[65] = "localhost";

	if (strncmp(address, "ipc://", 6) != 0) {
		size_t n = strcspn(address + 6, " ");

		buf_put(out, (struct bytes){ (const uint8_t *)address + 6, n });
		return;
	}
	(void)gethostname(host, sizeof host - 1);
	buf_printf(out, "%s:0", host);
}

/* The one in the file; *sure if it is that of the last start. */
static int read_file(struct data_dir *dir, struct buf *out, bool *sure)
{
	int rc = data_dir_read(dir, FILE_NAME, out);

	*sure = out->len > 0 && out->data[out->len - 1] == '\n';
	while (out->len > 0 && out->data[out->len - 1] == '\n')
		out->len--;
	return rc;
}

int name_find(struct name *n, struct data_dir *dir, const char *configured,
	      const char *address, struct buf *error)
{
	bool sure;
	int rc = read_file(dir, &n->before, &sure);

	if (rc != OK && rc != E_NOTFOUND)
		return no_file(error);
	if (configured[0] != '\0')
		buf_put_text(&n->text, configured);
	else if (rc == OK)
		buf_put(&n->text, buf_bytes(&n->before));
	else
		name_after(&n->text, address);
	if (!sure)
		n->before.len = 0;
	if (buf_error(&n->text) != OK)
		return refuse_name(error, E_NOMEM, "out of memory");
	if (!config_good_name(buf_bytes(&n->text)))
		return refuse_name(error, E_INVALID,
				   FILE_NAME " " CONFIG_NAME_RULE);
	return OK;
}

int name_keep(const struct name *n, struct data_dir *dir, size_t unfinished,
	      struct buf *error)
{
	struct bytes text = buf_bytes(&n->text), was = buf_bytes(&n->before);
	struct buf line;
	int rc;

	if (bytes_equal(text, was))
		return OK;
	if (was.len > 0 && unfinished > 0) {
		buf_clear(error);
		buf_printf(
			error,
			"coordinator = %.*s: the %zu active transactions of this data directory were begun under another name, which is part of their xids; set coordinator = %.*s, at least until they have completed",
			(int)text.len, (const char *)text.data, unfinished,
			(int)was.len, (const char *)was.data);
		return E_INVALID;
	}
	buf_init(&line, n->text.mem);
	buf_put(&line, text);
	buf_put_char(&line, '\n');
	rc = buf_error(&line);
	if (rc == OK)
		rc = data_dir_write(dir, FILE_NAME, buf_bytes(&line));
	buf_fini(&line);
	if (rc == E_NOMEM)
		return refuse_name(error, rc, "out of memory");
	return rc == OK ? OK : no_file(error);
}
