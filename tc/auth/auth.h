#ifndef TC_AUTH_AUTH_H
#define TC_AUTH_AUTH_H

/*
 * All that is needed to know who asks, in one place: the book, the sessions,
 * the throttle, and the token of whoever can read the data directory.
 *
 * Rules
 * -----
 *  - The parts are used as their headers say; this only holds them, and answers
 *    what every door asks.
 *  - The local token is drawn at each start, and only its hash is kept. It may
 *    do everything: who has it could change the store as well.
 *
 * Pure. One owner at a time.
 */

#include "tc/auth/audit_limit.h"
#include "tc/auth/book.h"
#include "tc/auth/login.h"
#include "tc/auth/throttle.h"

struct auth_config {
	struct login_config login;
	struct throttle_config throttle;
	size_t entries_max; /* users; tokens; keys */
};

void auth_config_default(struct auth_config *config);

#define AUTH_SEEN 64 /* a power of two */

struct auth {
	const struct mem *mem;
	const struct entropy *entropy;
	struct book *book;
	struct logins *logins;
	struct throttle *throttle;
	uint8_t local[SECRET_LEN]; /* hash of the local token */
	bool has_local;
	/* Hashes of tokens that came lately, found by their text's marks. */
	struct auth_seen {
		uint64_t marks[2];
		uint8_t hash[SECRET_LEN];
	} seen[AUTH_SEEN];
	uint64_t mark_keys[4];
	struct audit_limit audit_limit; /* of the http door */
	/* For stored sessions: a hash of the OIDC settings, and the store's epoch. While the rows
	 * are loaded, .epoch is the oldest one among them. */
	uint8_t oidc_policy[SECRET_LEN];
	uint64_t epoch;
};

/* OK or E_NOMEM. The configuration is copied; mem and entropy must outlive it.
 */
MUST_CHECK int auth_new(struct auth **out, const struct mem *mem,
			const struct auth_config *config,
			const struct entropy *entropy);
void auth_free(struct auth *a); /* NULL is fine; wipes */

/* Draw another local token, in place of the one before. Wipe the text. */
void auth_local_make(struct auth *a, char text[API_TOKEN_LEN + 1]);

/*
 * Who sends this token. out->name is borrowed as book_find() says, and so is
 * *entry (if not NULL), which is the token's own; NULL for the local one.
 * E_DENIED: malformed, unknown or over, which are not told apart.
 */
MUST_CHECK int auth_bearer(struct auth *a, struct bytes text, uint64_t wall_ms,
			   struct actor *out, const struct book_entry **entry);

/*
 * Whose session this cookie is; it counts as used now. A local user has the
 * role that the book has now. *user (if not NULL) is the entry; NULL for an OIDC user.
 * E_DENIED: malformed, unknown or over, or the user is gone or disabled.
 */
MUST_CHECK int auth_session(struct auth *a, struct bytes cookie,
			    uint64_t now_ms, struct actor *out,
			    const struct book_entry **user);

/* The same of one that was good before, without counting as used. */
MUST_CHECK int auth_session_look(const struct auth *a, struct bytes cookie,
				 uint64_t now_ms, struct actor *out);

#endif
