#ifndef WIRE_ORPHAN_H
#define WIRE_ORPHAN_H

/* Why the captured rows of a completed transaction stay locked, as agents report it and the HTTP
 * API shows it. Without a reason, the outcome is unknown. */

/* The database has only a part of a committed transaction. */
#define ORPHAN_HALF_RESTORED "half_restored"
/* The rows of a completed rollback are dirty, or cannot be restored. */
#define ORPHAN_NOT_UNDONE "not_undone"

#endif
