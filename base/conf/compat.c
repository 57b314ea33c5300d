#include "base/conf/compat.h"

#include <stdlib.h>
#include <string.h>

#define BLANKS " \t\r\n"

const char *compat_refusal(void)
{
	const char *rest = getenv(COMPAT_VARIABLE);

	if (!rest)
		return NULL;
	rest += strspn(rest, BLANKS);
	if (strncmp(rest, "0.9", 3) == 0)
		rest += 3;
	if (rest[strspn(rest, BLANKS)] == '\0')
		return NULL;
	return COMPAT_VARIABLE
		" asks for a behaviour that Treaty no longer has; follow the upgrade steps in the changelog, and unset it";
}
