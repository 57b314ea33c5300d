#include "tc/door/seata/shared.h"

#include "base/bytes.h"
#include "base/common_key.h"

#define POSTGRESQL "jdbc:postgresql:"

/*
 * The offset of the '=' that ends an entry's URL, or `len`. Both sides may contain others:
 * the URL in "?name=value" and "address=(host=db)", and MariaDB's server id is base64.
 */
static size_t url_len(const char *entry, size_t len)
{
	bool in_parentheses = false, in_parameter_name = false;

	for (size_t i = 0; i < len; i++) {
		const char c = entry[i];

		if (c == '(' || c == ')')
			in_parentheses = c == '(';
		else if (c == '?' || c == '&')
			in_parameter_name = true;
		else if (c == '=' && in_parameter_name)
			in_parameter_name = false;
		else if (c == '=' && !in_parentheses && entry[i + 1] != '(')
			return i;
	}
	return len;
}

/* Parses the entry at *at and advances. False at the end. */
static bool parse_entry(const char **at, struct bytes *url,
			struct bytes *resource)
{
	const char *entry = *at + strspn(*at, " \t\n,;");
	size_t len = strcspn(entry, " \t\n");
	size_t n = url_len(entry, len);

	/* A comma or semicolon behind the resource also ends the entry. */
	for (size_t i = n; i < len; i++)
		if (strchr(",;", entry[i]) &&
		    (i + 1 == len || strncmp(entry + i + 1, "jdbc:", 5) == 0))
			len = i;
	*at = entry + len;
	*url = (struct bytes){ (const uint8_t *)entry, n };
	*resource = (struct bytes){ (const uint8_t *)entry + n + 1,
				    n < len ? len - n - 1 : 0 };
	return len > 0;
}

static bool begins(struct bytes url, const char *with)
{
	const size_t len = strlen(with);

	return url.len > len && memcmp(url.data, with, len) == 0;
}

static bool is_usable(struct bytes url, struct bytes resource)
{
	return resource.len > 0 &&
	       (begins(url, POSTGRESQL) || begins(url, "jdbc:mysql:") ||
		begins(url, "jdbc:mariadb:"));
}

/* Like parse_entry(), but skips unusable entries. */
static bool next_entry(const char **at, struct bytes *url,
		       struct bytes *resource)
{
	while (parse_entry(at, url, resource))
		if (is_usable(*url, *resource))
			return true;
	return false;
}

/* True if every word, split at its last '=', is usable. Deployed settings rely on this. */
static bool is_tolerated(const char *at)
{
	while (*(at += strspn(at, " \t\n"))) {
		const struct bytes word = { (const uint8_t *)at,
					    strcspn(at, " \t\n") };
		const char *equals = memrchr(at, '=', word.len);
		const size_t n = equals ? (size_t)(equals - at) : 0;

		if (!is_usable((struct bytes){ word.data, n },
			       bytes_from(word, n + 1)))
			return false;
		at += word.len;
	}
	return true;
}

bool seata_shared_check(const char *setting)
{
	struct bytes url, resource;

	for (const char *at = setting; parse_entry(&at, &url, &resource);)
		if (!is_usable(url, resource))
			return is_tolerated(setting);
	return true;
}

/* Only a hint, because an agent may give its resource any name. */
static bool looks_mistyped(struct bytes resource)
{
	return strchr("\"'=", resource.data[0]) || begins(resource, "seata:") ||
	       bytes_equal(resource, BYTES("RESOURCE"));
}

/* True if a comma or semicolon in the text ends it or precedes a URL, so that it was
 * probably meant to separate entries. */
static bool has_stray_separator(struct bytes text)
{
	bool separated = false;

	for (size_t i = 0; i < text.len; i++) {
		separated |= strchr(",;", text.data[i]) != NULL;
		if (separated && begins(bytes_from(text, i), "://"))
			return true;
	}
	return separated && strchr(",;", text.data[text.len - 1]);
}

size_t seata_shared_suspect(const char *setting, size_t after)
{
	struct bytes url, resource;

	for (size_t n = 1; setting && parse_entry(&setting, &url, &resource);
	     n++)
		if (n > after &&
		    (!is_usable(url, resource) || looks_mistyped(resource) ||
		     has_stray_separator(url) || has_stray_separator(resource)))
			return n;
	return 0;
}

struct bytes seata_shared_shadowed(const char *setting)
{
	struct bytes url, resource;

	for (const char *at = setting; at && next_entry(&at, &url, &resource);)
		if (!bytes_equal(seata_shared_find(setting, url), resource))
			return resource;
	return (struct bytes){ 0 };
}

bool seata_shared_folds(struct bytes url)
{
	return !begins(url, POSTGRESQL);
}

/* NUL at the parameters. Java clients register some host lists with '|' for ','. */
static uint8_t url_char(struct bytes url, size_t i)
{
	if (i == url.len || url.data[i] == '?')
		return '\0';
	return url.data[i] == '|' ? ',' : url.data[i];
}

static bool same_database(struct bytes a, struct bytes b)
{
	for (size_t i = 0; url_char(a, i) == url_char(b, i); i++)
		if (url_char(a, i) == '\0')
			return true;
	return false;
}

struct bytes seata_shared_find(const char *setting, struct bytes url)
{
	struct bytes entry, resource, found = { 0 };

	while (setting && next_entry(&setting, &entry, &resource)) {
		if (bytes_equal(entry, url))
			return resource;
		if (found.len == 0 && same_database(entry, url))
			found = resource;
	}
	return found;
}

const struct bytes *seata_shared_resources(const char *setting,
					   struct arena *arena, size_t *n)
{
	struct bytes url, resource, *all;
	const char *at = setting;
	size_t count = 0;

	*n = 0;
	while (at && next_entry(&at, &url, &resource))
		count++;
	all = count > 0 ? arena_array(arena, count, sizeof *all) : NULL;
	while (all && next_entry(&setting, &url, &resource))
		all[(*n)++] = resource;
	return all;
}

static bool is_shared(const char *setting, struct bytes resource)
{
	struct bytes url, one;

	while (setting && next_entry(&setting, &url, &one))
		if (bytes_equal(one, resource))
			return true;
	return false;
}

bool seata_shared_misses(const char *setting, const struct request *rq)
{
	bool rows = false;

	if (rq->type != RQ_REGISTER || rq->mode != MODE_AT ||
	    !is_shared(setting, rq->resource))
		return false;
	for (size_t i = 0; i < rq->n_lock_keys; i++) {
		if (common_key_is(rq->lock_keys[i]))
			return false;
		rows = rows || lock_key_is_row(rq->lock_keys[i]);
	}
	return rows;
}
