#ifndef RELAY_SETTING_H
#define RELAY_SETTING_H

/*
 * What may stand in the relay's configuration: names, limits and defaults, in
 * one table for the head of the file and one for its sections.
 */

#include "base/conf/setting.h"

struct relay_setting {
	const char *value; /* the default; NULL: it must be given */
	const char
		*schemes; /* for these kinds of broker alone; NULL: for all */
	struct setting s; /* .group and .reload are not used */
};

extern const struct relay_setting head_settings[];
extern const size_t n_head_settings;
extern const struct relay_setting cluster_settings[];
extern const size_t n_cluster_settings;

/* The setting of that name, or NULL. */
const struct relay_setting *relay_setting_find(const struct relay_setting *all,
					       size_t n, const char *name);

bool relay_setting_applies(const struct relay_setting *s, const char *scheme);

/* All of them as a file that could be read, with comments. */
void relay_settings_print(struct buf *out);

#endif
