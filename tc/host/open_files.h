#ifndef TC_HOST_OPEN_FILES_H
#define TC_HOST_OPEN_FILES_H

/*
 * Divides the limit on open files, so that no number of clients or calls can take
 * the descriptors that the store needs.
 */

#include "tc/door/budget.h"
#include "tc/host/config.h"

struct open_files {
	struct connection_budget connections;
	size_t calls_max; /* the setting, or less */
};

/* Raises the soft limit to the hard one, and warns if a setting does not fit. */
struct open_files open_files_divide(const struct config *config);

#endif
