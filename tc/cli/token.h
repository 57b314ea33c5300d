#ifndef TC_CLI_TOKEN_H
#define TC_CLI_TOKEN_H

/*
 * Where the treaty command finds what it sends to say who asks:
 *
 *   --token-file FILE    the first word in it
 *   --data-dir DIR       the local token of the treatyd that runs there; its
 *                        address, too, if --server is not given
 *   $TREATY_TOKEN, $TREATY_TOKEN_FILE
 *   $TREATY_DATA_DIR     as --data-dir, but only for the server in it
 *   ~/.config/treaty/token   what `treaty login` got from this server
 *   /var/lib/treaty, ./treaty-data   as $TREATY_DATA_DIR
 *
 * The first that is there counts. None at all is fine: the server says what it
 * wants.
 */

#include "tc/cli/cli.h"

/* Into c->token, or c->cookie and c->csrf; c->server may become another one.
 * EXIT_OK, or anything else after complaining. */
MUST_CHECK int find_credentials(struct cli *c);

/* What the coordinator at c->server wrote into the address file of its folder:
 * "agents", "pid". NULL: it says nothing, or we may not read it. */
const char *coordinator_says(struct cli *c, const char *name);

/* Only c->server. */
MUST_CHECK int find_server(struct cli *c);
/* If TREATY_COORDINATOR_URL lists a cluster's nodes, selects the first that is ready, or
 * else the last. find_credentials() calls it. */
void select_node(struct cli *c);

/* Credentials anew, for a command that goes on, and for its turn. */
void renew_credentials(struct cli *turn, struct cli *c);

/* All of a small file, without blanks around it. NULL: it cannot be read, or there is
 * nothing in it. */
const char *text_in_file(struct cli *c, const char *path);

/* The file of `treaty login`; NULL: there is no home. */
const char *sessions_path(struct cli *c);
/* What it has for c->server, into c->cookie and c->csrf. */
void use_session(struct cli *c);
/* Another line for c->server; "": none. There is a sessions_path(). EXIT_OK, or
 * EXIT_FAILED after complaining. */
MUST_CHECK int replace_session(struct cli *c, const char *line);

/* Whether the treatyd of --data-dir listens at c->server. */
bool data_dir_is_of_server(struct cli *c);

/* The variable that names the coordinator. TREATY_COORDINATOR_URL wins over TREATY_SERVER. */
const char *server_variable(void);
/* Its value: a URL, or a list with commas. NULL if it is unset or empty. */
const char *server_of_environment(void);

#endif
