#ifndef SAMPLES_CHECKOUT_USER_USER_H
#define SAMPLES_CHECKOUT_USER_USER_H

/*
 * The wallet's modes.
 */

#include "samples/checkout/common/app.h"

/* POST /pay, of user_msg. */
void user_handle_pay(void *app, struct exchange *x);

extern const struct mode user_at, user_tcc, user_xa, user_saga, user_msg;

#endif
