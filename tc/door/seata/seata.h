#ifndef TC_DOOR_SEATA_SEATA_H
#define TC_DOOR_SEATA_SEATA_H

/*
 * The listener for Apache Seata clients, which need only a new server address.
 *
 * Rules
 * -----
 *  - A connection is a peer of the core from its first registration until it closes.
 *    Most clients have one connection as transaction manager (TM) and one as resource
 *    manager (RM); some use one for both. Later registrations add resources.
 *  - A process is identified by its application, its host and the lowest free instance
 *    number. A branch's commands therefore reach the same process after a reconnect, and
 *    otherwise another process of the application.
 *  - Every request gets a reply, even a malformed one, because the client would wait 30
 *    seconds. The exception is a commit or rollback for which every reply would mislead
 *    the client, which then retries.
 *  - A codec other than Seata's own closes the connection. The log names the client
 *    setting to change.
 *  - After its first heartbeat, a client is disconnected if it misses three in a row.
 */

#include "base/buf.h"
#include "tc/door/door.h"

struct seata_config {
	const char *address; /* tcp://host:port, ipc:///path */
	size_t connections_max;
	size_t frame_max;      /* bytes per message, also after decompression */
	size_t output_max;     /* bytes waiting for one slow reader */
	uint64_t heartbeat_ms; /* raised to 5000, the clients' fixed interval */
	uint64_t hello_ms;     /* from connecting to the registration */
	/* How long a commit or rollback waits for the first attempts of phase two. The
	 * Go client times out after 20 seconds, the Java client after 30. */
	uint64_t end_wait_ms;
	const size_t *lock_keys_max; /* per branch; NULL: unlimited */
	/* Databases that agents also write (shared.h), or NULL. */
	const char *databases;
	bool auth_required;
	bool allow_unauthenticated;
};

/* Sets defaults for everything except the address. */
void seata_config_default(struct seata_config *config);

/* As agents_open(). */
MUST_CHECK int seata_open(struct door *out, const struct mem *mem,
			  const struct seata_config *config,
			  const struct door_port *port, struct buf *error);

#endif
