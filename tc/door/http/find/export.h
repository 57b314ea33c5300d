#ifndef TC_DOOR_HTTP_FIND_EXPORT_H
#define TC_DOOR_HTTP_FIND_EXPORT_H

/*
 * GET /api/v1/export/transactions and …/audit: a whole list as CSV or as one JSON
 * document. server/stream.c asks for the next page when the client has taken the last
 * one, so an export holds one page in memory and takes one page's time of each loop
 * iteration.
 *
 * The last bytes of the document say whether it is complete, because a proxy may hide
 * that the transfer was broken off. In CSV that is the last row's cell end_of_export.
 *
 * No socket and no clock in here.
 */

#include "tc/door/http/api.h"

struct http_export;

enum export_progress {
	EXPORT_GOES_ON,
	EXPORT_COMPLETE,
	EXPORT_FAILED, /* the document says why; break off the transfer behind it */
};

/* Appends the next part. That is nothing while the store works, or if it found no row. */
enum export_progress http_export_next(struct http_export *x, struct buf *out);
/* When http_export_next() is wanted; the store's answer makes that earlier. */
uint64_t http_export_due(const struct http_export *x);
/* Appends the end of a document that stays incomplete. `why` has no quotes or commas. */
void http_export_abandon(struct http_export *x, const char *why,
			 struct buf *out);
/* The value of the header Content-Disposition. */
const char *http_export_disposition(const struct http_export *x);
/* x itself is in the call's arena. */
void http_export_fini(struct http_export *x);

#endif
