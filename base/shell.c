#include "base/shell.h"

void shell_put_word(struct buf *out, struct bytes text)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyz0123456789_.,";
	const char *quote = text.len ? "" : "'";

	for (size_t i = 0; i < text.len; i++)
		if (!memchr(plain, text.data[i], sizeof plain - 1))
			quote = "'";
	buf_put_text(out, quote);
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] == '\'')
			buf_put_text(out, "'\\'");
		buf_put_char(out, (char)text.data[i]);
	}
	buf_put_text(out, quote);
}
