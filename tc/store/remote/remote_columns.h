#ifndef TC_STORE_REMOTE_REMOTE_COLUMNS_H
#define TC_STORE_REMOTE_REMOTE_COLUMNS_H

/*
 * The entries of a window as columns, as remote_sql.h wants them: for one transaction
 * after another, so that none outgrows what a server takes at once.
 *
 *   struct list *next = m->base.behind->entries.next;
 *   while (next != &m->base.behind->entries) {
 *           rc = remote_columns_init(&f, m, &next);
 *           …
 *           remote_columns_fini(&f);
 *   }
 *
 * An entry longer than REMOTE_LONG goes whole, as batch.h has it, into the pieces of
 * .put_long, if the kind has that; its own row is left without its texts.
 */

#include "tc/store/remote/remote_checkpointer.h"

#define REMOTE_LONG    (1u << 20)  /* bytes; a piece has that many, too */
#define REMOTE_PORTION (32u << 20) /* then the next transaction begins */

enum {
	GONE, /* ids, a column for each table */
	PUT_TABLE = GONE + ROW_TABLES,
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
	LONG_TABLE,
	LONG_ID,
	LONG_PART,
	LONG_BODY,
	REMOTE_COLUMNS,
};

struct remote_columns {
	struct remote_column c[REMOTE_COLUMNS];
	size_t size;      /* of the entries, bytes */
	uint64_t stories; /* lines that are in rows of the archive */
};

/* From *next on, which then stands behind the last one that found room. To be given to
 * remote_columns_fini() in any case. E_NOMEM. */
MUST_CHECK int remote_columns_init(struct remote_columns *f,
				   struct remote_checkpointer *m,
				   struct list **next);
void remote_columns_fini(struct remote_columns *f);

#endif
