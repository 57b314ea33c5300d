#ifndef BASE_CONF_COMPAT_H
#define BASE_CONF_COMPAT_H

/*
 * The release whose defaults a program asks for, by TREATY_COMPAT or the header
 * Treaty-Compat. docs/operate/upgrade.md lists what each value changes.
 */

#include "base/base.h"

enum compat {
	COMPAT_0_3,
	COMPAT_0_4,
	COMPAT_0_5,
	COMPAT_0_6,
	COMPAT_0_7,
	COMPAT_0_8
};

#define COMPAT_NEWEST_NAME "0.8"
#define COMPAT_PAGE        "docs/operate/upgrade.md"
/* For every message that recommends a level. */
#define COMPAT_HINT "TREATY_COMPAT=" COMPAT_NEWEST_NAME " (see " COMPAT_PAGE ")"
#define COMPAT_IGNORED                                                         \
	"TREATY_COMPAT has an unknown value, which is ignored; new programs set " COMPAT_HINT

/* An empty or unknown value gives COMPAT_0_5, in every later release too. */
enum compat compat_parse(struct bytes value);
enum compat compat_from_env(void);

/* The value of TREATY_COMPAT if it is neither empty nor known, else NULL. */
const char *compat_ignored_value(void);
/* Logs a warning if there is such a value. */
void compat_log_ignored(void);

#endif
