#ifndef BASE_CONF_COMPAT_H
#define BASE_CONF_COMPAT_H

/*
 * The release whose defaults a program asks for, by TREATY_COMPAT, by
 * TREATY_COORDINATOR_URL or by the header Treaty-Compat. docs/operate/upgrade.md
 * lists what each value changes.
 */

#include "base/base.h"

enum compat {
	COMPAT_0_3,
	COMPAT_0_4,
	COMPAT_0_5,
	COMPAT_0_6,
	COMPAT_0_7,
	COMPAT_0_8,
	COMPAT_0_9
};

/* The rows of that page's table which C decides. Test these, and never a level. */
enum behaviour {
	REFUSES_UNBOUND_WRITES,
	WAITS_FOR_KEYS,
	RELIES_ON_DETECTOR,
	KEEPS_ROW_LOCKS,
	INHERITS_WAITING_READS,
	ACCEPTS_LOCAL_STORE,
	RUNS_TRIES_OUTSIDE,
	OUTSIDE_RESPECTS_LOCKS,
	CONFLICTS_BEHIND_WAITING_DDL,
	ASKS_FOR_RECEIPTS, /* the packages do; the doctor reports it */
	KEEPS_XA_SETTINGS,
	REFUSES_SECOND_XA_BRANCH,
	CLOSES_OPEN_XA_BRANCH,
	FREES_DETACHED_XA_CONNECTION,
	LEAVES_FORGOTTEN_XA_BRANCH,
	SPARES_OTHER_WRITERS, /* both rows of capture */
	HANGS_ON_EARLY_COMPLETION,
	AWAITS_RESOLUTION,
	REVOKES_DEFAULT_PRIVILEGES,
	STOPS_ON_READ_ONLY_SERVERS,
	BOUNDS_WAIT_WITH_LOCKS,
	KEEPS_ID_COUNTERS,
	BOUNDS_WAIT_FOR_REPEATS,
	COMPARES_SAGA_STARTS,
	BEHAVIOURS
};

/* The newest level that has behaviours of its own. */
#define COMPAT_NEWEST_NAME "0.9"
#define COMPAT_PAGE        "docs/operate/upgrade.md"
/* For every message that recommends a level. */
#define COMPAT_HINT "TREATY_COMPAT=" COMPAT_NEWEST_NAME " (see " COMPAT_PAGE ")"
#define COMPAT_URLS_DIFFER                                                     \
	"TREATY_SERVER and TREATY_COORDINATOR_URL differ, so TREATY_COORDINATOR_URL is ignored, and selects no level; unset TREATY_SERVER"
#define COMPAT_IGNORED                                                         \
	"TREATY_COMPAT has an unknown value, which is ignored; new programs set " COMPAT_HINT

/* An empty or unknown value gives COMPAT_0_5, in every later release too. */
enum compat compat_parse(struct bytes value);
/* compat_read_environment().level */
enum compat compat_from_env(void);
/* The level of treaty_open_strict() and of TREATY_COORDINATOR_URL, in every later release too. */
enum compat compat_strict(void);

enum compat_source {
	COMPAT_BY_DEFAULT,
	COMPAT_BY_URL, /* TREATY_COORDINATOR_URL, or compat_imply_level() */
	COMPAT_BY_VARIABLE, /* a known value of TREATY_COMPAT, which always wins */
};

/* The texts belong to the environment. An empty variable counts as unset. */
struct compat_environment {
	const char *
		url; /* the coordinator's, or a list with commas; NULL if unset */
	const char *url_variable; /* the name of the variable that has it */
	/* TREATY_SERVER names other nodes than TREATY_COORDINATOR_URL, which is then ignored. */
	bool urls_differ;
	enum compat level;
	enum compat_source source;
};

/* Applies the rules of precedence, which the packages share. */
struct compat_environment compat_read_environment(void);
/* Gives this process, but not its children, the level of TREATY_COORDINATOR_URL.
 * Call it before any thread starts. */
void compat_imply_level(void);

bool compat_has(enum compat level, enum behaviour behaviour);
/* Whether the level lacks no behaviour, also none of the packages. */
bool compat_has_all(enum compat level);

/* The value of TREATY_COMPAT if it is neither empty nor known, else NULL. */
const char *compat_ignored_value(void);
/* Logs a warning if there is such a value, or if the URLs differ. */
void compat_log_ignored(void);

#endif
