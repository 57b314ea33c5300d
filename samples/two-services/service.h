#ifndef SAMPLES_TWO_SERVICES_SERVICE_H
#define SAMPLES_TWO_SERVICES_SERVICE_H

/*
 * What the sender and the receiver share: a Treaty handle, one
 * wrapped PostgreSQL connection and an HTTP server. Requests are handled one at
 * a time; a real service would keep a pool of wrapped connections, and replace
 * those that break.
 */

#include <treaty/at.h>
#include <treaty/call.h>

struct service {
	struct treaty *treaty;
	struct treaty_at *db;
	const char *receiver_url; /* NULL in the receiver */
};

/* POST /?from=alice&to=bob&amount=30 */
struct transfer {
	const char *from, *to;
	int64_t amount; /* positive */
	char reply[1024];
};

/* Fills in transfer->reply and returns an HTTP status. */
typedef int transfer_handler(const struct service *service,
			     struct transfer *transfer);

/* Sets transfer->reply, as printf() would, and returns `status`. */
int reply(struct transfer *transfer, int status, const char *format, ...)
	__attribute__((format(printf, 3, 4)));

/* Serves until SIGINT or SIGTERM, and returns an exit status. argv[1] to
 * argv[4] are PORT, COORDINATOR, DATABASE and RECEIVER_URL (or NULL). */
int service_run(const char *name, char **argv, enum treaty_route route,
		transfer_handler *handler);

#endif
