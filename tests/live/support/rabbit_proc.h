#ifndef TESTS_LIVE_SUPPORT_RABBIT_PROC_H
#define TESTS_LIVE_SUPPORT_RABBIT_PROC_H

/*
 * A RabbitMQ of a test's own, made to be killed. It has its own name, cookie,
 * data and ports, and its own epmd, by which Erlang's nodes find each other: the
 * one that it would start itself would outlive it.
 *
 * What cannot be started ends the test.
 */

#include "brokers/relay/amqp/rabbitmq.h"
#include "tests/live/support/broker_proc.h"

struct rabbit {
	struct proc server, epmd;
	int port, tls_port;    /* of the loopback; the user is guest */
	char certificate[180]; /* its own, for the name localhost */
	int epmd_port, node_port;
	char dir[160];
};

/* In `dir`, with these lines in its rabbitmq.conf. Returns when it answers. */
void rabbit_start(struct rabbit *r, const char *dir, const char *conf);
void rabbit_crash(struct rabbit *r); /* kill -9, and start it again */
void rabbit_stop(struct rabbit *r);
/* RabbitMQ 3.10 confirms a new queue or binding before it is on disk. A kill -9 right
 * afterwards loses it, with its confirmed messages, unless this was called. */
void rabbit_sync_definitions(const struct rabbit *r);

/* What its disk must have free; else it takes no messages. */
void rabbit_disk(const struct rabbit *r, const char *free);
/* A user with only the write right. */
void rabbit_add_publisher(const struct rabbit *r, const char *user,
			  const char *password);

/* To stderr, for a test that is about to fail. */
void rabbit_print_bindings(const struct rabbit *r);

/* Logged in, with channel 1 open; NULL if it does not answer. */
amqp_connection_state_t rabbit_client(const struct rabbit *r);

#endif
