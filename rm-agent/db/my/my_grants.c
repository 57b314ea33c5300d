#include "rm-agent/db/my/my_grants.h"

#include <strings.h>

/* 64 characters of up to 4 bytes. */
#define NAME_BYTES_MAX 256

struct granted_name {
	bool is_all; /* an unquoted "*" */
	size_t len;
	uint8_t text[NAME_BYTES_MAX];
};

static bool skip_text(struct bytes *rest, const char *text)
{
	if (!bytes_has_prefix(*rest, bytes_of(text)))
		return false;
	rest->data += strlen(text);
	rest->len -= strlen(text);
	return true;
}

static uint8_t take_byte(struct bytes *rest)
{
	rest->len--;
	return *rest->data++;
}

/* The quotes depend on sql_mode and sql_quote_show_create. False if it is no name. */
static bool read_name(struct bytes *rest, struct granted_name *out)
{
	const char *quote = skip_text(rest, "`")    ? "`"
			    : skip_text(rest, "\"") ? "\""
						    : NULL;

	out->len = 0;
	out->is_all = !quote && skip_text(rest, "*");
	while (!out->is_all && rest->len > 0 && out->len < NAME_BYTES_MAX) {
		if (!quote && strchr(". ,)", rest->data[0]))
			return out->len > 0;
		if (quote && skip_text(rest, quote) &&
		    !bytes_has_prefix(*rest, bytes_of(quote)))
			return true;
		out->text[out->len++] = take_byte(rest);
	}
	return out->is_all;
}

/* Reads "A, B (column), C ON ". False if it lacks the privilege or grants a role. */
static bool read_privileges(struct bytes *rest, const char *privilege)
{
	struct granted_name column;
	bool has = false;

	do {
		const bool named = skip_text(rest, privilege) ||
				   skip_text(rest, "ALL PRIVILEGES");

		has |= named && (bytes_has_prefix(*rest, BYTES(",")) ||
				 bytes_has_prefix(*rest, BYTES(" ON ")));
		while (rest->len > 0 && rest->data[0] != ',') {
			if (skip_text(rest, " ON "))
				return has;
			if (strchr("`\"'", rest->data[0]))
				return false;
			if (take_byte(rest) != '(')
				continue;
			while (read_name(rest, &column) &&
			       skip_text(rest, ", "))
				;
			if (!skip_text(rest, ")"))
				return false;
		}
	} while (skip_text(rest, ", ") || skip_text(rest, ","));
	return false;
}

static bool is_name(const struct granted_name *n, struct bytes name,
		    bool is_pattern)
{
	size_t k = 0;

	for (size_t i = 0; i < n->len; i++, k++) {
		i += is_pattern && n->text[i] == '\\' && i + 1 < n->len;
		if (k == name.len || n->text[i] != name.data[k])
			return false;
	}
	return k == name.len;
}

bool my_grants_allow(const struct my_grants *g, const char *privilege,
		     struct bytes schema, struct bytes table)
{
	bool global = false, revoked = false;

	for (size_t i = 0; i < g->lines.n_rows; i++) {
		struct bytes rest = db_value(&g->lines, i, 0).data;
		const bool revokes = skip_text(&rest, "REVOKE ");
		struct granted_name database, object;

		if ((!revokes && !skip_text(&rest, "GRANT ")) ||
		    !read_privileges(&rest, privilege) ||
		    !read_name(&rest, &database) || !skip_text(&rest, ".") ||
		    !read_name(&rest, &object))
			continue;
		if (revokes) /* in any case, for lower_case_table_names */
			revoked |= schema.len == 0 ||
				   (database.len == schema.len &&
				    strncasecmp((const char *)database.text,
						(const char *)schema.data,
						schema.len) == 0);
		else if (database.is_all)
			global = true;
		else if (schema.len > 0 &&
			 is_name(&database, schema,
				 object.is_all && !g->literal_names) &&
			 (object.is_all || is_name(&object, table, false)))
			return true;
	}
	return global && !revoked;
}
