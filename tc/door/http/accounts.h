#ifndef TC_DOOR_HTTP_ACCOUNTS_H
#define TC_DOOR_HTTP_ACCOUNTS_H

/*
 * What the pages about people and tokens share. Inside of the http door only.
 *
 * Rules
 * -----
 *  - What changes the book is written to the audit log in the same batch, with
 *    who asked and from where; a secret is never in it.
 */

#include "tc/door/http/api.h"
#include "tc/door/keeping.h"

/* Write down that it was asked: `action` about `whom`. OK or E_CLOSED. */
MUST_CHECK int account_note(const struct http_api *api, struct http_call *call,
			    const char *action, struct bytes whom, int err);

/* The line of a change of `whom`, for keep_entry(); it borrows from the call's
 * arena. `reason`: or no bytes. */
struct audit account_audit(struct http_call *call, const char *action,
			   struct bytes whom, struct bytes reason);

/* As keep_entry(); id 0: a new one. */
MUST_CHECK int account_keep_user(const struct http_api *api,
				 struct http_call *call, uint64_t id,
				 const struct user_record *r,
				 const char *action, struct bytes reason);

/* Answer an error of the book or of keeping; `what` begins a sentence: "this
 * user". Returns HTTP_ANSWERED. */
enum http_verdict account_refuse(struct http_answer *answer, int err,
				 const char *what);
enum http_verdict account_closed(struct http_answer *answer);

/* A Set-Cookie value in the call's arena; `more` has further attributes. NULL without memory. */
const char *account_cookie(const struct http_api *api, struct http_call *call,
			   const char *name, const char *value,
			   const char *more);

/* Audits the login of call->actor, opens a session and answers with it. */
void account_log_in(const struct http_api *api, struct http_call *call,
		    struct http_answer *answer, struct bytes reason);
/* Logs a failed login, and audits it as denied.h says. */
void account_note_failed_login(const struct http_api *api,
			       struct http_call *call, struct bytes name,
			       struct bytes reason);

/* A query_take_fn for the optional reason of a DELETE; `ctx` is a struct bytes. */
const char *account_take_reason(void *ctx, struct target_param p);

/* A user's session, and no token? */
bool account_is_person(const struct http_call *call,
		       struct http_answer *answer);

/* Is it one that may be used? `member` is where it stands in the body. */
bool account_password_good(struct http_call *call, struct http_answer *answer,
			   const char *member, struct bytes user,
			   struct bytes password);

/* Have a password checked, or hashed, aside; then go on with `then`. The
 * password is wiped when it was handed over. Both return HTTP_HASHING. */
enum http_verdict account_check(struct http_call *call, struct bytes password,
				struct bytes hash, http_hashed_fn *then);
enum http_verdict account_hash(struct http_call *call, struct bytes password,
			       http_hashed_fn *then);

#endif
