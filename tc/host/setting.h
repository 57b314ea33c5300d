#ifndef TC_HOST_SETTING_H
#define TC_HOST_SETTING_H

/*
 * The table of settings: each is one row, and flags, environment, file, help,
 * the shipped treaty.conf and the checks all come out of it.
 */

#include "base/conf/setting.h"
#include "tc/host/config.h"

extern const struct setting settings[];
extern const size_t n_settings;

/* '-' and '_' are the same in a name. NULL if there's none. */
const struct setting *setting_find(struct bytes name);
/* The treaty.conf that 0.9.0 installs sets these, and an upgrade keeps that file. So they
 * are skipped, whatever their value. */
bool setting_is_removed(struct bytes name);

#endif
