#include "proxy/run/run.h"

#include "base/backoff.h"
#include "base/os/clock.h"
#include "base/sidecar/secret.h"
#include "base/status.h"
#include "proxy/phase_two.h"
#include "proxy/run/child.h"
#include "proxy/run/environment.h"
#include "proxy/signals.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include <unistd.h>

#define POLL_MAX_MS 500

struct script_run {
	struct proxy *proxy;
	struct run_directory directory;
	struct treaty_tx *tx;
	const char *xid;
	struct run_child child;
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
	int rc = run_directory_make(&r->directory, p, NULL, why);

	if (rc == OK)
		rc = run_child_fork(&r->child, p->config, why);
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
		rc = run_directory_listen(&r->directory, p, why);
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
		run_child_forward(&r->child, &info);
	}
	return stop;
}

static bool reap_command(struct script_run *r)
{
	int status;

	if (!run_child_reap(&r->child, &status))
		return false;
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
	struct buf variables;
	size_t cut;

	buf_init(&variables, &r->proxy->config->arena.as_mem);
	if (ending)
		r->deadline_ms = clock_ms() + KILL_AFTER_MS;
	else
		run_environment_put(&variables, &r->directory, r->proxy);
	run_child_start(&r->child, &variables);
	while (!reap_command(r)) {
		bool late = proxy_accept_until(r->proxy, r->signals,
					       r->deadline_ms) == E_TIMEOUT;

		if (late) {
			note_failure(r, RUN_EXIT_TIMEOUT,
				     "the command exceeded --timeout");
			(void)kill(r->child.pid, ending ? SIGKILL : SIGTERM);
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
		"is not completely undone (status %s); see `treaty tx show %s`. %s",
		gtx_status_name(status), r->xid,
		status == GTX_ROLLBACK_FAILED ||
				status == GTX_TIMEOUT_ROLLBACK_FAILED
			? "It needs an operator"
			: "Its rollback continues while a proxy or a service serves its databases");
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
	struct script_run r = { .proxy = p, .signals = -1 };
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
	run_child_fini(&r.child);
	if (r.signals >= 0)
		(void)close(r.signals);
	return status;
}
