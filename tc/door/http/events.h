#ifndef TC_DOOR_HTTP_EVENTS_H
#define TC_DOOR_HTTP_EVENTS_H

/*
 * GET /api/v1/events: what is said to those who listen (server-sent events),
 * and when. How it gets to them is http/stream.c's business.
 *
 *   overview      how much there is, {"state","core","unfinished"}: the first
 *                 thing that is said, and again when any of it has changed
 *   changed       which pages would now look different
 *   transaction   ?xid=…: where that one is; at first, and on every change
 *   gone          it is not unfinished any more
 *   me            the user has another role
 *   closing       the coordinator stops
 *
 * Rules
 * -----
 *  - A stream is told how things are, not what happened one by one: who reads
 *    slowly misses what was in between, and nothing is kept for it.
 *  - The overview is made once for all, at most once in OVERVIEW_MS, and only
 *    if something has happened in the core since; every REFRESH_MS all the
 *    same, because things get old without anything happening.
 *  - For an overview the loop looks at each unfinished transaction. So that a
 *    listener costs a hundredth of its time, no more than COUNTED_PER_MS are looked
 *    at in the long run: with very many the pause grows, up to REFRESH_MS.
 *  - A transaction is looked at at most once in WATCH_MS.
 *  - A comment is said after HEARTBEAT_MS of silence.
 *
 * No socket and no clock in here.
 */

#include "tc/door/http/api.h"

#define OVERVIEW_MS  1000
#define REFRESH_MS   10000
#define WATCH_MS     250
#define HEARTBEAT_MS 15000

#define COUNTED_PER_MS 200

enum news_topic {
	NEWS_TRANSACTIONS, /* any of them */
	NEWS_FINISHED,
	NEWS_HUNG,
	NEWS_LOCKS,
	NEWS_AGENTS,
	NEWS_LETTERS,
	NEWS_TOPICS, /* how many */
};

/* What all streams share. */
struct http_news {
	struct core_stats noticed; /* at the last http_news_notice() */
	uint64_t stirred; /* how often something had happened by then */

	/* Of the present overview. */
	uint64_t serial; /* its number; 0: there is none yet */
	uint64_t at_stirred;
	uint64_t looked_ms;
	enum host_state state;
	struct core_stats stats;
	struct core_census census;
	uint64_t since[NEWS_TOPICS]; /* the overview that changed it last */
	struct buf text;             /* {"state", …} */
};

struct http_stream {
	/* It is a download (find/export.h), and the rest is unused. */
	struct http_export *exporting;
	struct bytes xid; /* watched; empty: none */
	uint64_t number;
	bool begun; /* the first things were said */
	bool gone;
	uint64_t revision; /* as was said last */
	uint64_t attempts;
	uint64_t told; /* serial */
	const struct actor
		*who;   /* the call's, which http_may_still() keeps current */
	enum role role; /* as the client knows it */
	uint64_t at_stirred;
	uint64_t looked_ms;
	uint64_t said_ms;
	/* How it ended: the store looks for that, since asked_ms. */
	struct store_inquiry *inquiry;
	uint64_t asked_ms;
};

/* Whether one more stream may begin. If not, *answer says why. */
bool http_stream_allowed(const struct http_api *api,
			 struct http_answer *answer);

void http_news_init(struct http_news *news, const struct mem *mem);
void http_news_fini(struct http_news *news);

/* Once a turn, while somebody listens; costs next to nothing. */
void http_news_notice(struct http_news *news, const struct door_port *port);
/* Make a new overview, if it is time. Without memory the old one stays. */
void http_news_look(struct http_news *news, const struct door_port *port);

/*
 * Put behind `out` what this stream has to hear now, nothing if there is
 * nothing. False: there was no memory for it; the stream must end, its client
 * comes again.
 */
MUST_CHECK bool http_stream_say(struct http_stream *s,
				const struct http_news *news,
				const struct door_port *port, struct buf *out);
/* Nobody listens any more. */
void http_stream_forget(struct http_stream *s, const struct door_port *port);
/* The farewell. */
void http_stream_close(struct buf *out);
/* When look() and say() are next wanted. */
uint64_t http_stream_due(const struct http_stream *s,
			 const struct http_news *news);

#endif
