#ifndef TC_DOOR_KEYLESS_H
#define TC_DOOR_KEYLESS_H

/*
 * The applications that may connect without a key, although the store has keys.
 *
 * Rules
 * -----
 *  - A store without any key admits every application. With one, it admits only those on this
 *    list, each until it has a key. `agents_auth = required` overrides both.
 *  - The list is one meta row. It is written with the first key, even if empty: to a leader of
 *    0.10.0, keys without the row mean that every application may connect for ten minutes.
 *
 * Every function takes a list of NULL, also in the port, for an empty one.
 */

#include "tc/door/door.h"

#define KEYLESS_MAX 1024

/* Zeroed at first. */
struct keyless {
	struct bytes names[KEYLESS_MAX]; /* owned */
	size_t n;
	bool is_stored;
};

/* E_NOTFOUND: it is another kind of row. E_CORRUPT, E_VERSION, E_NOMEM. */
MUST_CHECK int keyless_load(struct keyless *k, const struct row *row);
/* Call after the last row, and before any key is added. */
void keyless_start(const struct door_port *port);
void keyless_fini(struct keyless *k);

/* Whether a program without a key may connect as this application, unless keys are required. */
bool keyless_admits(const struct keyless *k, const struct auth *auth,
		    struct bytes application);
/* Call when the application has got a key, or has lost one. The row joins the same batch. */
void keyless_note_key(const struct door_port *port, struct bytes application,
		      bool admit);

/* Adds the members that `treaty doctor` judges to an open object. */
void keyless_put_json(struct json *j, const struct door_port *port);

#endif
