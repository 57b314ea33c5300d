#include "tc/store/identity.h"

#include "base/os/clock.h"

#include <stdio.h>
#include <sys/random.h>

struct store_identity store_identity_draw(void)
{
	struct store_identity identity = { .state = STORE_ACTIVE };

	while (getrandom(&identity.id, sizeof identity.id, 0) !=
		       (ssize_t)sizeof identity.id ||
	       identity.id == 0)
		;
	return identity;
}

/* A counter would not do: a backup may be restored after the store has moved several times,
 * and must still count as the latest copy. */
struct store_identity store_identity_successor(const struct store_identity *of)
{
	struct store_identity next = { .id = of->id,
				       .generation = clock_wall_ms(),
				       .state = STORE_ACTIVE };

	if (next.generation <= of->generation)
		next.generation = of->generation + 1;
	if (next.generation <= of->moved_generation)
		next.generation = of->moved_generation + 1;
	return next;
}

int store_identity_check(const struct store_identity *identity,
			 const char *name, struct buf *error)
{
	if (identity->state == STORE_ACTIVE)
		return OK;
	buf_clear(error);
	if (identity->state == STORE_SEALED)
		buf_printf(
			error,
			"%s: this store is sealed, because `treaty store copy` moved it to %s; use that store (settings store and data_dir). If the copy was never used, `treaty store unseal` reverts the move",
			name, identity->moved_to);
	else if (identity->state == STORE_INCOMPLETE)
		buf_printf(
			error,
			"%s: this store is an unfinished or abandoned copy. If its source is sealed, repeat the same `treaty store copy` to finish it; otherwise use the source, and remove this store",
			name);
	else
		buf_printf(
			error,
			"%s: a later release left this store in state %d; start that release",
			name, (int)identity->state);
	return E_INVALID;
}

int64_t store_format_for(int64_t format, enum store_state state)
{
	return state == STORE_ACTIVE ? format : format + STORE_FORMAT_CLOSED;
}

int64_t store_format_of(int64_t stored)
{
	int64_t format = stored - STORE_FORMAT_CLOSED;

	return format > 0 && format < STORE_FORMAT_CLOSED ? format : stored;
}

void store_location(char out[STORE_LOCATION_MAX], struct bytes where)
{
	char *query, *schema;

	(void)snprintf(out, STORE_LOCATION_MAX, "%.*s", (int)where.len,
		       where.len > 0 ? (const char *)where.data : "");
	query = strstr(out, "://") ? strchr(out, '?') : NULL;
	if (!query)
		return;
	*query = '&';
	schema = strstr(query, "&schema=");
	if (schema) {
		size_t len = strcspn(schema + 1, "&");

		memmove(query + 1, schema + 1, len);
		*query = '?';
		query += 1 + len;
	}
	*query = '\0';
}
