#include "rm-agent/barrier/barrier_conflict.h"

#include "base/base.h"

#include <stdio.h>

static thread_local bool has_conflict;
static thread_local char reason[400];

void barrier_conflict_note(const char *why)
{
	has_conflict = true;
	(void)snprintf(reason, sizeof reason, "%s", why);
}

const char *barrier_conflict_take(void)
{
	const bool had_conflict = has_conflict;

	has_conflict = false;
	return had_conflict ? reason : NULL;
}
