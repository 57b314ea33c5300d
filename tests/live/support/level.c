#include "tests/live/support/level.h"

#include "base/base.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define NEWEST "0.9"

static const char *variable_or(const char *name, const char *otherwise)
{
	const char *value = getenv(name);

	return value && *value ? value : otherwise;
}

__attribute__((constructor)) void level_reset(void)
{
	static const char *const levels[] = { "unset", "0.5", "0.6",
					      "0.7",   "0.8", NEWEST };
	const char *level = variable_or("LEVEL", NEWEST);
	const bool reads_are_known =
		level_reads_wait() ||
		strcmp(variable_or("READS", ""), "undecided") == 0;

	REQUIRE(unsetenv("TREATY_COORDINATOR_URL") == 0);
	for (size_t i = 0; i < ARRAY_LEN(levels); i++)
		if (reads_are_known && strcmp(level, levels[i]) == 0) {
			level_set(level);
			return;
		}
	(void)fputs("LEVEL must be unset or from 0.5 to " NEWEST
		    ", and READS must be wait or undecided\n",
		    stderr);
	exit(2);
}

void level_set(const char *level)
{
	if (strcmp(level, "unset") == 0)
		REQUIRE(unsetenv("TREATY_COMPAT") == 0);
	else
		REQUIRE(setenv("TREATY_COMPAT", level, 1) == 0);
}

bool level_has(const char *since)
{
	return strverscmp(variable_or("TREATY_COMPAT", "0.5"), since) >= 0;
}

bool level_reads_wait(void)
{
	return strcmp(variable_or("READS", "wait"), "wait") == 0;
}

bool level_is_native(void)
{
	return strcmp(variable_or("CAPTURE_NATIVE", ""), "yes") == 0;
}

const char *level_variables(void)
{
	static char text[60];
	const char *level = variable_or("LEVEL", "");

	(void)snprintf(text, sizeof text, "%s%s%s%s%s", *level ? "LEVEL=" : "",
		       level, *level ? " " : "",
		       level_reads_wait() ? "" : "READS=undecided ",
		       level_is_native() ? "CAPTURE_NATIVE=yes " : "");
	return text;
}
