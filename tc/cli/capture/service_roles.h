#ifndef TC_CLI_CAPTURE_SERVICE_ROLES_H
#define TC_CLI_CAPTURE_SERVICE_ROLES_H

/*
 * Reports an install's waiting reads and service roles, and resets those roles for an uninstall.
 * capture/admin/service_roles.sql does the work.
 */

#include "base/json.h"
#include "tc/cli/capture/admin.h"

struct service_role {
	const char *name;
	struct db_result
		missing;  /* the statements that the admin may not run */
	bool is_enforced; /* capture stands in for its settings */
	struct bytes old_sessions; /* a text that names them, or empty */
};

struct install_summary {
	struct bytes database;
	bool reads_wait, has_service_role;
	bool has_undo_table; /* the parser or Seata's client has served the database */
	bool has_row_security; /* on the images, because a captured table has it */
	bool needs_restart; /* this install has made the reads of running services wait */
	struct service_role *roles; /* those of this install */
	size_t n_roles;
};

/* `roles` may be NULL. *out lives in the command's arena. Codes as db_exec(). */
MUST_CHECK int install_summary_read(struct install_summary *out,
				    struct admin *a, const char *const *roles);
void install_summary_print(struct cli *c, const struct install_summary *s);
/* Adds the member "service_roles". */
void install_summary_put_json(struct json *j, const struct install_summary *s);
/* Writes what is left to do to standard error. EXIT_NOT_READY if a role lacks a setting. */
MUST_CHECK int install_summary_warn(struct cli *c,
				    const struct install_summary *s);

/* EXIT_OK, also after naming a statement that the admin may not run. */
MUST_CHECK int service_roles_reset(struct admin *a);

#endif
