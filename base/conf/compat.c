#include "base/conf/compat.h"

#include "base/log.h"

#include <stdlib.h>

/* The first level of each behaviour. A test compares this with the upgrade page. */
static const enum compat since[BEHAVIOURS] = {
	[REFUSES_UNBOUND_WRITES] = COMPAT_0_9,
	[WAITS_FOR_KEYS] = COMPAT_0_9,
	[RELIES_ON_DETECTOR] = COMPAT_0_9,
	[KEEPS_ROW_LOCKS] = COMPAT_0_9,
	[RUNS_TRIES_OUTSIDE] = COMPAT_0_9,
	[OUTSIDE_RESPECTS_LOCKS] = COMPAT_0_9,
	[CONFLICTS_BEHIND_WAITING_DDL] = COMPAT_0_8,
	[ASKS_FOR_RECEIPTS] = COMPAT_0_7,
	[KEEPS_XA_SETTINGS] = COMPAT_0_7,
	[REFUSES_SECOND_XA_BRANCH] = COMPAT_0_7,
	[CLOSES_OPEN_XA_BRANCH] = COMPAT_0_7,
	[FREES_DETACHED_XA_CONNECTION] = COMPAT_0_7,
	[LEAVES_FORGOTTEN_XA_BRANCH] = COMPAT_0_7,
	[SPARES_OTHER_WRITERS] = COMPAT_0_6,
	[HANGS_ON_EARLY_COMPLETION] = COMPAT_0_5,
	[AWAITS_RESOLUTION] = COMPAT_0_5,
	[REVOKES_DEFAULT_PRIVILEGES] = COMPAT_0_5,
	[STOPS_ON_READ_ONLY_SERVERS] = COMPAT_0_5,
	[BOUNDS_WAIT_WITH_LOCKS] = COMPAT_0_5,
	[KEEPS_ID_COUNTERS] = COMPAT_0_5,
	[BOUNDS_WAIT_FOR_REPEATS] = COMPAT_0_5,
	[COMPARES_SAGA_STARTS] = COMPAT_0_4,
};

bool compat_has(enum compat level, enum behaviour behaviour)
{
	/* Without a row, every level would have it. */
	REQUIRE(behaviour < BEHAVIOURS && since[behaviour] > COMPAT_0_3);
	return level >= since[behaviour];
}

bool compat_has_all(enum compat level)
{
	return level >= compat_parse(bytes_of(COMPAT_NEWEST_NAME));
}

enum compat compat_parse(struct bytes value)
{
	static const char *const names[] = {
		[COMPAT_0_3] = "0.3", [COMPAT_0_4] = "0.4",
		[COMPAT_0_5] = "0.5", [COMPAT_0_6] = "0.6",
		[COMPAT_0_7] = "0.7", [COMPAT_0_8] = "0.8",
		[COMPAT_0_9] = "0.9"
	};

	for (size_t i = 0; i < ARRAY_LEN(names); i++)
		if (bytes_equal(value, bytes_of(names[i])))
			return (enum compat)i;
	return COMPAT_0_5;
}

enum compat compat_from_env(void)
{
	const char *value = getenv("TREATY_COMPAT");

	return compat_parse(bytes_of(value ? value : ""));
}

enum compat compat_strict(void)
{
	return COMPAT_0_9;
}

const char *compat_ignored_value(void)
{
	const char *value = getenv("TREATY_COMPAT");

	if (!value || !*value || strcmp(value, "0.5") == 0)
		return NULL;
	return compat_parse(bytes_of(value)) == COMPAT_0_5 ? value : NULL;
}

void compat_log_ignored(void)
{
	const char *value = compat_ignored_value();

	if (value)
		LOG_WARN(COMPAT_IGNORED, LOG_S("value", value));
}
