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

/* An empty or unknown value gives COMPAT_0_5, in every later release too. */
enum compat compat_parse(struct bytes value);
enum compat compat_from_env(void);

#endif
