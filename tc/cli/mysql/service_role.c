#include "tc/cli/mysql/service_role.h"

#include "base/json.h"
#include "base/os/clock.h"
#include "tc/cli/mysql/grants.h"
#include "tc/cli/say.h"
#include "undo/quote.h"

#include <sodium.h>
#include <stdarg.h>
#include <stdio.h>

#define ROLE_LEN_MAX 32 /* MySQL's limit */
#define POLL_MS      100
#define NEW_LOGIN    "give the service a new login"

struct service_login {
	const char *name;
	char role[ROLE_LEN_MAX + 1];
	size_t first, end; /* its rows of grants.accounts */
	bool has_role;     /* one of its accounts has */
	bool needs_change;
};

static_assert((int)HELD_USER == ACCOUNT_USER && (int)HELD_HOST == ACCOUNT_HOST,
	      "quote_account() takes a row of either result");

/* ---- statements ---- */

static const char *printable(struct admin *a, struct bytes text)
{
	struct buf safe;

	buf_init(&safe, &a->cli->arena.as_mem);
	put_safe(&safe, text);
	return buf_text(&safe);
}

PRINTF_LIKE(2, 3) static int refuse(struct admin *a, const char *format, ...)
{
	struct buf why;
	va_list args;

	buf_init(&why, &a->cli->arena.as_mem);
	va_start(args, format);
	buf_vprintf(&why, format, args);
	va_end(args);
	complain("--service-role was not applied, because %s",
		 printable(a, buf_bytes(&why)));
	return EXIT_REFUSED;
}

static int complain_of_database(struct admin *a, const char *what)
{
	const struct db_error *e = db_error(a->db);
	const char *remedy = "";

	if (e->class == DB_PERMISSION)
		remedy =
			"connect as an admin with CREATE USER, PROCESS, SELECT on mysql.*, and all privileges on this database WITH GRANT OPTION, and ";
	else if (strncmp(what, "GRANT ", 6) == 0 &&
		 strncmp(e->sqlstate, "42S", 3) == 0)
		remedy =
			"revoke that privilege, whose table or column is gone, and ";
	complain("%s: %s; %srun the command again",
		 printable(a, bytes_of(what)),
		 printable(a, bytes_of(e->message)), remedy);
	return EXIT_FAILED;
}

PRINTF_LIKE(2, 3)
static int run_statement(struct admin *a, const char *format, ...)
{
	struct buf sql;
	va_list args;

	buf_init(&sql, &a->cli->arena.as_mem);
	va_start(args, format);
	buf_vprintf(&sql, format, args);
	va_end(args);
	return db_command(a->db, buf_text(&sql)) == OK
		       ? EXIT_OK
		       : complain_of_database(a, buf_text(&sql));
}

static const char *quote_cell(struct admin *a, const struct db_result *r,
			      size_t row, size_t column)
{
	struct buf name;

	buf_init(&name, &a->cli->arena.as_mem);
	quote_name(&name, DIALECT_MYSQL, db_value(r, row, column).data);
	return buf_text(&name);
}

static const char *quote_account(struct admin *a, const struct db_result *r,
				 size_t row)
{
	return cli_format(a->cli, "%s@%s", quote_cell(a, r, row, ACCOUNT_USER),
			  quote_cell(a, r, row, ACCOUNT_HOST));
}

/* Such as "UPDATE (`n`) ON `shop`.`item`". */
static const char *quote_privilege(struct admin *a,
				   const struct db_result *held, size_t row)
{
	struct buf sql;

	buf_init(&sql, &a->cli->arena.as_mem);
	buf_put(&sql, db_value(held, row, HELD_PRIVILEGE).data);
	if (!grants_cell_is(held, row, HELD_COLUMN, ""))
		buf_printf(&sql, " (%s)",
			   quote_cell(a, held, row, HELD_COLUMN));
	buf_printf(&sql, " ON %s.%s",
		   grants_cell_is(held, row, HELD_DATABASE, "*")
			   ? "*"
			   : quote_cell(a, held, row, HELD_DATABASE),
		   grants_cell_is(held, row, HELD_TABLE, "")
			   ? "*"
			   : quote_cell(a, held, row, HELD_TABLE));
	return buf_text(&sql);
}

static int read_grants(struct admin *a, struct grants *g)
{
	return grants_read(g, a->db, &a->cli->arena) == OK
		       ? EXIT_OK
		       : complain_of_database(a, "reading the grant tables");
}

static bool is_write(const struct grants *g, size_t held)
{
	return !grants_cell_is(&g->held, held, HELD_PRIVILEGE, "SELECT");
}

static bool is_own_write(const struct grants *g, size_t held, const char *login)
{
	return grants_cell_is(&g->held, held, HELD_USER, login) &&
	       grants_cell_is(&g->held, held, HELD_FROM, "login") &&
	       is_write(g, held);
}

/* ---- what forbids an install ---- */

/* Readable if the login's name allows that. A renamed login keeps the role that it has. */
static void name_role(struct service_login *l, const struct grants *g)
{
	const size_t room = ROLE_LEN_MAX - strlen(DB_SERVICE_ROLE);
	const size_t len = strlen(l->name);
	uint8_t hash[crypto_hash_sha256_BYTES];
	char hex[17];

	(void)crypto_hash_sha256(hash, (const uint8_t *)l->name, len);
	(void)snprintf(
		l->role, sizeof l->role, DB_SERVICE_ROLE "%s",
		len <= room && strspn(l->name, DB_SERVICE_ROLE_LETTERS) == len
			? l->name
			: sodium_bin2hex(hex, sizeof hex, hash,
					 sizeof hex / 2));
	for (size_t i = l->first; i < l->end && !l->has_role; i++) {
		const struct bytes role =
			db_value(&g->accounts, i, ACCOUNT_SERVICE_ROLE).data;

		l->has_role = role.len > 0;
		if (l->has_role)
			(void)snprintf(l->role, sizeof l->role, "%.*s",
				       SPAN(role));
	}
}

/* Whether the second account can write whatever the first can. */
static bool writes_as_much(const struct grants *g, size_t first, size_t second)
{
	for (size_t i = 0; i < g->held.n_rows; i++) {
		bool found = !grants_belongs(g, i, first) || !is_write(g, i);

		for (size_t k = 0; !found && k < g->held.n_rows; k++) {
			found = grants_belongs(g, k, second);
			for (size_t c = HELD_PRIVILEGE;
			     found && c <= HELD_COLUMN; c++)
				found = bytes_equal(
					db_value(&g->held, i, c).data,
					db_value(&g->held, k, c).data);
		}
		if (!found)
			return false;
	}
	return true;
}

static int check_account(struct admin *a, const struct grants *g,
			 const struct service_login *l, size_t account)
{
	const struct bytes defaults =
		db_value(&g->accounts, account, ACCOUNT_DEFAULT_ROLES).data;
	const char *name = quote_account(a, &g->accounts, account);
	bool reads = false, writes = false;

	for (size_t i = 0; i < g->held.n_rows; i++) {
		if (!grants_belongs(g, i, account))
			continue;
		writes |= is_write(g, i);
		if (grants_cell_is(&g->held, i, HELD_FROM, "treaty"))
			continue;
		reads |= !is_write(g, i);
		if (is_write(g, i) &&
		    grants_cell_is(&g->held, i, HELD_FROM, "role"))
			return refuse(
				a,
				"%s has %s through the role %s; grant its privileges on this database to the login itself and take that role away, or " NEW_LOGIN,
				name, quote_privilege(a, &g->held, i),
				quote_cell(a, &g->held, i, HELD_HOLDER));
		if (is_write(g, i) &&
		    grants_cell_is(&g->held, i, HELD_SCOPE, "wide"))
			return refuse(
				a,
				"%s has %s, which also covers other databases; grant its privileges for each database instead, or " NEW_LOGIN,
				name, quote_privilege(a, &g->held, i));
	}
	/* Without SELECT it could not select the database before the role is active. */
	if (!reads || !writes)
		return refuse(
			a,
			"%s may not %s the database %s; first grant it the privileges in docs/operate/databases.md",
			name, reads ? "write" : "read",
			db_facts(a->db).database);
	if (defaults.len > 0 &&
	    memmem(defaults.data, defaults.len, DB_SERVICE_ROLE,
		   strlen(DB_SERVICE_ROLE)))
		return refuse(
			a,
			"%s is a default role of %s, so its direct sessions can write; run SET DEFAULT ROLE without it",
			l->role, name);
	if (!writes_as_much(g, account, l->first) ||
	    !writes_as_much(g, l->first, account) ||
	    (db_is_mariadb(a->db) &&
	     !bytes_equal(defaults, db_value(&g->accounts, l->first,
					     ACCOUNT_DEFAULT_ROLES)
					    .data)))
		return refuse(
			a,
			"%s and %s would share one role, but differ in their write privileges or default role; make those equal, or " NEW_LOGIN,
			quote_account(a, &g->accounts, l->first), name);
	return EXIT_OK;
}

/* Such code runs with its definer's privileges, but without the role. */
static int check_definer(struct admin *a, const struct service_login *l)
{
	struct db_result r;

	if (capture_query(
		    a->db,
		    "SELECT kind, name FROM (SELECT 'trigger' kind, CAST(TRIGGER_NAME AS BINARY) name, CAST(DEFINER AS BINARY) account"
		    " FROM information_schema.TRIGGERS WHERE TRIGGER_SCHEMA = DATABASE()"
		    " UNION ALL SELECT 'routine', ROUTINE_NAME, DEFINER FROM information_schema.ROUTINES"
		    " WHERE ROUTINE_SCHEMA = DATABASE() AND SECURITY_TYPE = 'DEFINER'"
		    " UNION ALL SELECT 'view', TABLE_NAME, DEFINER FROM information_schema.VIEWS"
		    " WHERE TABLE_SCHEMA = DATABASE() AND SECURITY_TYPE = 'DEFINER' AND IS_UPDATABLE = 'YES'"
		    " UNION ALL SELECT 'event', EVENT_NAME, DEFINER FROM information_schema.EVENTS WHERE EVENT_SCHEMA = DATABASE()) code"
		    " WHERE LOCATE(CAST(CONCAT(?, '@') AS BINARY), account) = 1 LIMIT 1",
		    l->name, &a->cli->arena, &r) != OK)
		return complain_of_database(
			a, "looking for triggers and routines");
	if (r.n_rows == 0)
		return EXIT_OK;
	complain(
		"nothing was changed, because %s is the definer of the %.*s %s, which could then not write; create that again with the login of your migrations, or " NEW_LOGIN,
		l->name, SPAN(db_value(&r, 0, 0).data),
		quote_cell(a, &r, 0, 1));
	return EXIT_REFUSED;
}

static int list_sessions(struct admin *a, const char *login,
			 struct db_result *hosts)
{
	/* Unlike the list of sessions, this fails without PROCESS. */
	if (db_command(a->db, "SHOW ENGINE INNODB MUTEX") == OK &&
	    capture_query(
		    a->db,
		    "SELECT HOST FROM information_schema.PROCESSLIST WHERE CAST(USER AS BINARY) = CAST(? AS BINARY)",
		    login, &a->cli->arena, hosts) == OK)
		return EXIT_OK;
	return complain_of_database(a, "looking for open sessions");
}

/* An open session has not activated the role, and its proxy may be too old ever to do so. */
static int await_no_session(struct admin *a, const struct service_login *l)
{
	const uint64_t until_ms = clock_ms() + a->wait_ms;
	struct db_result r = { 0 };

	for (;;) {
		if (list_sessions(a, l->name, &r) != EXIT_OK)
			return EXIT_FAILED;
		if (r.n_rows == 0)
			return EXIT_OK;
		if (clock_ms() >= until_ms)
			break;
		clock_sleep_ms(POLL_MS);
	}
	return refuse(
		a,
		"%s has open sessions, which could then not write: %zu, such as one from %.*s. Stop its services, proxies and agents, and run the command again; or upgrade them, and " NEW_LOGIN
		". Leave a login of Seata's client as it is",
		l->name, r.n_rows, SPAN(db_value(&r, 0, 0).data));
}

static int check_login(struct admin *a, const struct grants *g,
		       struct service_login *l)
{
	const struct db_result *accounts = &g->accounts;
	int rc = EXIT_OK;

	while (l->first < accounts->n_rows &&
	       !grants_cell_is(accounts, l->first, ACCOUNT_USER, l->name))
		l->first++;
	l->end = l->first;
	while (l->end < accounts->n_rows &&
	       grants_cell_is(accounts, l->end, ACCOUNT_USER, l->name))
		l->end++;
	if (l->first == l->end || !*l->name)
		return refuse(
			a,
			"there is no login \"%s\"; give --service-role a user's name without its host",
			l->name);
	name_role(l, g);
	for (size_t i = 0; !l->has_role && i < accounts->n_rows; i++) {
		if (!grants_cell_is(accounts, i, ACCOUNT_SERVICE_ROLE,
				    l->role) &&
		    !(grants_cell_is(accounts, i, ACCOUNT_USER, l->role) &&
		      grants_cell_is(accounts, i, ACCOUNT_STATE, "open")))
			continue;
		return refuse(a, "%s already uses the name %s; " NEW_LOGIN,
			      quote_account(a, accounts, i), l->role);
	}
	for (size_t i = l->first; rc == EXIT_OK && i < l->end; i++)
		rc = check_account(a, g, l, i);
	for (size_t i = 0; i < g->held.n_rows; i++)
		l->needs_change |= is_own_write(g, i, l->name);
	if (rc == EXIT_OK && l->needs_change)
		rc = check_definer(a, l);
	return rc == EXIT_OK && l->needs_change ? await_no_session(a, l) : rc;
}

/* ---- install ---- */

/* MariaDB has one active role, so Treaty's includes the login's default role, and no former one. */
static int include_default_role(struct admin *a, const struct grants *g,
				const struct service_login *l)
{
	const struct bytes wanted =
		db_value(&g->accounts, l->first, ACCOUNT_DEFAULT_ROLES).data;
	struct db_result r;
	bool is_included = wanted.len == 0;
	int rc = EXIT_OK;

	if (capture_query(
		    a->db,
		    "SELECT Role FROM mysql.roles_mapping WHERE User = ? AND Host = ''",
		    l->role, &a->cli->arena, &r) != OK)
		return complain_of_database(a, "reading the grant tables");
	for (size_t i = 0; rc == EXIT_OK && i < r.n_rows; i++) {
		if (bytes_equal(db_value(&r, i, 0).data, wanted))
			is_included = true;
		else
			rc = run_statement(a, "REVOKE %s FROM %s",
					   quote_cell(a, &r, i, 0), l->role);
	}
	if (rc != EXIT_OK || is_included)
		return rc;
	return run_statement(
		a, "GRANT %s TO %s",
		quote_cell(a, &g->accounts, l->first, ACCOUNT_DEFAULT_ROLES),
		l->role);
}

static int move_privileges(struct admin *a, const struct grants *g,
			   const struct service_login *l)
{
	const struct db_result *held = &g->held;
	int rc = EXIT_OK;

	/* A dropped login of that name may have left its role, with other privileges. */
	if (!l->has_role)
		rc = run_statement(a, "DROP ROLE IF EXISTS %s", l->role);
	if (rc == EXIT_OK && !l->has_role)
		rc = run_statement(a, "CREATE ROLE %s", l->role);
	if (rc == EXIT_OK && db_is_mariadb(a->db))
		rc = include_default_role(a, g, l);
	for (size_t i = 0; rc == EXIT_OK && i < held->n_rows; i++)
		if (is_own_write(g, i, l->name))
			rc = run_statement(a, "GRANT %s TO %s",
					   quote_privilege(a, held, i),
					   l->role);
	for (size_t i = l->first; rc == EXIT_OK && i < l->end; i++)
		if (!grants_cell_is(&g->accounts, i, ACCOUNT_SERVICE_ROLE,
				    l->role))
			rc = run_statement(a, "GRANT %s TO %s", l->role,
					   quote_account(a, &g->accounts, i));
	/* A session may have begun since the first look. */
	if (rc == EXIT_OK && l->needs_change)
		rc = await_no_session(a, l);
	/* Backwards, because a table's REVOKE also takes the privilege from its columns. */
	for (size_t i = held->n_rows; rc == EXIT_OK && i-- > 0;)
		if (is_own_write(g, i, l->name))
			rc = run_statement(a, "REVOKE %s FROM %s",
					   quote_privilege(a, held, i),
					   quote_account(a, held, i));
	return rc;
}

static void print_result(struct admin *a, const struct grants *g,
			 const struct service_login *logins, size_t n,
			 const struct table_list_result *list)
{
	struct cli *c = a->cli;
	struct buf writers;
	struct json j;

	buf_init(&writers, &c->arena.as_mem);
	grants_put_writers(&writers, g, NULL);
	if (c->json) {
		json_init(&j, &c->out);
		json_object(&j, NULL);
		if (list)
			table_list_print(a, list, &j);
		json_array(&j, "service_roles");
		for (size_t i = 0; i < n; i++) {
			json_object(&j, NULL);
			json_text(&j, "name", bytes_of(logins[i].name));
			json_text(&j, "role", bytes_of(logins[i].role));
			json_end(&j);
		}
		json_end(&j);
		json_text_or_null(&j, "other_writers",
				  bytes_of(buf_text(&writers)));
		json_end(&j);
		buf_put_char(&c->out, '\n');
		return;
	}
	if (list)
		table_list_print(a, list, NULL);
	for (size_t i = 0; i < n; i++) {
		put_safe(&c->out, bytes_of(logins[i].name));
		buf_printf(
			&c->out,
			" can write here only through Treaty, which activates its role %s.\n",
			logins[i].role);
	}
	if (writers.len > 0) {
		buf_put_text(&c->out,
			     "These logins can still write directly: ");
		put_safe(&c->out, bytes_of(buf_text(&writers)));
		buf_put_text(&c->out, "\n");
	}
	buf_put_text(
		&c->out,
		"\nNext: start treaty proxy or treaty dev, and give migrations a login of their own.\n"
		"Then give each service TREATY_COORDINATOR_URL, and check it: treaty doctor URL\n");
}

int service_role_install(struct admin *a, const char *const *names,
			 const struct table_list_result *list)
{
	struct arena *arena = &a->cli->arena;
	struct service_login *logins;
	bool activates_all = false;
	struct grants g;
	size_t n = 0;
	int rc;

	while (names[n])
		n++;
	logins = arena_array(arena, n + 1, sizeof *logins);
	if (grants_activate_all_roles(a->db, arena, &activates_all) != OK)
		return complain_of_database(a, "reading the server's settings");
	if (activates_all)
		return refuse(
			a,
			"activate_all_roles_on_login would give the role to direct sessions too; give other logins their roles by SET DEFAULT ROLE, and turn that setting off");
	rc = read_grants(a, &g);
	for (size_t i = 0; rc == EXIT_OK && i < n; i++) {
		logins[i].name = names[i];
		rc = check_login(a, &g, &logins[i]);
	}
	for (size_t i = 0; rc == EXIT_OK && i < n; i++) {
		bool is_repeated = false;

		for (size_t k = 0; k < i; k++)
			is_repeated |= strcmp(names[k], names[i]) == 0;
		if (!is_repeated)
			rc = move_privileges(a, &g, &logins[i]);
	}
	if (rc == EXIT_OK)
		rc = read_grants(a, &g);
	if (rc == EXIT_OK)
		print_result(a, &g, logins, n, list);
	return rc;
}

/* ---- uninstall ---- */

/* A role that serves another database too stays. */
static int drop_role_if_unused(struct admin *a,
			       const struct db_result *accounts, size_t row)
{
	struct arena *arena = &a->cli->arena;
	const char *login =
		arena_text(arena, db_value(accounts, row, ACCOUNT_USER).data);
	const char *role = arena_text(
		arena, db_value(accounts, row, ACCOUNT_SERVICE_ROLE).data);
	struct db_result r;

	if (capture_query(
		    a->db,
		    "SELECT 1 FROM (SELECT User FROM mysql.db UNION SELECT User FROM mysql.tables_priv"
		    " UNION SELECT User FROM mysql.procs_priv) holders WHERE User = ?",
		    role, arena, &r) != OK)
		return complain_of_database(a, "reading the grant tables");
	if (r.n_rows > 0)
		return EXIT_OK;
	if (db_is_mariadb(a->db) &&
	    !grants_cell_is(accounts, row, ACCOUNT_DEFAULT_ROLES, "") &&
	    list_sessions(a, login, &r) != EXIT_OK)
		return EXIT_FAILED;
	if (r.n_rows == 0)
		return run_statement(
			a, "DROP ROLE IF EXISTS %s",
			quote_cell(a, accounts, row, ACCOUNT_SERVICE_ROLE));
	complain(
		"the empty role %s stays, because open sessions have their default role through it; to drop it, run the command again while they are stopped",
		printable(a, bytes_of(role)));
	return EXIT_OK;
}

static bool is_moved(const struct grants *g, size_t held)
{
	return grants_cell_is(&g->held, held, HELD_FROM, "treaty") &&
	       !grants_cell_is(&g->held, held, HELD_SCOPE, "wide");
}

int service_role_uninstall(struct admin *a)
{
	struct cli *c = a->cli;
	struct grants g = { 0 };
	const struct db_result *held = &g.held;
	bool installed = false;
	int rc = read_grants(a, &g);

	for (size_t i = 0; rc == EXIT_OK && i < held->n_rows; i++) {
		if (!is_moved(&g, i))
			continue;
		installed = true;
		rc = run_statement(a, "GRANT %s TO %s",
				   quote_privilege(a, held, i),
				   quote_account(a, held, i));
	}
	for (size_t i = held->n_rows; rc == EXIT_OK && i-- > 0;) {
		bool is_first = is_moved(&g, i);

		/* Each account of a role lists that role's privileges. */
		for (size_t k = 0; is_first && k < i; k++) {
			is_first = false;
			for (size_t column = HELD_FROM; column <= HELD_COLUMN;
			     column++)
				is_first |= !bytes_equal(
					db_value(held, i, column).data,
					db_value(held, k, column).data);
		}
		if (is_first)
			rc = run_statement(a, "REVOKE %s FROM %s",
					   quote_privilege(a, held, i),
					   quote_cell(a, held, i, HELD_HOLDER));
	}
	for (size_t i = 0; rc == EXIT_OK && i < g.accounts.n_rows; i++)
		if (!grants_cell_is(&g.accounts, i, ACCOUNT_SERVICE_ROLE, ""))
			rc = drop_role_if_unused(a, &g.accounts, i);
	if (rc == EXIT_OK && c->json)
		buf_printf(&c->out, "{\"removed\":%s}\n",
			   installed ? "true" : "false");
	else if (rc == EXIT_OK)
		buf_put_text(
			&c->out,
			installed
				? "The services' logins have their privileges back, and can write past Treaty.\n"
				: "No login has a service role in this database.\n");
	return rc;
}
