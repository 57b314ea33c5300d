#ifndef BASE_INSTANT_H
#define BASE_INSTANT_H

/*
 * A point in time as text: RFC 3339, in UTC, with milliseconds.
 */

#include "base/buf.h"

/* wall_ms since 1970: "2026-12-20T18:20:39.007Z". */
void instant_put(struct buf *out, uint64_t wall_ms);
/* Reads an RFC 3339 time with any offset. A fraction of a millisecond is rounded
 * up, and a time before 1970 gives 0. False: the text is no such time. */
bool instant_read(struct bytes text, uint64_t *wall_ms);

#endif
