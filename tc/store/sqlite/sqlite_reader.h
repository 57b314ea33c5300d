#ifndef TC_STORE_SQLITE_SQLITE_READER_H
#define TC_STORE_SQLITE_SQLITE_READER_H

/* What the files of the reader share. */

#include "tc/store/sqlite/sqlite_impl.h"
#include "tc/store/sqlite/store_reader.h"

struct store_reader {
	struct store_sqlite s; /* its path, connection and story only */
	int format;
	bool has[ROW_TABLES];
	bool has_audit;
	bool torn; /* the last batches are damaged */
};

/* Ask `watch` every now and then whether to go on; NULL: no more. */
void sqlite_watch(struct store_sqlite *s, const struct store_watch *watch);
/* As sqlite_refuse(), or E_CLOSED if it was the watch who stopped it. */
int sqlite_watched(struct store_sqlite *s, const char *doing);

#endif
