#ifndef BASE_RESEND_KEY_H
#define BASE_RESEND_KEY_H

/*
 * An Idempotency-Key with this prefix was made up by a client for its own resend, and not
 * chosen by its caller. keys_max never refuses it (docs/reference/http-api.md).
 */
#define RESEND_KEY_PREFIX "tx-resend."

#endif
