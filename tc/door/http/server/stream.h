#ifndef TC_DOOR_HTTP_SERVER_STREAM_H
#define TC_DOOR_HTTP_SERVER_STREAM_H

/*
 * Streams of events, and exports, over libmicrohttpd: a response whose reader gives what is
 * to be said, and sleeps (its connection is suspended) when that is nothing.
 *
 * Rules
 * -----
 *  - A stream is asleep, or has said something that the client does not have
 *    yet. Only who is asleep is told anything, so at most one answer's worth
 *    of text is kept for each.
 *  - Who does not take what was said within request_ms is cut off: then its
 *    connection is one of those that http.c closes for being late. Little of
 *    it hides in the kernel (SO_SNDBUF), and a client that is gone without a
 *    word is given up there after the same time (TCP_USER_TIMEOUT).
 *  - The library does not look at a sleeping connection. Whether its client
 *    has hung up is asked here, every GONE_MS.
 *  - Every GONE_MS it is asked, too, whether who listens still may: a session
 *    that is over, a token that was removed end the stream.
 *  - Who is not sure to lead its group tells nothing, until it is.
 *  - Nothing here is done by a thread, and nothing while nobody listens.
 */

#include "tc/door/http/server/serve.h"

/* The response of a call whose answer is a stream; NULL: no memory. The stream
 * is open from then on, until http_stream_end(). */
struct MHD_Response *http_stream_begin(struct call *call);
/* The call is over. */
void http_stream_end(struct call *call);

/* Something may have happened; in every turn. */
void http_streams_notice(struct http_door *d);
/* Tell those who are asleep what is due, before MHD_run(). */
void http_streams_tend(struct http_door *d);
/* Say farewell to all and let nobody sleep. */
void http_streams_close(struct http_door *d);

#endif
