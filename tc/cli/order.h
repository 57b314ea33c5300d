#ifndef TC_CLI_ORDER_H
#define TC_CLI_ORDER_H

/*
 * What operators order: one thing to one transaction or branch. Each takes
 * --reason, --revision, --dry-run and --yes.
 *
 * Rules
 * -----
 *  - No order without a reason. At a terminal it is asked for.
 *  - What is asked about is what the coordinator says it would do (a dry run),
 *    and what is done then is refused if the transaction has changed since.
 *  - Nobody is asked, and no reason invented, where nobody sits.
 */

#include "tc/cli/client.h"
#include "tc/cli/options.h"

enum care {
	CARE_NONE,  /* harmless: never asked about */
	CARE_SEEN,  /* asked about at a terminal */
	CARE_SURE,  /* asked about; without a terminal --yes is needed */
	CARE_ASKED, /* the command has asked already */
};

struct order {
	struct cli *cli;
	const char *command; /* "tx stop" */
	const char *what;    /* "stop": for people */
	enum care care;
	struct buf path; /* of the URL, from /api/v1 on, escaped */
	struct buf more; /* further members of the body: "key": value, … */
	const char *reason, *revision;
	bool dry_run, yes;
	char seen[24]; /* the revision of the dry run that was shown */
};

void order_init(struct order *o, struct cli *c, const char *command,
		enum care care);
/* The same for the running command, with its options of ORDER_HELP. */
void order_begin(struct order *o, struct cli *c, const struct args *a,
		 enum care care);
/* The next part of the path, escaped: order_path(o, "transactions", xid). */
void order_path(struct order *o, const char *part);
/* A member of the body; its value as text, or as JSON. */
void order_text(struct order *o, const char *key, const char *value);
void order_json(struct order *o, const char *key, struct bytes value);

/* All of it: dry run, question, reason, order, and what came of it. */
MUST_CHECK int order_run(struct order *o);

/* ---- parts of it, for orders to many ---- */

/* A reason is there, or is typed now. */
MUST_CHECK int order_reason(struct order *o);
/* Ask it; EXIT_OK for a yes. */
MUST_CHECK int order_confirm(struct order *o, const char *question);
/* One request; *answer in any case. */
MUST_CHECK int order_ask(struct order *o, bool dry_run, struct answer *answer);
/* What was shown is what is decided on, unless --revision says otherwise. */
void order_saw(struct order *o, const cJSON *tx);
/* The sentences of an answer, each on a line of its own. */
void order_print(struct cli *c, const cJSON *answer);

#endif
