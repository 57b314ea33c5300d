#ifndef TC_STORE_REMOTE_REMOTE_COLUMNS_H
#define TC_STORE_REMOTE_REMOTE_COLUMNS_H

/*
 * Turns the entries of a window into the column arrays of remote_sql.h, one portion for each
 * transaction, so that none exceeds what a server accepts.
 *
 *   struct list *next = m->base.behind->entries.next;
 *   while (next != &m->base.behind->entries) {
 *           rc = remote_columns_init(&f, m, &next);
 *           …
 *           remote_columns_fini(&f);
 *   }
 *
 * If the dialect has .put_long, a record longer than REMOTE_LONG is stored there in pieces,
 * encoded as in batch.h, and its own row is left without its texts.
 */

#include "tc/store/remote/remote_checkpointer.h"

#define REMOTE_LONG    (1u << 20)  /* bytes; also the size of a piece */
#define REMOTE_PORTION (32u << 20) /* bytes per transaction */

enum {
	GONE, /* ids, a column for each table */
	CHANGED = GONE +
		  ROW_TABLES, /* likewise: those, and the ones to be replaced */
	PUT_TABLE = CHANGED + ROW_TABLES,
	PUT_ID,
	PUT_OF_GTX,
	PUT_STATUS,
	PUT_NAME,
	PUT_CHANGED,
	PUT_SUM,
	PUT_BODY,
	END_GTX,
	END_STATUS,
	END_KIND,
	END_MARK,
	END_BRANCHES,
	END_BEGAN,
	END_ENDED,
	END_NAME,
	END_APPLICATION,
	END_SUMMARY,
	END_DETAIL,
	END_UNCONFIRMED,
	END_LINES,
	END_STORY,
	LINE_GTX,
	LINE_PLACE,
	LINE_KIND,
	LINE_BODY,
	AUDIT_ID,
	AUDIT_WALL,
	AUDIT_BRANCH,
	AUDIT_ERR,
	AUDIT_ACTOR,
	AUDIT_ACTION,
	AUDIT_XID,
	AUDIT_REASON,
	AUDIT_DETAIL,
	KEY_SEQ,
	KEY_HASH,
	KEY_GTX,
	KEY_ENDED,
	KEY_SUM,
	KEY_BODY,
	LONG_TABLE,
	LONG_ID,
	LONG_PART,
	LONG_BODY,
	REMOTE_COLUMNS,
};

struct remote_columns {
	struct remote_column c[REMOTE_COLUMNS];
	size_t size;        /* of the entries, bytes */
	uint64_t checksums; /* the sum of PUT_SUM */
	uint64_t stories;   /* history lines that went into archive rows */
};

/* Fills the columns from *next on, and advances *next past the last entry that fits.
 * E_NOMEM; call remote_columns_fini() in either case. */
MUST_CHECK int remote_columns_init(struct remote_columns *f,
				   struct remote_checkpointer *m,
				   struct list **next);
void remote_columns_fini(struct remote_columns *f);

#endif
