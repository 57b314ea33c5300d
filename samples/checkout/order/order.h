#ifndef SAMPLES_CHECKOUT_ORDER_ORDER_H
#define SAMPLES_CHECKOUT_ORDER_ORDER_H

/*
 * What a checkout is in every mode, and order's modes.
 */

#include "samples/checkout/common/app.h"

#define ORDER_ATTEMPTS 3  /* of a transaction that meets lock conflicts */
#define ORDER_TEXT_MAX 64 /* of a token, a user and an item, as in the tables */

struct checkout {
	const char *token, *user, *item;
	int64_t quantity;
	int64_t amount; /* known when goods has answered */
	int64_t id;     /* see app_order_number() */
};

/* Borrows from the request; false after answering what is wrong with it. */
bool checkout_read(struct exchange *x, struct checkout *co);

/* All of it as JSON, for whoever deletes it. */
cJSON *checkout_describe(const struct checkout *co, const char *xid);

/* Reserve the token for this buyer and cart, for good. False after answering:
 * 422 if it belongs to another checkout. */
bool order_reserve_token(struct app *app, struct exchange *x,
			 const struct checkout *co);

/* True if the token has an order from another transaction than `own_xid`; then
 * the answer is given. */
bool order_answer_repeated(struct app *app, struct exchange *x,
			   const char *token, const char *own_xid);

/* Make `xid` the token's only running attempt. Otherwise a repeat could be
 * refused for the money that the first attempt holds, which then buys. False
 * after answering 503. */
bool order_claim_token(struct app *app, struct exchange *x, const char *token,
		       const char *xid);

/* How a service is to be asked. */
struct ask {
	const char *mode;
	const char *branch; /* the request's "branch"; NULL: none */
};

/* Have goods pick, have user pay, in the thread's transaction. False after
 * answering 409: then it may have been done or not, and must be rolled back. */
bool ask_goods(struct app *app, struct exchange *x, struct checkout *co,
	       const struct ask *ask);
bool ask_user(struct app *app, struct exchange *x, struct checkout *co,
	      const struct ask *ask);

/*
 * The checkout as one global transaction: begin, `work`, and commit if it
 * returns true; else it has answered why not, and all is rolled back. After a
 * lock conflict, `work` runs again. Gives the answer.
 */
void checkout_in_transaction(struct app *app, struct exchange *x,
			     bool (*work)(struct app *app, struct exchange *x,
					  const char *xid,
					  struct checkout *co));

/* In AT mode: write the order's row. False after answering why not. */
bool order_write_at(struct app *app, struct exchange *x, const char *xid,
		    struct checkout *co, const char *state);
/* In TCC mode: register a branch whose try another service makes, and ask it.
 * False after answering why not. */
bool order_ask_tcc(struct app *app, struct exchange *x, struct checkout *co,
		   const char *xid, const char *service, const char *action,
		   bool (*ask)(struct app *app, struct exchange *x,
			       struct checkout *co, const struct ask *ask));
/* POST /pay, of order_delay. */
void order_handle_pay(void *app, struct exchange *x);

extern const struct mode order_at, order_tcc, order_xa, order_saga,
	order_by_machine, order_msg, order_delay, order_mixed;

#endif
