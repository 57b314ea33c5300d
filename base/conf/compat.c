#include "base/conf/compat.h"

#include "base/log.h"

#include <stdlib.h>

enum compat compat_parse(struct bytes value)
{
	static const char *const names[] = {
		[COMPAT_0_3] = "0.3", [COMPAT_0_4] = "0.4",
		[COMPAT_0_5] = "0.5", [COMPAT_0_6] = "0.6",
		[COMPAT_0_7] = "0.7", [COMPAT_0_8] = "0.8"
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
