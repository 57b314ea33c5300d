#include "tc/cli/commands.h"

#include "tc/cli/database.h"
#include "tc/cli/doctor/checks.h"
#include "tc/cli/doctor/service_url.h"
#include "tc/cli/say.h"
#include "tc/cli/token.h"

/*
 * treaty doctor: runs every check of a service's setup.
 */

#define REQUEST_MS       15000
#define MY_ACCESS_DENIED 1045

/* NULL after a finding that says why. */
static struct db *open_service_url(struct doctor *d, const char *given,
				   struct service_url *url)
{
	struct db_error error = { .message = "the DSN's file is unreadable" };
	const char *text = NULL;
	struct db *db = NULL;
	int rc = E_IO;

	if (database_read_dsn(d->cli, given, &text) == EXIT_OK) {
		*url = service_url_read(d, text);
		for (size_t i = 0; i < url->n_dsns && rc != OK; i++)
			if (!url->drops_tls || error.native != MY_ACCESS_DENIED)
				rc = db_open(&db, &mem_heap, url->dsns[i],
					     &error);
	}
	if (rc == OK)
		return db;
	doctor_add(d, DOCTOR_DATABASE, FOUND_PROBLEM,
		   "it cannot be opened, so nothing in it was checked: %s",
		   error.message);
	doctor_fix(
		d,
		rc == E_INVALID
			? "correct the URL; a driver's own TLS parameters need the names in docs/operate/doctor.md"
			: "start the database, or correct the URL",
		NULL);
	return NULL;
}

static bool lists_hosts(const char *dsn)
{
	const char *hosts = strstr(dsn, "://"), *at;
	size_t n;

	if (!hosts)
		return false;
	hosts += 3;
	n = strcspn(hosts, "/?");
	at = memrchr(hosts, '@', n);
	return at ? memchr(at, ',', n - (size_t)(at - hosts))
		  : memchr(hosts, ',', n);
}

static void examine_database(struct doctor *d, const char *dsn, size_t number)
{
	struct cli *c = d->cli;
	struct capture_report capture;
	struct db_client client;
	struct service_url url;
	struct db *db;
	struct exam e;
	struct buf name;

	d->subject = cli_format(d->cli, "Database %zu", number);
	db = open_service_url(d, dsn, &url);
	if (!db)
		return;
	client = db_client(db);
	buf_init(&name, &c->arena.as_mem);
	db_client_put_database(&name, &client);
	if (name.len > 0)
		d->subject =
			cli_format(d->cli, "Database %s%s%s",
				   client.user ? client.user : "",
				   client.user ? "@" : "", buf_text(&name));
	if (*url.ignored)
		doctor_add(
			d, DOCTOR_URL_PARAMETERS, FOUND_UNCHECKED,
			"the doctor ignored these parameters of the driver, so check that they change no setting below: %s",
			url.ignored);
	exam_init(&e, d, db);
	e.capture = &capture;
	e.lists_hosts = lists_hosts(url.dsns[0]);
	if (db_dialect(db) == DIALECT_MYSQL && !*db_facts(db).database) {
		doctor_add(d, DOCTOR_DATABASE, FOUND_PROBLEM,
			   "the URL names no database, so nothing was checked");
		doctor_fix(d, "append /NAME", NULL);
	} else if (capture_report_read(&capture, db, &c->arena) != OK) {
		doctor_add(
			d, DOCTOR_DATABASE, FOUND_PROBLEM,
			"capture's state is unreadable, so nothing was checked: %s",
			db_error(db)->message);
		doctor_fix(d, FIX_AS_ADMIN, FIX_INSTALL);
	} else if (!exam_finds_read_only(&e)) {
		exam_safeguards(&e);
		exam_data(&e);
		exam_readiness(&e);
		exam_agents(&e);
	}
	db_free(db);
}

int command_doctor(struct cli *c, const struct args *a)
{
	const char *const *codes = args_split(c, args_text(a, "ignore"));
	struct doctor d = { .cli = c };
	int rc;

	for (; codes && *codes; codes++) {
		if (!doctor_ignore(&d, *codes)) {
			complain(
				"--ignore %s: no check has this code; see docs/operate/doctor.md",
				*codes);
			return EXIT_USAGE;
		}
	}
	c->quiet = true;
	c->timeout_ms = REQUEST_MS;
	doctor_select_server(&d);
	/* A bad token in the environment is a finding, and one in an option is an error. */
	rc = find_credentials(c);
	if (rc != EXIT_OK && (c->token_file || c->data_dir))
		return rc;

	doctor_check_environment(&d);
	doctor_check_coordinator(&d);
	for (size_t i = 0; i < a->n_words; i++)
		examine_database(&d, a->words[i], i + 1);
	if (a->n_words == 0) {
		d.subject = "Databases";
		doctor_add(&d, DOCTOR_DATABASE, FOUND_UNCHECKED,
			   "no DSN was given");
	}
	if (c->json)
		doctor_print_json(&d);
	else
		doctor_print(&d);
	return doctor_count(&d, FOUND_PROBLEM) > 0 ? EXIT_NOT_READY : EXIT_OK;
}
