#ifndef PROXY_CONFIG_H
#define PROXY_CONFIG_H

/*
 * The proxy's settings. Each has one name for the file (`lock_wait = 5s`), the
 * environment (TREATY_PROXY_LOCK_WAIT) and the command line (`--lock-wait 5s`). Each of
 * these overrides the ones before.
 *
 * A database URL may hold a password, so no message quotes a line, an argument
 * or a URL, and parsing removes passwords from argv.
 */

#include "base/conf/setting.h"

#include <treaty/at.h>

enum proxy_action {
	ACTION_SERVE,
	ACTION_RUN, /* `treaty run` */
	ACTION_DEV, /* `treaty dev` */
	ACTION_CHECK_CONFIG,
	ACTION_PRINT_CONFIG,
	ACTION_VERSION,
	ACTION_HELP,
};

/* Texts are never NULL; lists are words separated by blanks. */
struct proxy_config {
	struct arena arena;
	bool in_use; /* by a thread that outlives the proxy: it is never freed */
	bool is_agent; /* `treaty agent`: a daemon without listeners */
	enum proxy_action action;
	char **command; /* NULL, or points into argv */

	const char *listen, *database, *password_file;
	const char *coordinator, *application, *key_file;
	const char *coordinator_ca_file, *coordinator_cert_file,
		*coordinator_key_file;
	uint32_t request_timeout_ms;
	bool require_xid, require_tls;
	bool strict, wait_keys;
	const char *socket_mode;
	const char *tls_cert_file, *tls_key_file;
	uint64_t connections_max, message_max;
	uint64_t login_timeout_ms, stop_delay_ms, stop_timeout_ms;
	const char *metrics_listen;
	uint64_t database_check_interval_ms;
	bool ready_needs_database;
	uint64_t log_level;

	struct treaty_at_options at; /* complete after proxy_config_load() */
	uint64_t undo_keep_ms;
	bool create_undo_table, weak_durability;
	const char *undo_columns;
	const char *version_columns, *data_columns, *safe_tables;
	const char *triggers, *unprotected;
	const char *trust_tables, *trust_functions;

	const char *name; /* these three: ACTION_RUN only */
	const char *business_key;
	uint64_t timeout_ms;
	uint64_t finish_timeout_ms;
	const char *data_dir; /* these three: ACTION_DEV only */
	uint64_t port;
	bool capture;
	bool wait_reads;
};

/* Whether the proxy wraps a command, behind listeners of its own choice. */
static inline bool proxy_config_wraps(const struct proxy_config *c)
{
	return c->action == ACTION_RUN || c->action == ACTION_DEV;
}

/* The name by which the user called the program. */
static inline const char *proxy_config_program(const struct proxy_config *c)
{
	return c->action == ACTION_RUN   ? "treaty run"
	       : c->action == ACTION_DEV ? "treaty dev"
	       : c->is_agent             ? "treaty agent"
					 : "treaty-proxy";
}

/* Reads the command line and the file that it names. *c must not move, and needs
 * proxy_config_fini() in any case. E_INVALID, E_IO: *why says what to change. */
MUST_CHECK int proxy_config_load(struct proxy_config *c, int argc, char **argv,
				 struct buf *why);
void proxy_config_fini(struct proxy_config *c);

/* Logs the variables that look like settings but have no effect. */
void proxy_config_warn_of_variables(void);

/* Every setting with its default, as a commented file. */
void proxy_config_print(struct buf *out);

/* Takes the next word off a list; NULL at its end, or without memory. */
char *config_next_word(struct arena *arena, const char **list,
		       const char *separators);

#endif
