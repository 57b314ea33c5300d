#include "base/shell.h"

void shell_put_quoted(struct buf *out, struct bytes text)
{
	buf_put_char(out, '\'');
	for (size_t i = 0; i < text.len; i++) {
		if (text.data[i] == '\'')
			buf_put_text(out, "'\\'");
		buf_put_char(out, (char)text.data[i]);
	}
	buf_put_char(out, '\'');
}

void shell_put_word(struct buf *out, struct bytes text)
{
	static const char plain[] = "abcdefghijklmnopqrstuvwxyz"
				    "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
				    "0123456789-._:/@%+=,";
	bool is_plain = text.len > 0;

	for (size_t i = 0; is_plain && i < text.len; i++)
		is_plain = memchr(plain, text.data[i], sizeof plain - 1);
	if (is_plain)
		buf_put(out, text);
	else
		shell_put_quoted(out, text);
}
