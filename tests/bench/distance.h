#ifndef TESTS_BENCH_DISTANCE_H
#define TESTS_BENCH_DISTANCE_H

/*
 * A TCP relay on the loopback that puts a server at a distance, and counts round
 * trips: how often a client speaks after the server has. It delays what clients
 * send, without holding back what they send behind it.
 */

#include <stddef.h>

struct distance {
	int target_port;
	long delay_us;
	int port; /* set by distance_start() */
	int listener;
	_Atomic unsigned long round_trips;
};

/* Listens on a free port until the program ends. Aborts if it cannot. */
void distance_start(struct distance *d);
/* The same in front of a DSN's server. Writes the DSN that leads through the relay. */
void distance_start_for(struct distance *d, const char *dsn, char *relayed,
			size_t size);

#endif
