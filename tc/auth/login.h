#ifndef TC_AUTH_LOGIN_H
#define TC_AUTH_LOGIN_H

/*
 * The table of login sessions.
 *
 * Rules
 * -----
 *  - The cookie is 256 random bits. Memory and the store hold only its hash, from which
 *    neither the cookie nor the CSRF token can be computed.
 *  - A session ends when it was idle for idle_ms, and absolute_ms after the login.
 *  - The session of a local user has only the name; the role is looked up at each
 *    request. An OIDC user has no entry in the book, so that session has the role too.
 *  - The CSRF token is another hash of the cookie, and is valid for no other session.
 *  - A login always creates a new session, whatever cookie came with it.
 *  - A user who has per_user_max sessions loses the one that was idle for longest.
 *  - The table remembers which sessions the store must write or delete; see
 *    login_next_change(). It reports mere use once in LOGIN_USED_MS.
 *
 * Pure. Times are monotonic, and only their differences count.
 */

#include "tc/auth/role.h"
#include "tc/auth/secret.h"

#define LOGIN_USED_MS 60000

struct logins;

struct login_config {
	uint64_t idle_ms;
	uint64_t absolute_ms;
	size_t max; /* of all users */
	size_t per_user_max;
};

void login_config_default(struct login_config *config);

/* OK or E_NOMEM. The configuration is copied; mem and entropy must outlive it.
 */
MUST_CHECK int logins_new(struct logins **out, const struct mem *mem,
			  const struct login_config *config,
			  const struct entropy *entropy);
void logins_free(struct logins *l); /* NULL is fine; wipes */

/*
 * Opens a session for an authenticated user. `role` is ROLE_NONE for a local user.
 * Sessions of the same user with another role end.
 * E_LIMIT: there are `max` sessions. E_NOMEM. Wipe the cookie after sending it.
 */
MUST_CHECK int login_open(struct logins *l, struct bytes user, enum role role,
			  uint64_t now_ms, char cookie[SECRET_TEXT_LEN + 1]);

/* Borrowed until the next call. */
struct login_view {
	uint64_t id;       /* of the session's row; below 2^48 */
	struct bytes hash; /* of the cookie; SECRET_LEN bytes */
	struct bytes user;
	enum role role;
	uint64_t opened_ms, used_ms;
};

/* Whose session it is; it counts as used now. E_DENIED: malformed, unknown or
 * over, which are not told apart. */
MUST_CHECK int login_find(struct logins *l, struct bytes cookie,
			  uint64_t now_ms, struct login_view *out);

/* The same, but it does not count as used: nobody has asked for anything. */
MUST_CHECK int login_look(const struct logins *l, struct bytes cookie,
			  uint64_t now_ms, struct login_view *out);

/* What a page must send with each request that changes something. E_INVALID:
 * it is no cookie. */
MUST_CHECK int login_csrf(struct bytes cookie, char token[SECRET_TEXT_LEN + 1]);
bool login_csrf_good(struct bytes cookie, struct bytes token);

/* Log out. Fine if there is no such session. */
void login_close(struct logins *l, struct bytes cookie);
/* Ends all sessions of a user, except the one with this cookie. Returns how many. */
size_t login_close_user(struct logins *l, struct bytes user,
			struct bytes but_cookie);
void login_close_all(struct logins *l);
/* Forget what is over. Returns how many are left. */
size_t login_sweep(struct logins *l, uint64_t now_ms);

/* ---- the store ---- */

enum login_change { LOGIN_NO_CHANGE, LOGIN_WRITE, LOGIN_DELETE };

/* Takes the next change that the store lacks. LOGIN_DELETE sets only out->id. */
enum login_change login_next_change(struct logins *l, struct login_view *out);

/* Adds a stored session, and reports it as LOGIN_WRITE. If it is not `valid`, it is only
 * reported as LOGIN_DELETE. OK or E_NOMEM. */
MUST_CHECK int login_restore(struct logins *l, const struct login_view *stored,
			     bool valid);

#endif
