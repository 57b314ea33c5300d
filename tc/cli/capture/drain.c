#include "tc/cli/commands.h"

#include "base/os/clock.h"
#include "base/wire/waiters.h"
#include "rm-agent/at/capture/agent/drains.h"
#include "tc/cli/capture/admin.h"
#include "tc/cli/database.h"
#include "tc/cli/mysql/pause.h"
#include "tc/cli/say.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <sodium.h>
#include <spawn.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

/*
 * treaty at drain: pauses new global transactions in a database (capture/ddl/drain.sql, or
 * tc/cli/mysql/pause.h), and runs a command once the others have ended.
 */

#define LEASE_MS       5000
#define RENEW_MS       1000
#define POLL_MS        20
#define BLOCKERS_SHOWN 20
/* For so long the parser trusts what it knows of a table (CACHE_EXPIRY_MS). */
#define DESCRIPTION_MS 1000

/* As in `treaty run`, and in a shell. */
enum {
	EXIT_NOT_STARTED = 125,
	EXIT_CANNOT_EXECUTE = 126,
	EXIT_NO_SUCH_COMMAND = 127,
	EXIT_SIGNAL = 128,
};

struct drain {
	struct admin admin;
	const char *dsn;
	const char *name;    /* PostgreSQL: an SQL literal */
	struct pause pause;  /* MySQL */
	uint64_t renewed_ms; /* when the last successful renewal was sent */
	bool lapsed;         /* a lease ran out before its renewal */
	sigset_t signals;    /* blocked, and read by next_signal() */
	sigset_t old_mask;
};

/* Codes as db_exec(). */
static int name_drain(struct drain *d)
{
	struct arena *arena = &d->admin.cli->arena;
	char host[HOST_NAME_MAX + 1] = "", own[sizeof host + 40];
	struct db_result name;
	uint64_t id;
	int rc;

	randombytes_buf(&id, sizeof id);
	(void)gethostname(host, sizeof host - 1);
	(void)snprintf(own, sizeof own, "%016" PRIx64 " %ld@%s", id,
		       (long)getpid(), host);
	rc = capture_query(d->admin.db, CAPTURE_DRAIN_NAME, own, arena, &name);
	if (rc != OK)
		return rc;
	d->name = arena_text(arena, db_value(&name, 0, 0).data);
	return OK;
}

static int send_lease(struct drain *d, unsigned lease_ms)
{
	struct admin *a = &d->admin;
	char sql[DRAIN_BYTES_MAX];

	if (admin_is_mysql(a))
		return lease_ms ? pause_hold(&d->pause, a, lease_ms)
				: pause_end(&d->pause, a);
	(void)snprintf(sql, sizeof sql, "SELECT treaty_at.pause(%s, '%ums')",
		       d->name, lease_ms);
	return admin_attempt(a, sql, RENEW_MS);
}

/* A `lease_ms` of 0 ends the pause. Codes as db_exec(). */
static int set_lease(struct drain *d, unsigned lease_ms)
{
	struct admin *a = &d->admin;
	const uint64_t sent_ms = clock_ms();
	struct db *fresh;
	int rc = send_lease(d, lease_ms);

	/* There the pause ends with its session. */
	d->lapsed |= admin_is_mysql(a) && d->renewed_ms && rc == E_CLOSED;
	if ((rc == E_CLOSED || rc == E_UNKNOWN) &&
	    database_open(a->cli, d->dsn, "the database again", &fresh) ==
		    EXIT_OK) {
		db_free(a->db);
		a->db = fresh;
		rc = send_lease(d, lease_ms);
	}
	d->lapsed |= d->renewed_ms && clock_ms() >= d->renewed_ms + LEASE_MS;
	if (rc == OK)
		d->renewed_ms = sent_ms;
	return rc;
}

static void renew_if_due(struct drain *d)
{
	if (clock_ms() >= d->renewed_ms + RENEW_MS &&
	    set_lease(d, LEASE_MS) != OK)
		complain("the pause was not renewed: %s",
			 db_error(d->admin.db)->message);
}

/* Returns 0 after `wait_ms` without one. */
static int next_signal(const struct drain *d, unsigned wait_ms, siginfo_t *info)
{
	const struct timespec wait = { wait_ms / 1000,
				       wait_ms % 1000 * 1000000L };
	const int number = sigtimedwait(&d->signals, info, &wait);

	return number > 0 ? number : 0;
}

static void name_blockers(const struct db_result *blockers, struct arena *arena)
{
	struct buf names;

	buf_init(&names, &arena->as_mem);
	for (size_t i = 0; i < blockers->n_rows && i < BLOCKERS_SHOWN; i++) {
		buf_put_text(&names, i > 0 ? ", " : "");
		put_safe(&names, db_value(blockers, i, 0).data);
	}
	if (blockers->n_rows > BLOCKERS_SHOWN)
		buf_printf(&names, " and %zu more",
			   blockers->n_rows - BLOCKERS_SHOWN);
	complain(
		"the command was not started, because rows are still undecided after --timeout. Their holders: %s. See \"treaty tx show XID\", and run this again when they have ended",
		buf_text(&names));
}

/* Codes as db_exec(). */
static int read_blockers(struct drain *d, struct arena *arena,
			 struct db_result *out)
{
	struct db *db = d->admin.db;
	int rc;

	if (admin_is_mysql(&d->admin)) {
		rc = set_lease(d, LEASE_MS);
		return rc == OK ? capture_query(d->admin.db, d->pause.holders,
						NULL, arena, out)
				: rc;
	}
	/* Behind a pooler, only a transaction is sure to be READ COMMITTED. */
	rc = db_begin(db);
	if (rc == OK)
		rc = capture_query(
			db,
			"SELECT coalesce(xid, 'the open local transaction of backend ' || pid) FROM treaty_at.drain_blockers()",
			NULL, arena, out);
	return rc == OK ? db_commit(db) : rc;
}

/* Returns EXIT_OK once no row is undecided. */
static int await_blockers(struct drain *d, uint64_t until_ms)
{
	struct admin *a = &d->admin;
	struct db_result blockers;
	struct arena arena;
	siginfo_t info;
	int status = EXIT_NOT_STARTED;

	arena_init(&arena, &cli_mem, 0);
	for (;;) {
		int number;

		if (read_blockers(d, &arena, &blockers) != OK) {
			complain("the command was not started: %s",
				 db_error(a->db)->message);
			(void)!db_rollback(a->db);
			break;
		}
		/* The answer counts only if the pause has held since before the query. */
		if (blockers.n_rows == 0 &&
		    clock_ms() < d->renewed_ms + LEASE_MS) {
			status = EXIT_OK;
			break;
		}
		if (clock_ms() >= until_ms) {
			if (blockers.n_rows > 0)
				name_blockers(&blockers, &arena);
			else
				complain(
					"the command was not started, because the pause has lapsed");
			break;
		}
		number = next_signal(d, POLL_MS, &info);
		if (number != 0 && number != SIGCHLD) {
			status = EXIT_SIGNAL + number;
			break;
		}
		renew_if_due(d);
		arena_reset(&arena);
	}
	arena_fini(&arena);
	d->lapsed = false;
	return status;
}

/* Returns the command's exit status. The pause outlasts a signal, because the command may too. */
static int run_command(struct drain *d, char **command)
{
	posix_spawnattr_t attributes;
	siginfo_t info;
	pid_t pid = 0, ended;
	int status = 0, error = posix_spawnattr_init(&attributes);

	if (error == 0) {
		(void)posix_spawnattr_setsigmask(&attributes, &d->old_mask);
		(void)posix_spawnattr_setflags(&attributes,
					       POSIX_SPAWN_SETSIGMASK);
		error = posix_spawnp(&pid, command[0], NULL, &attributes,
				     command, environ);
		(void)posix_spawnattr_destroy(&attributes);
	}
	if (error != 0) {
		complain("cannot run %s: %s", command[0], strerror(error));
		return error == ENOENT ? EXIT_NO_SUCH_COMMAND
				       : EXIT_CANNOT_EXECUTE;
	}
	while ((ended = waitpid(pid, &status, WNOHANG)) == 0) {
		const int number = next_signal(d, RENEW_MS / 2, &info);

		/* The terminal sends Ctrl-C to the command as well. */
		if (number != 0 && number != SIGCHLD &&
		    info.si_code != SI_KERNEL)
			(void)kill(pid, number);
		renew_if_due(d);
	}
	if (ended < 0) {
		complain("the exit status of %s is unknown: %s", command[0],
			 strerror(errno));
		return EXIT_FAILED;
	}
	return WIFSIGNALED(status) ? EXIT_SIGNAL + WTERMSIG(status)
				   : WEXITSTATUS(status);
}

/* False after complaining. */
static bool can_pause(struct drain *d)
{
	const struct capture_state *state = &d->admin.state;

	if (admin_is_mysql(&d->admin))
		return pause_init(&d->pause, &d->admin);
	if (admin_read_state(&d->admin) != EXIT_OK)
		return false;
	if (state->mode == CAPTURE_ON &&
	    (state->version == 0 || state->version >= CAPTURE_VERSION_DRAIN))
		return true;
	complain(
		"the command was not started, because %s; run \"treaty at install\" first",
		state->mode != CAPTURE_ON
			? "this database does not use capture"
			: "the functions of capture are too old for a drain");
	return false;
}

/* False after complaining. */
static bool start_pause(struct drain *d, uint64_t until_ms)
{
	const bool mysql = admin_is_mysql(&d->admin);
	int rc = mysql ? OK : name_drain(d);

	if (rc == OK)
		do
			rc = set_lease(d, LEASE_MS);
		while (mysql && rc == E_TIMEOUT && clock_ms() < until_ms);
	if (mysql && rc == E_TIMEOUT)
		complain(
			"the command was not started, because a local transaction that has locked rows through Treaty is still open after --timeout. See information_schema.INNODB_TRX, and run this again when it has ended");
	else if (rc != OK)
		complain("the command was not started: %s",
			 db_error(d->admin.db)->message);
	return rc == OK;
}

static void end_pause(struct drain *d, bool has_run)
{
	const bool mysql = admin_is_mysql(&d->admin);
	int rc;

	/* The renewal also shows whether the pause has held until now. */
	if (mysql && has_run && set_lease(d, LEASE_MS) == OK)
		clock_sleep_ms(DESCRIPTION_MS);
	rc = set_lease(d, 0);
	if (mysql && rc == E_TIMEOUT)
		complain(
			"the pause lasts until another drain, or an open local transaction that has locked rows through Treaty, has ended");
	else if (rc != OK)
		complain(
			"the pause ends by itself within %d s, and not now: %s",
			LEASE_MS / 1000, db_error(d->admin.db)->message);
	if (d->lapsed)
		complain(
			"the pause was not renewed in time, so global transactions may have run beside the command");
}

static int drain(struct drain *d, char **command)
{
	static const int caught[] = { SIGCHLD, SIGHUP, SIGINT, SIGQUIT,
				      SIGTERM };
	const uint64_t until_ms = clock_ms() + d->admin.wait_ms;
	bool is_drained;
	int status;

	(void)signal(SIGCHLD,
		     SIG_DFL); /* if ignored, there would be no status */
	(void)sigemptyset(&d->signals);
	for (size_t i = 0; i < ARRAY_LEN(caught); i++) {
		struct sigaction action;

		/* As under nohup. A blocked signal would arrive although it is ignored. */
		if (sigaction(caught[i], NULL, &action) == 0 &&
		    action.sa_handler != SIG_IGN)
			(void)sigaddset(&d->signals, caught[i]);
	}
	(void)sigprocmask(SIG_BLOCK, &d->signals, &d->old_mask);
	if (!start_pause(d, until_ms))
		return EXIT_NOT_STARTED;
	status = await_blockers(d, until_ms);
	is_drained = status == EXIT_OK;
	if (is_drained)
		status = run_command(d, command);
	end_pause(d, is_drained);
	return status;
}

int command_at_drain(struct cli *c, const struct args *a)
{
	/* The default is shorter than a package's retries. */
	const char *timeout = args_text_or(a, "timeout", "4s");
	struct drain d = { .name = NULL };
	uint64_t timeout_ms;
	int rc;

	if (!a->program[0]) {
		complain("at drain needs a command after --");
		return EXIT_USAGE;
	}
	if (!parse_span(timeout, &timeout_ms)) {
		complain("--timeout %s: expected a time, such as 30s or 5m",
			 timeout);
		return EXIT_USAGE;
	}
	d.dsn = a->words[0];
	rc = admin_connect(&d.admin, c, d.dsn, timeout) == EXIT_OK &&
			     can_pause(&d)
		     ? drain(&d, a->program)
		     : EXIT_NOT_STARTED;
	db_free(d.admin.db);
	return rc;
}
