#ifndef TREATY_CALL_H
#define TREATY_CALL_H

/*
 * Calls between services, with any HTTP or RPC library. A status does not prove
 * that a call ran once: a gateway can repeat it, or answer in the callee's
 * place. These functions pass the xid, receipts and lock conflicts, as the
 * packages do (docs/reference/packages.md#receipts).
 *
 *   caller                                   callee
 *   treaty_call_start(t, "POST", url, …)
 *   … sends the request …                    treaty_serve_start(t, …, &tx)
 *                                            … SQL, branches, further calls …
 *   … reads the whole response …             treaty_serve_end(tx, 200, …)
 *   treaty_call_end(call, 200, …)
 *
 * Rules
 * -----
 *  - A transaction rolls back if a call that may write succeeds without a
 *    receipt, or if a callee has left work whose receipt never arrived.
 *  - A call may write unless its method is GET, HEAD or OPTIONS.
 *  - If a header function throws, its call frees what it would have freed or
 *    returned. A response that was not read counts as one without a receipt.
 *  - For an RPC, give the method "POST", the target "/shop.Wallet/Pay", and the
 *    status 200 or 500. gRPC wants the headers' names in lower case, and has a
 *    response's in its trailers.
 */

#include <treaty/treaty.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Returns the value of a header, or NULL. Names are case-insensitive. The value
 * must last until the next call of this function. */
typedef const char *(*treaty_header_get)(void *message, const char *name);
/* Adds a header, and copies both texts. Neither needs escaping. */
typedef void (*treaty_header_put)(void *message, const char *name,
				  const char *value);

/* The longest value that a treaty_header_put receives, without its NUL. */
#define TREATY_HEADER_MAX 817

/* ---- the caller ---- */

struct treaty_call;

/*
 * Starts a call in the thread's transaction: puts the xid and a request for a
 * receipt into `request`. Send it only after TREATY_OK, and then call
 * treaty_call_end() on every path; until then the transaction cannot commit.
 * Each attempt of yours is a new call, with new headers. In treaty_outside() and in
 * a user's public request, a call has no headers, and its status is trusted.
 *
 * `target` is the URL or the RPC's path. Errors show it without its password and
 * query. If TREATY_NO_RECEIPTS lists it, the call asks for no receipt, and its
 * status is trusted. Call other parties, which must not learn the xid, without
 * these functions.
 *
 * TREATY_E_STATE    the transaction has ended; or the call may write, and the
 *                   thread has neither a transaction nor treaty_outside()
 * TREATY_E_INVALID  an argument is missing, or TREATY_NO_RECEIPTS is malformed
 * TREATY_E_TIMEOUT, TREATY_E_CLOSED, TREATY_E_NOMEM, …  as treaty_begin()
 */
TREATY_API int treaty_call_start(struct treaty *t, const char *method,
				 const char *target, treaty_header_put put,
				 void *request, struct treaty_call **out);

/*
 * Reads the response's headers, and frees the call. `status` is 0 unless the
 * whole response has arrived; `get` is then not used. Call it on the thread that
 * has the transaction, before treaty_release().
 *
 * TREATY_OK             the status can be believed. It may be 0 or an error, so
 *                       check it, and any error code in the body
 * TREATY_E_ROLLED_BACK  a success had no receipt, or a call that may write was
 *                       refused: the transaction cannot commit
 * TREATY_E_CONFLICT     the callee met a lock conflict: the transaction cannot
 *                       commit, and treaty_retry() repeats it
 * TREATY_E_DENIED       the callee's route does not join, and has refused a read,
 *                       or a public request's write. In a public request that
 *                       owes a receipt, also a success without one
 * TREATY_E_TIMEOUT, TREATY_E_STATE, …  the receipt could not be reported
 */
TREATY_API int treaty_call_end(struct treaty_call *call, int status,
			       treaty_header_get get, void *response);

/* ---- the callee ---- */

enum treaty_route {
	TREATY_ROUTE_JOINS = 0,    /* a request without an xid is refused */
	TREATY_ROUTE_MAY_JOIN = 1, /* such a request is public */
	TREATY_ROUTE_PUBLIC = 2,   /* it ignores any xid */
};

/*
 * Starts a request, and binds *out to the thread: the caller's transaction, or
 * for a public request an object without an xid. Use it for every request. If an
 * earlier one has left a transaction bound to the thread, this call unbinds and
 * logs it, even if it then fails; it does not release that one. Their work may
 * have been mixed, so that one cannot succeed, and neither gets a receipt.
 *
 * A public request may begin a transaction. Its other writes need
 * treaty_outside() on a strict handle. If its caller asks for a receipt, and so
 * expects a rollback to undo the work, both are refused except in
 * treaty_outside(), and so are reads if the caller has sent an xid.
 *
 * `method` and `path` name the route in errors, without any query.
 *
 * TREATY_E_INVALID  the xid is malformed, or missing on a route that joins:
 *                   answer 400
 * TREATY_E_CLOSED, TREATY_E_NOMEM, TREATY_E_STATE (after fork)
 */
TREATY_API int treaty_serve_start(struct treaty *t, enum treaty_route route,
				  const char *method, const char *path,
				  treaty_header_get get, void *request,
				  struct treaty_tx **out);

/*
 * Ends the request before its response leaves: puts at most one header, such as
 * the receipt, into `response`, and releases `tx`. Give the handler's status, and
 * send the one that this returns.
 *
 * A status below 500 gets a receipt, so the caller can commit what the handler
 * has written, even after a 4xx. A success becomes 500 if a local transaction is
 * still open, or the handler has passed over a failure: a lock conflict, a refused
 * statement, a failed registration, or a call without a receipt.
 * treaty_last_error() then says which. If a public request that owes a receipt
 * has had work refused, any status becomes 500; send none of the handler's
 * headers or body then.
 *
 * If your server answers in the handler's place, as with a login page, call
 * treaty_release() instead. That gives no receipt.
 */
TREATY_API int treaty_serve_end(struct treaty_tx *tx, int status,
				treaty_header_put put, void *response);

#ifdef __cplusplus
}
#endif

#endif
