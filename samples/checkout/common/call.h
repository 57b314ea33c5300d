#ifndef SAMPLES_CHECKOUT_COMMON_CALL_H
#define SAMPLES_CHECKOUT_COMMON_CALL_H

/*
 * One service calls another: JSON over HTTP with libcurl, between
 * treaty_call_start() and treaty_call_end().
 */

#include <cjson/cJSON.h>
#include <treaty/call.h>

/*
 * POST `body` to base + path, in the thread's transaction or treaty_outside().
 * Returns the HTTP status and the answer's JSON (to be deleted by the caller;
 * may be NULL). Returns 0 if no answer came, or in a transaction a success
 * without a receipt: then it is not known whether the work was done.
 *
 * A call is sent up to three times if its answer is lost or 503. A callee with
 * a barrier runs it once. In AT mode it may run twice; the first receipt is then
 * missing, so the transaction rolls back.
 */
long call_post(struct treaty *t, const char *base, const char *path,
	       const cJSON *body, cJSON **answer);

#endif
