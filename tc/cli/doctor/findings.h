#ifndef TC_CLI_DOCTOR_FINDINGS_H
#define TC_CLI_DOCTOR_FINDINGS_H

/*
 * The lines of `treaty doctor`, which `treaty at check` also prints as warnings.
 *
 * A check adds FOUND_OK only for what it has seen. If it could not look, it adds FOUND_UNCHECKED
 * with the reason. All texts live in the command's arena.
 */

#include "base/json.h"
#include "tc/cli/cli.h"

enum finding_status {
	FOUND_OK,
	FOUND_WARNING,
	FOUND_PROBLEM,
	FOUND_UNCHECKED,
	FOUND_STATUSES
};

/* Their names are a released interface; docs/operate/doctor.md lists them. */
enum finding_code {
	DOCTOR_TOKEN,
	DOCTOR_OUTSIDE,
	DOCTOR_COORDINATOR,
	DOCTOR_TLS,
	DOCTOR_RECEIPT_TARGETS,
	DOCTOR_UNMATCHED_RECEIPT_TARGET,
	DOCTOR_AGENTS_AUTH,
	DOCTOR_WEBHOOK,
	DOCTOR_HOLD,
	DOCTOR_STORE_REPLICATION,
	DOCTOR_DATABASE,
	DOCTOR_URL_PARAMETERS,
	DOCTOR_CAPTURE,
	DOCTOR_CAPTURE_VERSION,
	DOCTOR_NATIVE,
	DOCTOR_TABLES,
	DOCTOR_SCHEMA,
	DOCTOR_STRICT,
	DOCTOR_SERVICE_ROLE,
	DOCTOR_OTHER_WRITERS,
	DOCTOR_WAITING_READS,
	DOCTOR_OLD_SESSIONS,
	DOCTOR_WIDE_WAITS,
	DOCTOR_DEADLOCKS,
	DOCTOR_VERSION_COLUMNS,
	DOCTOR_DURABLE_COMMITS,
	DOCTOR_FAILOVER,
	DOCTOR_VACUUM_BLOCKED,
	DOCTOR_PURGE,
	DOCTOR_NO_AGENT,
	DOCTOR_AGENTS,
	DOCTOR_SEATA_DATABASES,
	DOCTOR_CODES,
};

struct finding {
	struct finding *next;
	enum finding_code code;
	enum finding_status status;
	bool is_unused; /* see doctor_add_unused() */
	const char *subject, *what;
	const char *remedy, *command; /* either may be NULL */
};

struct doctor {
	struct cli *cli;
	const char *subject; /* of the next findings */
	const char *servers; /* the coordinator's URLs, with commas */
	bool ignored[DOCTOR_CODES];
	bool needs_token; /* a check was denied for lack of a scope */
	struct finding *first, *last;
};

/* False if no code has that name. */
bool doctor_ignore(struct doctor *d, const char *name);

/* The text as one word for a shell. */
const char *doctor_shell_word(struct doctor *d, struct bytes text);

void doctor_add(struct doctor *d, enum finding_code code,
		enum finding_status status, const char *fmt, ...)
	PRINTF_LIKE(4, 5);
/* Adds FOUND_OK for a feature that the setup does not use. Only --json shows it, because its line
 * would have words that the reader need not learn. */
void doctor_add_unused(struct doctor *d, enum finding_code code,
		       const char *what);
/* Completes the last finding. The remedy says where the command goes, if there is one. */
void doctor_fix(struct doctor *d, const char *remedy, const char *command);

/* Does not count ignored findings. */
size_t doctor_count(const struct doctor *d, enum finding_status status);
void doctor_print(const struct doctor *d);
void doctor_print_json(const struct doctor *d);

/* Only the warnings and problems, in the form of `treaty at check`. */
void doctor_print_warnings(const struct doctor *d);
void doctor_put_warnings(struct json *j, const struct doctor *d);

#endif
