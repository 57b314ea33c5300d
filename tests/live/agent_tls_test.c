#include "tests/fakes/asserts.h"
#include "tests/live/support/live.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <treaty/tcc.h>

#include <cmocka.h>

/* libtreaty on a tls:// address. script/agents_tls.py tests the certificates. */

#define CONTEXT_BYTES 900000
#define BRANCHES      12 /* their commands overflow the socket's buffers */

static struct treatyd server;
static char cert[96], key[96];
static char folder[] = "/tmp/treaty-tls-XXXXXX";
static char context[CONTEXT_BYTES + 1];
static atomic_int confirmed;

static void shell(const char *command)
{
	/* NOLINTNEXTLINE(cert-env33-c): the test's own command */
	assert_int_equal(system(command), 0);
}

static int start_server(void **state)
{
	char command[512];

	(void)state;
	assert_non_null(mkdtemp(folder));
	live_print(cert, sizeof cert, "%s/cert.pem", folder);
	live_print(key, sizeof key, "%s/key.pem", folder);
	live_print(
		command, sizeof command,
		"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
		"-nodes -subj /CN=tc -addext subjectAltName=IP:127.0.0.1 "
		"-out %s -keyout %s 2>/dev/null",
		cert, key);
	shell(command);
	return !treatyd_start(&server, "--agents-listen=tls://127.0.0.1:0",
			      "--agents-tls-cert", cert, "--agents-tls-key",
			      key, NULL);
}

static int remove_server(void **state)
{
	char command[64];

	(void)state;
	treatyd_remove(&server);
	live_print(command, sizeof command, "rm -r %s", folder);
	shell(command);
	return 0;
}

static struct treaty_options tls_options(const char *ca_file)
{
	struct treaty_options o;

	treaty_options_init(&o, sizeof o);
	o.address = server.agents;
	o.application = "shop";
	o.request_timeout_ms = PATIENCE_MS;
	o.heartbeat_ms = 10000;
	o.tls_ca_file = ca_file;
	return o;
}

static enum treaty_tcc_outcome count_intact(void *ctx, struct treaty_tcc *op)
{
	(void)ctx;
	confirmed += strcmp(treaty_tcc_context(op), context) == 0;
	return TREATY_TCC_DONE;
}

static void large_messages_arrive_intact_in_both_directions(void **state)
{
	const struct treaty_options o = tls_options(cert);
	const struct treaty_tcc_action action = { .size = sizeof action,
						  .on_confirm = count_intact,
						  .on_cancel = count_intact };
	struct treaty_tcc_branch branch;
	struct treaty_tx *tx;
	struct treaty *t;

	(void)state;
	for (size_t i = 0; i < CONTEXT_BYTES; i++)
		context[i] = (char)('a' + i % 23);
	context[0] = context[CONTEXT_BYTES - 1] = '"';
	assert_int_equal(treaty_open(&t, &o), TREATY_OK);
	assert_int_equal(treaty_tcc_register(t, "pay", &action, NULL),
			 TREATY_OK);
	assert_int_equal(treaty_begin(t, "large", PATIENCE_MS, &tx), TREATY_OK);
	for (int i = 0; i < BRANCHES; i++)
		assert_int_equal(treaty_tcc_branch(t, "pay", context, &branch),
				 TREATY_OK);
	assert_int_equal(live_end(t, tx, true), TREATY_STATUS_COMMITTED);
	assert_true(live_quiet(&server));
	assert_true(confirmed >= BRANCHES);
	assert_int_equal(treaty_close(t), TREATY_OK);
}

static void a_call_says_that_the_certificate_is_not_trusted(void **state)
{
	struct treaty_options o = tls_options(NULL);
	uint64_t end = live_now_ms() + PATIENCE_MS;
	struct treaty_tx *tx;
	struct treaty *t;

	(void)state;
	o.request_timeout_ms = 100;
	assert_int_equal(treaty_open(&t, &o), TREATY_OK);
	do {
		assert_int_equal(treaty_begin(t, "never", 0, &tx),
				 TREATY_E_TIMEOUT);
		assert_true(live_now_ms() < end);
	} while (!strstr(treaty_last_error(), "certificate is not accepted"));
	assert_int_equal(treaty_close(t), TREATY_OK);
}

static void unusable_files_fail_the_open(void **state)
{
	struct treaty_options o = tls_options("/nowhere/ca.pem");
	struct treaty *t;

	(void)state;
	assert_int_equal(treaty_open(&t, &o), TREATY_E_INVALID);
	assert_non_null(strstr(treaty_last_error(), "/nowhere/ca.pem"));
	o = tls_options(cert);
	o.tls_cert_file = cert;
	assert_int_equal(treaty_open(&t, &o), TREATY_E_INVALID);
	assert_non_null(strstr(treaty_last_error(), "given together"));
	o.tls_key_file = cert;
	assert_int_equal(chmod(cert, 0644), 0);
	assert_int_equal(treaty_open(&t, &o), TREATY_E_DENIED);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(
			large_messages_arrive_intact_in_both_directions),
		cmocka_unit_test(
			a_call_says_that_the_certificate_is_not_trusted),
		cmocka_unit_test(unusable_files_fail_the_open),
	};

	return cmocka_run_group_tests(tests, start_server, remove_server);
}
