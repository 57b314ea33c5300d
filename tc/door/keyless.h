#ifndef TC_DOOR_KEYLESS_H
#define TC_DOOR_KEYLESS_H

/*
 * The applications that may connect without a key, although the store has keys.
 *
 * Rules
 * -----
 *  - A store without any key admits every application. With one, it admits only those on this
 *    list, each until it has a key. `agents_auth = required` overrides both.
 *  - The list is one meta row, which 0.9.0 skips. It is written with the first key, so a store
 *    with keys and no row comes from 0.9.0, which admitted every application without a key.
 *  - 0.9.0 did not record whom it served, and an idle agent is in no transaction. So such a
 *    store has a survey: the leader lists the applications of the active and the archived
 *    transactions, and those that connect without a key in the first KEYLESS_SURVEY_MS. A
 *    leader that stops before that leaves the survey to the next one.
 *
 * Every function takes a list of NULL, also in the port, for an empty one.
 */

#include "tc/door/door.h"

#define KEYLESS_SURVEY_MS (UINT64_C(10) * 60 * 1000)
#define KEYLESS_MAX       1024

/* Zeroed at first. */
struct keyless {
	struct bytes names[KEYLESS_MAX]; /* owned */
	size_t n;
	bool is_stored;
	bool surveys;
	/* private, of the survey */
	bool has_read_archive;
	uint64_t ends_ms, due_ms;
	uint64_t archive_cursor;
	struct store_inquiry *inquiry;
};

/* E_NOTFOUND: it is another kind of row. E_CORRUPT, E_VERSION, E_NOMEM. */
MUST_CHECK int keyless_load(struct keyless *k, const struct row *row);
/* Call after the last row, and before any key is added. */
void keyless_start(const struct door_port *port, bool keys_required);
void keyless_fini(struct keyless *k);

/* Whether a program without a key may connect as this application, unless keys are required. */
bool keyless_admits(const struct keyless *k, const struct auth *auth,
		    struct bytes application);
/* Call when such a program has been admitted. */
void keyless_note_connection(const struct door_port *port,
			     struct bytes application);
/* Call when the application has got a key, or has lost one. The row joins the same batch. */
void keyless_note_key(const struct door_port *port, struct bytes application,
		      bool admit);

/* Adds the members that `treaty doctor` judges to an open object. */
void keyless_put_json(struct json *j, const struct door_port *port);

/* The listeners drive the survey with these, and call the last before the store closes. */
uint64_t keyless_deadline(const struct keyless *k);
void keyless_process(const struct door_port *port, uint64_t now_ms);
void keyless_stop(const struct door_port *port);

#endif
