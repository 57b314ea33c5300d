#include "tc/cli/send.h"

#include "base/bytes.h"
#include "base/json.h"
#include "base/utf8.h"
#include "tc/cli/say.h"

#include <stdio.h>

#define FILE_MAX (1u << 20)

static bool read_stream(FILE *f, struct buf *out)
{
	uint8_t part[4096];
	size_t n;

	out->limit = FILE_MAX;
	while ((n = fread(part, 1, sizeof part, f)) > 0)
		buf_put(out, (struct bytes){ part, n });
	return ferror(f) == 0 && buf_error(out) == OK;
}

/* Without the byte-order mark that some editors put in front. */
static void drop_mark(struct buf *out)
{
	const struct bytes text = utf8_skip_mark(buf_bytes(out));

	if (text.len > 0)
		memmove(out->data, text.data, text.len);
	out->len = text.len;
}

int read_file(const char *file, struct buf *out)
{
	FILE *f = strcmp(file, "-") == 0 ? stdin : fopen(file, "rb");
	bool good;

	if (!f) {
		complain("cannot open %s", file);
		return EXIT_USAGE;
	}
	good = read_stream(f, out);
	if (f != stdin)
		(void)fclose(f);
	if (!good) {
		complain("cannot read %s, or it is longer than %u bytes", file,
			 FILE_MAX);
		return EXIT_USAGE;
	}
	drop_mark(out);
	return EXIT_OK;
}

int read_object(const char *file, struct buf *out)
{
	int rc = read_file(file, out);
	struct buf why;

	if (rc != EXIT_OK || (json_valid(buf_bytes(out)) &&
			      json_type(buf_bytes(out)) == JSON_OBJECT))
		return rc;
	buf_init(&why, out->mem);
	json_explain(&why, buf_bytes(out));
	complain("%s is not a JSON object%s%s; see treaty(1) for an example",
		 file, why.len ? ": " : "", buf_text(&why));
	buf_fini(&why);
	return EXIT_USAGE;
}

void put_list(struct json *j, const char *key, const char *text)
{
	json_array(j, key);
	while (*text) {
		size_t n = strcspn(text, ",");
		struct bytes item = { (const uint8_t *)text, n };

		while (item.len > 0 && item.data[item.len - 1] == ' ')
			item.len--;
		if (item.len > 0)
			item = bytes_from(item, strspn(text, " "));
		if (n > 0)
			json_text(j, NULL, item);
		text += n + (text[n] == ',');
	}
	json_end(j);
}
