#include "undo/json.h"

#include "base/json.h"
#include "base/utf8.h"
#include "undo/mysql_text.h"

#include <cjson/cJSON.h>
#include <sodium.h>

/* ---- writing ---- */

/* The whole of it can stand in a string, and come back as a C string. */
static bool is_text(struct bytes b)
{
	return utf8_valid(b) && (b.len == 0 || !memchr(b.data, 0, b.len));
}

void json_put_string(struct buf *out, struct bytes text)
{
	buf_put_char(out, '"');
	json_put_escaped(out, text);
	buf_put_char(out, '"');
}

/* sodium's base64 takes as long for each letter, which is what secrets need and
 * long for megabytes. Only the last group goes there, which may be padded. */
static const char letters[] =
	"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

static void put_base64(struct buf *out, struct bytes b)
{
	size_t last = b.len > 0 ? (b.len - 1) / 3 * 3 : 0;
	char text[4 * 256];

	for (size_t i = 0; i < last;) {
		size_t n = 0;

		for (; i < last && n < sizeof text; i += 3, n += 4) {
			const uint8_t *p = b.data + i;

			text[n] = letters[p[0] >> 2];
			text[n + 1] = letters[(p[0] & 3) << 4 | p[1] >> 4];
			text[n + 2] = letters[(p[1] & 15) << 2 | p[2] >> 6];
			text[n + 3] = letters[p[2] & 63];
		}
		buf_put(out, (struct bytes){ (uint8_t *)text, n });
	}
	if (b.len > 0)
		buf_put_text(out,
			     sodium_bin2base64(text, sizeof text, b.data + last,
					       b.len - last,
					       sodium_base64_VARIANT_ORIGINAL));
}

static void put_member(struct buf *out, struct bytes b, bool as_text)
{
	if (as_text) {
		buf_put_text(out, "\"text\":");
		json_put_string(out, b);
	} else {
		buf_put_text(out, "\"base64\":\"");
		put_base64(out, b);
		buf_put_char(out, '"');
	}
}

void json_put_value(struct buf *out, enum value_type class, struct value v)
{
	bool as_text = v.type != VALUE_BYTES && is_text(v.data);

	if (v.type == VALUE_NULL) {
		buf_put_text(out, "null");
	} else if (as_text && v.type == class) {
		json_put_string(out, v.data);
	} else {
		struct bytes stored = mysql_text_literal(v);
		struct bytes text = mysql_text_plain(v).data;

		buf_put_char(out, '{');
		if (v.type != class)
			buf_printf(out, "\"type\":\"%s\",",
				   value_type_name(v.type));
		if (stored.len > 0 && is_text(text)) {
			put_member(out, text, true);
			buf_put_text(out, ",\"stored\":");
			json_put_string(out, stored);
		} else {
			put_member(out, v.data, as_text);
		}
		buf_put_char(out, '}');
	}
}

void json_put_bytes(struct buf *out, struct bytes b)
{
	json_put_value(out, VALUE_TEXT, (struct value){ VALUE_TEXT, b });
}

/* ---- reading ---- */

/* The end of the string that begins at `at`, in valid JSON. */
static size_t string_end(struct bytes json, size_t at)
{
	for (at++; json.data[at] != '"';) {
		struct bytes rest = { json.data + at, json.len - at };

		if (rest.data[0] == '\\')
			at += 2;
		else if (rest.data[0] == 0x7f)
			at++;
		else
			at += rest.data[0] < 0x80 ? utf8_plain(rest)
						  : utf8_beyond_ascii(rest);
	}
	return at;
}

/* cJSON may know numbers of up to 62 characters only; nobody writes longer. */
static bool has_long_number(struct bytes json)
{
	size_t n = 0;

	for (size_t i = 0; i < json.len && n < 63; i++) {
		uint8_t c = json.data[i];

		if (c == '"')
			i = string_end(json, i);
		n = c && strchr("+-.0123456789eE", c) ? n + 1 : 0;
	}
	return n == 63;
}

int json_parse(struct bytes text, cJSON **out)
{
	cJSON *root;

	if (!json_valid(text) || !json_text_whole(text) ||
	    has_long_number(text))
		return E_INVALID;
	root = cJSON_ParseWithLength((const char *)text.data, text.len);
	if (!root)
		return E_NOMEM;
	*out = root;
	return OK;
}

static bool get_groups(const char *text, size_t n, uint8_t *bin)
{
	uint8_t means[256];
	uint32_t wrong = 0;

	memset(means, 0xff, sizeof means);
	for (uint8_t i = 0; i < 64; i++)
		means[(uint8_t)letters[i]] = i;
	for (const uint8_t *p = (const uint8_t *)text; n > 0; n--, p += 4) {
		uint32_t a = means[p[0]], b = means[p[1]], c = means[p[2]],
			 d = means[p[3]], v = a << 18 | b << 12 | c << 6 | d;

		wrong |= a | b | c | d;
		*bin++ = (uint8_t)(v >> 16);
		*bin++ = (uint8_t)(v >> 8);
		*bin++ = (uint8_t)v;
	}
	return wrong < 64;
}

static int get_base64(const char *text, struct arena *arena, struct bytes *out)
{
	size_t len = strlen(text), groups = len > 4 ? (len - 1) / 4 : 0, n = 0;
	uint8_t *bin = arena_alloc(arena, len / 4 * 3 + 3);

	if (!bin)
		return E_NOMEM;
	if (!get_groups(text, groups, bin) ||
	    sodium_base642bin(bin + 3 * groups, 3, text + 4 * groups,
			      len - 4 * groups, NULL, &n, NULL,
			      sodium_base64_VARIANT_ORIGINAL) != 0)
		return E_INVALID;
	*out = (struct bytes){ bin, 3 * groups + n };
	return OK;
}

static int append_stored(const cJSON *stored, struct arena *arena,
			 struct value *v)
{
	struct buf both;

	if (!cJSON_IsString(stored))
		return E_INVALID;
	buf_init(&both, &arena->as_mem);
	buf_put(&both, v->data);
	buf_put_u8(&both, MYSQL_TEXT_MARK);
	buf_put_text(&both, stored->valuestring);
	if (buf_error(&both) != OK)
		return E_NOMEM;
	v->data = buf_bytes(&both);
	return mysql_text_literal(*v).len > 0 ? OK : E_INVALID;
}

static int get_tagged(const cJSON *node, enum value_type class,
		      struct arena *arena, struct value *out)
{
	const cJSON *type = cJSON_GetObjectItemCaseSensitive(node, "type");
	const cJSON *text = cJSON_GetObjectItemCaseSensitive(node, "text");
	const cJSON *b64 = cJSON_GetObjectItemCaseSensitive(node, "base64");
	const cJSON *stored = cJSON_GetObjectItemCaseSensitive(node, "stored");
	struct value v = { class, { 0 } };
	int rc = OK;

	if (type && (!cJSON_IsString(type) ||
		     value_type_parse(bytes_of(type->valuestring), &v.type)))
		return E_INVALID;
	if (v.type == VALUE_NULL || !text == !b64)
		return E_INVALID;
	if (!cJSON_IsString(text ? text : b64))
		return E_INVALID;
	if (text)
		v.data = bytes_of(text->valuestring);
	else
		rc = get_base64(b64->valuestring, arena, &v.data);
	if (rc == OK && stored)
		rc = append_stored(stored, arena, &v);
	if (rc == OK)
		*out = v;
	return rc;
}

int json_get_value(const cJSON *node, enum value_type class,
		   struct arena *arena, struct value *out)
{
	if (cJSON_IsNull(node)) {
		*out = (struct value){ 0 };
		return OK;
	}
	if (cJSON_IsObject(node))
		return get_tagged(node, class, arena, out);
	if (!cJSON_IsString(node) || class == VALUE_NULL ||
	    class == VALUE_BYTES)
		return E_INVALID;
	*out = (struct value){ class, bytes_of(node->valuestring) };
	return OK;
}

int json_get_bytes(const cJSON *node, struct arena *arena, struct bytes *out)
{
	struct value v;
	int rc;

	if (!node)
		return E_INVALID;
	rc = json_get_value(node, VALUE_TEXT, arena, &v);
	if (rc != OK)
		return rc;
	if (v.type != VALUE_TEXT)
		return E_INVALID;
	*out = v.data;
	return OK;
}
