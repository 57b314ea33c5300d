#include "proxy/run/run.h"

#include "base/backoff.h"
#include "base/os/clock.h"
#include "base/sidecar/secret.h"
#include "base/status.h"
#include "proxy/phase_two.h"
#include "proxy/run/environment.h"
#include "proxy/signals.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#define KILL_AFTER_MS 5000 /* from asking the command to end until SIGKILL */
#define POLL_MAX_MS   500

struct script_run {
	struct proxy *proxy;
	struct run_directory directory;
	struct treaty_tx *tx;
	const char *xid;
	pid_t child;
	int xid_pipe; /* the child starts the command when it reads the xid */
	int signals;
	uint64_t deadline_ms; /* of the command, later of phase two */
	uint64_t pause_ms;
	/* The first reason not to commit, with its exit status; "" if none. */
	char failure[600];
	int status;
};

static void note_failure(struct script_run *r, int status, const char *format,
			 ...) PRINTF_LIKE(3, 4);
static void note_failure(struct script_run *r, int status, const char *format,
			 ...)
{
	va_list args;

	if (*r->failure)
		return;
	r->status = status;
	va_start(args, format);
	(void)vsnprintf(r->failure, sizeof r->failure, format, args);
	va_end(args);
}

/* ---- the command ---- */

static _Noreturn void become_command(struct script_run *r, int xid_pipe)
{
	char **command = r->proxy->config->command;
	char xid[XID_LEN_MAX + 1] = "";
	int error;

	if (read(xid_pipe, xid, XID_LEN_MAX) <= 0 ||
	    run_environment_set(&r->directory, r->proxy, xid) != OK)
		_exit(RUN_EXIT_NOT_STARTED);
	execvp(command[0], command);
	error = errno;
	(void)fprintf(stderr, "treaty run: cannot run %s: %s\n", command[0],
		      strerror(error));
	_exit(error == ENOENT ? RUN_EXIT_NOT_FOUND : RUN_EXIT_CANNOT_EXECUTE);
}

/* Forks before the proxy has threads or connections, so that the command inherits
 * the caller's descriptors, limits and signal mask, and nothing of ours. */
static int fork_command(struct script_run *r, struct buf *why)
{
	int ends[2];

	(void)signal(SIGCHLD,
		     SIG_DFL); /* if ignored, the exit status is lost */
	if (pipe2(ends, O_CLOEXEC) != 0) {
		buf_printf(why, "pipe: %s", strerror(errno));
		return E_IO;
	}
	r->child = fork();
	if (r->child == 0) {
		(void)close(ends[1]);
		become_command(r, ends[0]);
	}
	if (r->child < 0)
		buf_printf(why, "fork: %s", strerror(errno));
	(void)close(ends[0]);
	r->xid_pipe = ends[1];
	return r->child < 0 ? E_IO : OK;
}

static int begin_transaction(struct script_run *r, struct buf *why)
{
	const struct proxy_config *c = r->proxy->config;
	const char *file = strrchr(c->command[0], '/');
	const char *name = *c->name ? c->name : file ? file + 1 : c->command[0];
	const struct treaty_begin_options options = {
		.size = sizeof options,
		.name = name,
		.timeout_ms = (uint32_t)c->timeout_ms,
		.business_key = c->business_key
	};
	int rc;

	r->deadline_ms = clock_ms() + c->timeout_ms;
	rc = treaty_begin_with(r->proxy->agent, &options, &r->tx);
	if (rc != TREATY_OK) {
		buf_printf(why, "cannot begin a global transaction: %s",
			   treaty_last_error());
		return rc;
	}
	r->xid = treaty_xid(r->tx);
	r->proxy->pinned_xid = r->xid;
	return OK;
}

static int prepare_run(struct script_run *r, struct buf *why)
{
	struct proxy *p = r->proxy;
	int rc = run_directory_make(&r->directory, p, why);

	if (rc == OK)
		rc = fork_command(r, why);
	if (rc != OK)
		return rc;
	secret_hide_memory();
	r->signals = signals_open(true);
	if (r->signals < 0) {
		buf_printf(why, "signalfd: %s", strerror(errno));
		return E_IO;
	}
	rc = proxy_open_agent(p, why);
	if (rc == OK)
		rc = phase_two_serve(p, why);
	if (rc == OK)
		rc = proxy_listen(p, why);
	return rc == OK ? begin_transaction(r, why) : rc;
}

/* Reads the pending signals. Returns whether one of them asks us to stop. */
static bool take_signals(struct script_run *r)
{
	struct signalfd_siginfo info;
	bool stop = false;

	while (signals_read(r->signals, &info)) {
		int number = (int)info.ssi_signo;

		if (number == SIGCHLD)
			continue;
		stop = true;
		note_failure(r, 128 + number, "interrupted by signal %d",
			     number);
		/* The terminal sends Ctrl-C to the command as well. */
		if (r->child > 0 && info.ssi_code != SI_KERNEL)
			(void)kill(r->child, number);
	}
	return stop;
}

static bool reap_command(struct script_run *r)
{
	int status;

	if (waitpid(r->child, &status, WNOHANG) != r->child)
		return false;
	r->child = -1;
	if (WIFSIGNALED(status))
		note_failure(r, 128 + WTERMSIG(status),
			     "the command was killed by signal %d",
			     WTERMSIG(status));
	else if (WEXITSTATUS(status) != 0)
		note_failure(r, WEXITSTATUS(status),
			     "the command exited with status %d",
			     WEXITSTATUS(status));
	return true;
}

static void serve_command(struct script_run *r)
{
	bool ending = take_signals(r);
	size_t cut;

	if (ending)
		r->deadline_ms = clock_ms() + KILL_AFTER_MS;
	else if (write(r->xid_pipe, r->xid, strlen(r->xid)) < 0)
		note_failure(r, RUN_EXIT_NOT_STARTED,
			     "the command could not be started");
	(void)close(r->xid_pipe);
	r->xid_pipe = -1;
	while (!reap_command(r)) {
		bool late = proxy_accept_until(r->proxy, r->signals,
					       r->deadline_ms) == E_TIMEOUT;

		if (late) {
			note_failure(r, RUN_EXIT_TIMEOUT,
				     "the command exceeded --timeout");
			(void)kill(r->child, ending ? SIGKILL : SIGTERM);
		}
		if (late || (take_signals(r) && !ending)) {
			ending = true;
			r->deadline_ms = clock_ms() + KILL_AFTER_MS;
		}
	}
	(void)take_signals(r); /* the SIGCHLD must not cut the stop short */
	/* A background process may be halfway through its work. */
	if (proxy_count_clients(r->proxy) > 0)
		note_failure(
			r, RUN_EXIT_NOT_COMMITTED,
			"the command exited while a background process was still connected");
	if (*r->failure)
		r->proxy->config->stop_timeout_ms = 0;
	cut = proxy_stop(r->proxy, r->signals);
	(void)take_signals(r);
	if (cut > 0)
		note_failure(
			r, RUN_EXIT_NOT_COMMITTED,
			"the command exited while %zu of its connections were still busy",
			cut);
}

/* ---- the outcome ---- */

/* Sleeps with exponential backoff. False: finish_timeout has passed, or a signal
 * asks us to stop waiting. */
static bool pause_for_coordinator(struct script_run *r)
{
	struct pollfd p = { .fd = r->signals, .events = POLLIN };

	r->pause_ms = backoff_next(r->pause_ms, 1, POLL_MAX_MS);
	(void)poll(&p, 1, (int)r->pause_ms);
	return !take_signals(r) && clock_ms() < r->deadline_ms;
}

static bool may_retry(int rc)
{
	return rc == TREATY_E_UNKNOWN || rc == TREATY_E_TIMEOUT ||
	       rc == TREATY_E_AGAIN;
}

/* Waits until phase two is done or needs an operator. Returns the last status. */
static int await_phase_two(struct script_run *r)
{
	int status = treaty_tx_status(r->tx);

	while (!gtx_status_finished(status) && !gtx_status_hung(status) &&
	       pause_for_coordinator(r)) {
		/* On an error the status stays. */
		if (treaty_status(r->proxy->agent, r->xid, &status) ==
		    TREATY_E_NOTFOUND)
			break;
	}
	return status;
}

static int finish_rollback(struct script_run *r, struct buf *why)
{
	int status = await_phase_two(r);

	buf_printf(why, "%s; global transaction %s ", r->failure, r->xid);
	if (status == GTX_ROLLBACKED || status == GTX_TIMEOUT_ROLLBACKED) {
		buf_put_text(why, "is rolled back");
		return r->status;
	}
	buf_printf(
		why,
		"is not completely undone (status %s); see `treaty tx show %s`. "
		"Its rollback continues while a proxy or a service serves its databases",
		gtx_status_name(status), r->xid);
	return RUN_EXIT_NOT_UNDONE;
}

static int roll_back_run(struct script_run *r, struct buf *why)
{
	int rc;

	do
		rc = treaty_rollback(r->tx, r->failure);
	while (may_retry(rc) && pause_for_coordinator(r));
	if (rc == TREATY_OK)
		return finish_rollback(r, why);
	buf_printf(
		why,
		"%s, but the rollback of global transaction %s is not confirmed: %s",
		r->failure, r->xid, treaty_last_error());
	/* We never asked for a commit, so an unanswered rollback is only late. */
	return may_retry(rc) ? RUN_EXIT_NOT_UNDONE : RUN_EXIT_UNKNOWN;
}

static int commit_run(struct script_run *r, struct buf *why)
{
	uint64_t refused = r->proxy->postgres.counts[COUNT_REFUSED] +
			   r->proxy->mysql.counts[COUNT_REFUSED];
	int rc;

	do
		rc = treaty_commit(r->tx);
	while (may_retry(rc) && pause_for_coordinator(r));
	if (rc == TREATY_E_ROLLED_BACK) {
		note_failure(r, RUN_EXIT_NOT_COMMITTED,
			     "the command succeeded, but not the %s",
			     treaty_last_error());
		return finish_rollback(r, why);
	}
	if (rc != TREATY_OK) {
		buf_printf(
			why,
			"the outcome of global transaction %s is unknown: %s. "
			"Do not repeat the command before `treaty tx show %s` says how it ended",
			r->xid, treaty_last_error(), r->xid);
		return RUN_EXIT_UNKNOWN;
	}
	if (!gtx_status_finished(await_phase_two(r)))
		buf_printf(
			why,
			"global transaction %s is committed; its phase two is not finished yet",
			r->xid);
	else if (refused > 0)
		buf_printf(
			why,
			"global transaction %s is committed because the command exited with 0, "
			"although %" PRIu64 " of its statements were refused",
			r->xid, refused);
	return 0;
}

int run_in_transaction(struct proxy *p, struct buf *why)
{
	struct script_run r = {
		.proxy = p, .child = -1, .xid_pipe = -1, .signals = -1
	};
	int status = RUN_EXIT_NOT_STARTED;

	if (prepare_run(&r, why) == OK)
		serve_command(&r);
	run_directory_remove(&r.directory);
	if (r.tx) {
		r.deadline_ms = clock_ms() + p->config->finish_timeout_ms;
		status = *r.failure ? roll_back_run(&r, why)
				    : commit_run(&r, why);
		(void)treaty_release(r.tx);
	}
	if (r.xid_pipe >= 0) /* the waiting child exits */
		(void)close(r.xid_pipe);
	if (r.child > 0)
		(void)waitpid(r.child, NULL, 0);
	if (r.signals >= 0)
		(void)close(r.signals);
	return status;
}
