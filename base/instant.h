#ifndef BASE_INSTANT_H
#define BASE_INSTANT_H

/*
 * Time as text. A point in time is RFC 3339, in UTC, with milliseconds.
 */

#include "base/buf.h"

/* wall_ms since 1970: "2026-12-20T18:20:39.007Z". */
void instant_put(struct buf *out, uint64_t wall_ms);
/* Reads an RFC 3339 time with any offset. A fraction of a millisecond is rounded
 * up, and a time before 1970 gives 0. False: the text is no such time. */
bool instant_read(struct bytes text, uint64_t *wall_ms);
/* Reads a duration as the CLI and the console show it: "500ms", "1.25s", "2m16s", "4m 46s",
 * "2小时 5分钟". A fraction of a millisecond is dropped. False also above `max_ms`. */
bool duration_read(struct bytes text, uint64_t max_ms, uint64_t *ms);

#endif
