#include "tc/door/seata/shared.h"

#include "base/common_key.h"

#define POSTGRESQL "jdbc:postgresql:"

/* Parses the entry at *at and advances. Splits at the last '=', because a URL may
 * contain others. False at the end. */
static bool next_entry(const char **at, struct bytes *url,
		       struct bytes *resource)
{
	const char *entry = *at + strspn(*at, " \t\n");
	size_t len = strcspn(entry, " \t\n");
	const char *equals = len ? memrchr(entry, '=', len) : NULL;
	size_t n = equals ? (size_t)(equals - entry) : len;

	*at = entry + len;
	*url = (struct bytes){ (const uint8_t *)entry, n };
	*resource = (struct bytes){ (const uint8_t *)entry + n + 1,
				    equals ? len - n - 1 : 0 };
	return len > 0;
}

static bool begins(struct bytes url, const char *with)
{
	const size_t len = strlen(with);

	return url.len > len && memcmp(url.data, with, len) == 0;
}

bool seata_shared_check(const char *setting)
{
	struct bytes url, resource;

	while (next_entry(&setting, &url, &resource))
		if (resource.len == 0 ||
		    !(begins(url, POSTGRESQL) || begins(url, "jdbc:mysql:") ||
		      begins(url, "jdbc:mariadb:")))
			return false;
	return true;
}

bool seata_shared_folds(struct bytes url)
{
	return !begins(url, POSTGRESQL);
}

struct bytes seata_shared_find(const char *setting, struct bytes url)
{
	struct bytes entry, resource;

	while (setting && next_entry(&setting, &entry, &resource))
		if (bytes_equal(entry, url))
			return resource;
	return (struct bytes){ 0 };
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
