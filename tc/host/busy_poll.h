#ifndef TC_HOST_BUSY_POLL_H
#define TC_HOST_BUSY_POLL_H

/*
 * Whether the loop looks for more work for a moment before it sleeps.
 *
 * To wake a thread whose processor has gone idle takes longer than to answer most
 * requests: 10 to 30 us on a virtual machine. A client that asks again at once pays that
 * for each request. A busy poll saves it, and one that finds nothing is wasted time: with
 * clients that are far away or take their time, or that need this very processor.
 *
 * Rules
 * -----
 *  - After a poll that found nothing, some waits go without one: twice as many each time,
 *    up to BUSY_POLL_PAUSE_MAX. So where polls never pay, one wait in a thousand has one.
 *  - Each poll that finds work takes an eighth off the next pause. So pauses stay short
 *    only while about five of six polls pay.
 *  - What else speaks against polls is told like one that found nothing.
 *  - A zeroed one is ready. No clock, no I/O.
 */

/* In waits. With a shorter first pause, polls would go on where only every other pays. */
#define BUSY_POLL_PAUSE_MIN 8u
#define BUSY_POLL_PAUSE_MAX 1000u

struct busy_poll {
	unsigned pause; /* waits */
	unsigned left;  /* of that one */
};

/* Once for each wait. True: poll first, and say what came of it. */
bool busy_poll_is_due(struct busy_poll *p);
void busy_poll_ended(struct busy_poll *p, bool found);

#endif
