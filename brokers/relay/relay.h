#ifndef RELAY_RELAY_H
#define RELAY_RELAY_H

/*
 * What runs: for each section of the configuration a connection to its brokers,
 * and an agent that offers its topics as consumers.
 *
 * Each section is an agent of its own. The coordinator gives an agent only so
 * many commands at once, and thinks less of one that is slow to answer; so
 * brokers that are down hold up no others.
 */

#include "base/buf.h"

struct relay;
struct relay_config;

/* Start everything, or nothing: then *why says what is wrong. On OK the relay
 * owns the configuration. What `before` has sent to a cluster of the same name is
 * not sent again; NULL: there was none. */
MUST_CHECK int relay_start(struct relay **out, struct relay_config *config,
			   const struct relay *before, struct buf *why);
/* Answer what is under way as long as that takes a moment; then end. */
void relay_stop(struct relay *r);

/* To be called about once a second: open anew what broke for good. How many
 * clusters that were. */
size_t relay_mend(struct relay *r);
/* Write into the log what was delivered; `always` of each target. */
void relay_log(struct relay *r, bool always);
/* Append the same in Prometheus' text format. Thread-safe. */
void relay_metrics(void *relay, struct buf *out);

#endif
