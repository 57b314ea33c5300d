#ifndef TC_CORE_PARTS_ORPHANED_H
#define TC_CORE_PARTS_ORPHANED_H

/*
 * Lists the prepared XA branches whose outcome is unknown, and the transactions whose captured
 * rows no command will release, so that an operator finds them.
 *
 * The database is the record, not this list: an agent's recovery reports each such branch
 * in every scan, and an entry expires when the reports end. So nothing is stored, and a
 * restart refills the list. At most ORPHANED_MAX are listed; others follow as those go.
 *
 * Pure.
 */

#include "base/base.h"
#include "base/xid.h"

#define ORPHANED_MAX      1000
#define ORPHANED_TEXT_MAX 256

struct orphaned_entry {
	uint64_t gtx, branch;
	uint64_t since_wall_ms; /* of the first report */
	uint64_t expires_ms;
	char captured[XID_LEN_MAX + 1]; /* see the report */
	const char *reason;             /* likewise */
	size_t resource_len;
	uint8_t resource[ORPHANED_TEXT_MAX];
};

/* All zero is an empty list. */
struct orphaned {
	struct orphaned_entry *entries; /* by first report; some have expired */
	size_t n;
};

struct orphaned_report {
	uint64_t gtx, branch;
	/* Captured rows: their xid, which may be another coordinator's. Empty for XA. */
	struct bytes captured;
	const char *reason;    /* a constant of base/wire/orphan.h, or NULL */
	struct bytes resource; /* at most ORPHANED_TEXT_MAX */
	uint64_t now_ms, wall_ms;
	uint64_t valid_ms; /* the next report comes sooner */
};

void orphaned_fini(struct orphaned *o, const struct mem *mem);
/* Adds or renews an entry. OK or E_NOMEM. */
MUST_CHECK int orphaned_note(struct orphaned *o, const struct mem *mem,
			     const struct orphaned_report *report);

#endif
