#include "rm-agent/agent.h"
#include "tests/fakes/asserts.h"
#include "tests/fakes/coordinator.h"
#include "tests/fakes/sp_client.h"
#include "tests/live/support/live.h"

#include <errno.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

/*
 * Two applications with keys, "shop" that begins transactions and "bank" that
 * takes part in them, against a real treatyd that demands keys; the treaty
 * command makes and revokes them.
 */

struct fixture {
	struct treatyd d;
	char shop_file[96], bank_file[96];
	char shop_id[64], bank_id[64];
	struct treaty *shop, *bank;
	struct sp_client c;
};

/* ---- the treaty command ---- */

/* Its exit code; what it said in *out. */
static int run(const struct treatyd *d, struct buf *out, const char *fmt, ...)
{
	struct buf line;
	va_list args;
	char part[512];
	size_t n;
	FILE *f;
	int rc;

	buf_init(&line, &mem_heap);
	buf_printf(&line, "TREATY_DATA_DIR=%s " TREATY_BINARY " -s http://%s ",
		   d->data, d->http);
	va_start(args, fmt);
	buf_vprintf(&line, fmt, args);
	va_end(args);
	buf_put_text(&line, " 2>&1");
	f = popen(buf_text(&line), "re");
	assert_non_null(f);
	while ((n = fread(part, 1, sizeof part, f)) > 0)
		buf_put(out, (struct bytes){ (uint8_t *)part, n });
	rc = pclose(f);
	buf_fini(&line);
	return WIFEXITED(rc) ? WEXITSTATUS(rc) : -1;
}

/* A key of `application` in the file, mode 600; its id. */
static void make_key(const struct treatyd *d, const char *application,
		     const char *options, const char *file, char *id)
{
	struct stat st;
	struct buf out;
	char line[128];
	FILE *f;

	buf_init(&out, &mem_heap);
	(void)unlink(file);
	if (run(d, &out, "key create %s --out %s %s", application, file,
		options) != 0)
		fail_msg("%s", buf_text(&out));
	buf_fini(&out);
	assert_int_equal(stat(file, &st), 0);
	assert_int_equal(st.st_mode & 0777, 0600);
	f = fopen(file, "re");
	assert_non_null(f);
	*id = '\0';
	while (fgets(line, sizeof line, f))
		(void)sscanf(line, "key_id = %63s", id);
	assert_true(*id);
	assert_int_equal(fclose(f), 0);
}

static void drop_key(const struct treatyd *d, const char *application,
		     const char *id)
{
	struct buf out;

	buf_init(&out, &mem_heap);
	if (run(d, &out, "key revoke %s %s", application, id) != 0)
		fail_msg("%s", buf_text(&out));
	buf_fini(&out);
}

/* The key of a file, for clients of the test's own. */
static struct sp_key key_of(const char *file, const char *application)
{
	struct sp_key key = { .application = application };
	static char ids[8][64];
	static size_t n;
	char *id = ids[n++ % 8], secret[64] = "", line[128];
	FILE *f = fopen(file, "re");
	size_t len = 0;

	assert_non_null(f);
	while (fgets(line, sizeof line, f)) {
		(void)sscanf(line, "key_id = %63s", id);
		(void)sscanf(line, "secret = %63s", secret);
	}
	assert_int_equal(fclose(f), 0);
	/* base64url, by hand: 43 letters are 32 bytes and two bits */
	for (unsigned bits = 0, have = 0, i = 0; secret[i]; i++) {
		static const char letters[] =
			"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
			"0123456789-_";
		const char *at = strchr(letters, secret[i]);

		assert_non_null(at);
		bits = bits << 6 | (unsigned)(at - letters);
		have += 6;
		if (have < 8)
			continue;
		have -= 8;
		assert_true(len < sizeof key.secret);
		key.secret[len++] = (uint8_t)(bits >> have);
		bits &= (1u << have) - 1;
	}
	assert_int_equal(len, sizeof key.secret);
	key.id = id;
	return key;
}

/* ---- set up ---- */

static void path_in(char *out, size_t size, const struct treatyd *d,
		    const char *name)
{
	int n = snprintf(out, size, "%s/%s", d->dir, name);

	assert_true(n > 0 && (size_t)n < size);
}

static int set_up(void **state)
{
	struct fixture *f = mem_alloc(&mem_heap, sizeof *f);

	(void)unsetenv("TREATY_KEY_FILE");
	sp_client_init(&f->c);
	assert_true(treatyd_start(&f->d, "--agents-auth=required", NULL));
	path_in(f->shop_file, sizeof f->shop_file, &f->d, "shop.key");
	path_in(f->bank_file, sizeof f->bank_file, &f->d, "bank.key");
	*state = f;
	return 0;
}

static int tear_down(void **state)
{
	struct fixture *f = *state;

	(void)treaty_close(f->shop);
	(void)treaty_close(f->bank);
	sp_client_fini(&f->c);
	(void)unlink(f->shop_file);
	(void)unlink(f->bank_file);
	treatyd_remove(&f->d);
	mem_free(&mem_heap, f);
	return 0;
}

static int open_as(struct treaty **out, const char *address,
		   const char *application, const char *file)
{
	struct treaty_options o;

	treaty_options_init(&o, sizeof o);
	o.address = address;
	o.application = application;
	o.key_file = file;
	o.request_timeout_ms = 10000;
	return treaty_open(out, &o);
}

static void both_keys(struct fixture *f, const char *shop, const char *bank)
{
	make_key(&f->d, "shop", shop, f->shop_file, f->shop_id);
	make_key(&f->d, "bank", bank, f->bank_file, f->bank_id);
	assert_int_equal(open_as(&f->shop, f->d.agents, "shop", f->shop_file),
			 TREATY_OK);
	assert_int_equal(open_as(&f->bank, f->d.agents, "bank", f->bank_file),
			 TREATY_OK);
}

/* ---- who gets in ---- */

static void test_the_right_key_gets_in_and_works(void **state)
{
	struct fixture *f = *state;
	struct treaty_tx *tx;
	struct buf out;
	int status = 0;

	both_keys(f, "", "");
	assert_int_equal(treaty_begin(f->shop, "a", 0, &tx), TREATY_OK);
	assert_int_equal(treaty_commit(tx), TREATY_OK);
	assert_int_equal(treaty_release(tx), TREATY_OK);
	(void)status;
	buf_init(&out, &mem_heap);
	assert_int_equal(run(&f->d, &out, "key list shop"), 0);
	assert_non_null(strstr(buf_text(&out), f->shop_id));
	buf_clear(&out);
	assert_int_equal(run(&f->d, &out, "key list"), 0);
	assert_non_null(strstr(buf_text(&out), "shop"));
	/* a third key is one too many */
	assert_int_equal(run(&f->d, &out, "key create shop"), 0);
	buf_clear(&out);
	assert_int_equal(run(&f->d, &out, "key create shop"), 5);
	assert_non_null(strstr(buf_text(&out), "has reached the limit"));
	buf_fini(&out);
	assert_true(treatyd_said(&f->d, "agent connected"));
	assert_true(treatyd_said(&f->d, f->shop_id));
}

static void test_without_a_key_or_with_another_one_it_is_denied(void **state)
{
	struct fixture *f = *state;
	struct treaty *stranger;
	struct treaty_tx *tx;

	both_keys(f, "", "");
	assert_int_equal(open_as(&stranger, f->d.agents, "shop", NULL),
			 TREATY_OK);
	assert_int_equal(treaty_begin(stranger, "a", 0, &tx), TREATY_E_DENIED);
	assert_says("agents_auth is required");
	assert_int_equal(treaty_close(stranger), TREATY_OK);
	/* the bank's key under the shop's name: noticed here already */
	assert_int_equal(open_as(&stranger, f->d.agents, "shop", f->bank_file),
			 TREATY_E_INVALID);
	assert_says("another application");
	assert_int_equal(chmod(f->bank_file, 0644), 0);
	assert_int_equal(open_as(&stranger, f->d.agents, "bank", f->bank_file),
			 TREATY_E_DENIED);
	assert_says("chmod 600");
	/* and there, if the file lies */
	struct sp_key wrong = key_of(f->bank_file, "shop");

	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &wrong, "i1", NULL), E_CLOSED);
	assert_true(treatyd_says(&f->d, "agent refused"));
	sp_disconnect(&f->c);
	wrong = key_of(f->shop_file, "shop");
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &wrong, "i1", NULL), OK);
	sp_disconnect(&f->c);
	wrong.secret[31] ^= 1;
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &wrong, "i1", NULL), E_CLOSED);
}

static void test_recorded_bytes_are_worth_nothing(void **state)
{
	struct fixture *f = *state;
	struct msg m = { .type = MSG_HELLO,
			 .application = BYTES("shop"),
			 .instance = BYTES("i1"),
			 .signs = true };
	uint8_t theirs[HELLO_MAC_LEN];
	struct msg got, hello;
	struct sp_key key;
	struct buf bytes;

	both_keys(f, "", "");
	key = key_of(f->shop_file, "shop");
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	m.id = 1;
	assert_int_equal(sp_send(&f->c, &m), OK);
	assert_int_equal(sp_recv(&f->c, &got, PATIENCE_MS), OK);
	assert_int_equal(got.type, MSG_CHALLENGE);
	sp_sign(&f->c, &key, "i1", NULL, &got, &hello, theirs);
	sp_queue(&f->c, &hello);
	buf_init(&bytes, &mem_heap); /* what a wiretap has */
	buf_put(&bytes, buf_bytes(&f->c.out));
	assert_int_equal(sp_push(&f->c), OK);
	assert_int_equal(sp_recv(&f->c, &got, PATIENCE_MS), OK);
	assert_int_equal(got.type, MSG_WELCOME);
	assert_true(hello_equal(theirs, got.signature));
	for (int challenged = 0; challenged < 2; challenged++) {
		sp_disconnect(&f->c);
		assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
		if (challenged) {
			assert_int_equal(sp_send(&f->c, &m), OK);
			assert_int_equal(sp_recv(&f->c, &got, PATIENCE_MS), OK);
			assert_int_equal(got.type, MSG_CHALLENGE);
		}
		assert_int_equal(sp_write(&f->c, buf_bytes(&bytes)), OK);
		assert_int_equal(sp_recv(&f->c, &got, PATIENCE_MS), OK);
		assert_int_equal(got.type, MSG_BYE);
		assert_int_equal(got.err, -E_DENIED);
	}
	buf_fini(&bytes);
}

/* It welcomes everybody, and would say "committed" to anything. */
static void test_a_false_coordinator_is_refused(void **state)
{
	struct fixture *f = *state;
	struct fake_coordinator fake = { 0 };
	struct treaty *t;
	struct treaty_tx *tx;

	both_keys(f, "", "");
	fake_start(&fake);
	assert_int_equal(open_as(&t, fake.address, "shop", f->shop_file),
			 TREATY_OK);
	assert_int_equal(treaty_begin(t, "a", 0, &tx), TREATY_E_DENIED);
	assert_says("without proving");
	assert_false(treaty_connected(t));
	assert_int_equal(fake_seen(&fake, MSG_BEGIN), 0);
	assert_int_equal(treaty_close(t), TREATY_OK);
	fake_stop(&fake);
}

/* ---- money ---- */

#define ACCOUNTS  4
#define BRANCHES  4096
#define TRANSFERS 60
#define MOVERS    4

/* The bank: a confirmed transfer counts once, whatever comes twice. */
struct bank {
	pthread_mutex_t lock;
	long balance[ACCOUNTS];
	bool done[BRANCHES];
	int amount[BRANCHES];
};

static struct bank bank = { .lock = PTHREAD_MUTEX_INITIALIZER };

/* The application data is "NUMBER ACCOUNT AMOUNT". */
static void bank_run(void *ctx, const struct agent_command *c,
		     struct agent_result *result)
{
	unsigned at, account;
	char text[64] = "";
	int amount;

	(void)ctx;
	assert_true(c->application_data.len < sizeof text);
	memcpy(text, c->application_data.data, c->application_data.len);
	assert_int_equal(sscanf(text, "%u %u %d", &at, &account, &amount), 3);
	assert_true(at < BRANCHES && account < ACCOUNTS);
	(void)pthread_mutex_lock(&bank.lock);
	if (c->type == COMMAND_COMMIT && !bank.done[at])
		bank.balance[account] += amount;
	bank.done[at] = true;
	(void)pthread_mutex_unlock(&bank.lock);
	result->status = c->type == COMMAND_COMMIT ? BRANCH_COMMITTED
						   : BRANCH_ROLLBACKED;
}

static const struct agent_handler bank_handler = { .run = bank_run };

static int book(struct treaty_tx *tx, unsigned at, unsigned account, int amount)
{
	char text[64];
	int n = snprintf(text, sizeof text, "%u %u %d", at, account, amount);
	const struct agent_branch branch = {
		.mode = MODE_TCC,
		.resource = BYTES("account"),
		.application_data = { (const uint8_t *)text, (size_t)n },
	};
	uint64_t id;

	return agent_register(tx, &branch, &id, NULL);
}

struct mover {
	struct fixture *f;
	unsigned number;
	long moved[ACCOUNTS]; /* by what was told to be committed */
	unsigned committed, failed, unknown;
};

static _Atomic unsigned next_branch;

static int transfer(struct mover *m, unsigned from, unsigned to, int amount)
{
	struct treaty_tx *tx, *part;
	int rc = treaty_begin(m->f->shop, "transfer", 60000, &tx);

	if (rc != TREATY_OK)
		return rc;
	rc = treaty_join(m->f->bank, treaty_xid(tx), &part);
	if (rc == TREATY_OK) {
		rc = book(part, atomic_fetch_add(&next_branch, 1), from,
			  -amount);
		if (rc == TREATY_OK)
			rc = book(part, atomic_fetch_add(&next_branch, 1), to,
				  amount);
		(void)treaty_release(part);
	}
	if (rc == TREATY_OK) {
		rc = treaty_commit(tx);
	} else if (treaty_rollback(tx, "not booked") != TREATY_OK) {
		/* it times out */
	}
	(void)treaty_release(tx);
	return rc;
}

static void *move(void *arg)
{
	struct mover *m = arg;

	for (unsigned i = 0; i < TRANSFERS; i++) {
		unsigned from = (m->number + i) % ACCOUNTS,
			 to = (from + 1 + i % (ACCOUNTS - 1)) % ACCOUNTS;
		int amount = (int)(1 + i % 7),
		    rc = transfer(m, from, to, amount);

		if (rc == TREATY_OK) {
			m->moved[from] -= amount;
			m->moved[to] += amount;
			m->committed++;
		} else if (rc == TREATY_E_UNKNOWN) {
			m->unknown++;
		} else {
			m->failed++;
		}
		live_nap(10);
	}
	return NULL;
}

/* Another key in place of the old one, as an operator does it. */
static void replace(struct fixture *f, const char *application,
		    const char *file, char *id)
{
	char fresh[128], new_id[64];
	int n = snprintf(fresh, sizeof fresh, "%s.new", file);

	assert_true(n > 0 && (size_t)n < sizeof fresh);
	make_key(&f->d, application, "", fresh, new_id);
	assert_int_equal(rename(fresh, file), 0);
	drop_key(&f->d, application, id); /* and who came with it must go */
	memcpy(id, new_id, sizeof new_id);
}

static void test_keys_are_replaced_while_money_moves(void **state)
{
	struct fixture *f = *state;
	struct mover movers[MOVERS] = { 0 };
	pthread_t threads[MOVERS];
	unsigned committed = 0, unknown = 0, failed = 0;
	long sum = 0, told[ACCOUNTS] = { 0 };

	both_keys(f, "", "");
	assert_int_equal(agent_resource_add(f->bank, BYTES("account"), MODE_TCC,
					    &bank_handler, NULL),
			 OK);
	for (unsigned i = 0; i < MOVERS; i++) {
		movers[i].f = f;
		movers[i].number = i;
		assert_int_equal(
			pthread_create(&threads[i], NULL, move, &movers[i]), 0);
	}
	for (int i = 0; i < 2; i++) {
		live_nap(200);
		replace(f, "shop", f->shop_file, f->shop_id);
		live_nap(200);
		replace(f, "bank", f->bank_file, f->bank_id);
	}
	for (unsigned i = 0; i < MOVERS; i++) {
		assert_int_equal(pthread_join(threads[i], NULL), 0);
		committed += movers[i].committed;
		unknown += movers[i].unknown;
		failed += movers[i].failed;
		for (unsigned a = 0; a < ACCOUNTS; a++)
			told[a] += movers[i].moved[a];
	}
	assert_true(live_quiet(&f->d));
	printf("%u committed, %u failed, %u unknown\n", committed, failed,
	       unknown);
	/* nobody notices: what was under way is asked again with the new key */
	assert_int_equal(committed, MOVERS * TRANSFERS);
	for (unsigned a = 0; a < ACCOUNTS; a++) {
		sum += bank.balance[a];
		assert_int_equal(bank.balance[a], told[a]);
	}
	assert_int_equal(sum, 0);
	assert_true(treatyd_said(&f->d, "revoked"));
}

static void test_a_revoked_key_is_out_at_once(void **state)
{
	struct fixture *f = *state;
	struct treaty_tx *tx;
	struct sp_key key;
	struct msg m;
	int rc;

	both_keys(f, "", "");
	key = key_of(f->shop_file, "shop");
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &key, "i1", NULL), OK);
	drop_key(&f->d, "shop", f->shop_id);
	assert_int_equal(sp_recv(&f->c, &m, PATIENCE_MS), OK);
	assert_int_equal(m.type, MSG_BYE);
	assert_int_equal(m.err, -E_DENIED);
	assert_int_equal(sp_recv(&f->c, &m, PATIENCE_MS), E_CLOSED);
	/* what left before it heard of it has no answer */
	rc = treaty_begin(f->shop, "a", 0, &tx);
	if (rc == TREATY_E_TIMEOUT) {
		assert_says("refused this program");
		rc = treaty_begin(f->shop, "a", 0, &tx);
	}
	assert_int_equal(rc, TREATY_E_DENIED);
	assert_says("not signed with a key");
	/* and it stays so after a restart */
	treatyd_kill(&f->d);
	assert_true(treatyd_start(&f->d, "--agents-auth=required", NULL));
	sp_disconnect(&f->c);
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &key, "i1", NULL), E_CLOSED);
	key = key_of(f->bank_file, "bank");
	sp_disconnect(&f->c);
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &key, "i1", NULL), OK);
}

/* ---- limits ---- */

static void test_what_the_key_does_not_allow_is_denied(void **state)
{
	struct fixture *f = *state;
	struct treaty_tx *tx, *part;
	struct msg m, reply;
	struct sp_key key;
	char xid[128];

	both_keys(f, "--own-transactions",
		  "--resources account,msg:* --own-transactions");
	assert_int_equal(agent_resource_add(f->bank, BYTES("account"), MODE_TCC,
					    &bank_handler, NULL),
			 OK);
	assert_int_equal(treaty_begin(f->shop, "a", 0, &tx), TREATY_OK);
	assert_int_equal(treaty_join(f->bank, treaty_xid(tx), &part),
			 TREATY_OK);
	/* a participant registers in what others began … */
	assert_int_equal(book(part, BRANCHES - 1, 0, 0), TREATY_OK);
	/* … but only on its resources */
	const struct agent_branch other = { .mode = MODE_TCC,
					    .resource = BYTES("stock") };
	uint64_t id;

	assert_int_equal(agent_register(part, &other, &id, NULL), E_DENIED);
	assert_says("stock");
	/* … and does not end them: by hand, since libtreaty would not try */
	(void)snprintf(xid, sizeof xid, "%s", treaty_xid(tx));
	key = key_of(f->bank_file, "bank");
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &key, "i9", "account"), OK);
	m = (struct msg){ .type = MSG_COMMIT, .xid = bytes_of(xid) };
	assert_int_equal(sp_call(&f->c, &m, &reply), OK);
	assert_int_equal(reply.err, -E_DENIED);
	assert_non_null(
		memmem(reply.text.data, reply.text.len, xid, strlen(xid)));
	m.type = MSG_ROLLBACK;
	assert_int_equal(sp_call(&f->c, &m, &reply), OK);
	assert_int_equal(reply.err, -E_DENIED);
	m.type = MSG_STATUS;
	assert_int_equal(sp_call(&f->c, &m, &reply), OK);
	assert_int_equal(reply.err, 0);
	assert_int_equal(reply.status, GTX_BEGIN);
	(void)treaty_release(part);
	assert_int_equal(treaty_commit(tx), TREATY_OK);
	(void)treaty_release(tx);
	/* and it cannot offer what it may not serve */
	sp_disconnect(&f->c);
	assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
	assert_int_equal(sp_hello_signed(&f->c, &key, "i9", "stock"), E_CLOSED);
}

/* ---- where keys are ---- */

/* Bytes of a core file that the process may leave; -1: no limit. */
static long core_limit(const struct treatyd *d)
{
	char path[64], line[256], soft[32] = "";
	FILE *f;

	(void)snprintf(path, sizeof path, "/proc/%d/limits", (int)d->pid);
	f = fopen(path, "re");
	assert_non_null(f);
	while (fgets(line, sizeof line, f))
		(void)sscanf(line, "Max core file size %31s", soft);
	assert_int_equal(fclose(f), 0);
	assert_true(*soft);
	return strcmp(soft, "unlimited") == 0 ? -1 : strtol(soft, NULL, 10);
}

static void test_its_memory_is_nobodys_to_read(void **state)
{
	struct fixture *f = *state;
	struct rlimit mine;

	assert_int_equal(core_limit(&f->d), 0);
	assert_int_equal(treatyd_stop(&f->d), 0);
	assert_int_equal(getrlimit(RLIMIT_CORE, &mine), 0);
	mine.rlim_cur = mine.rlim_max;
	/* A sanitizer in treatyd would forbid core files by itself. */
	if (!getenv("ASAN_OPTIONS"))
		assert_int_equal(
			setenv("ASAN_OPTIONS", "disable_coredump=0", 1), 0);
	assert_int_equal(setrlimit(RLIMIT_CORE, &mine), 0);
	assert_true(treatyd_start(&f->d, "--core-dumps=yes", NULL));
	if (mine.rlim_max != 0)
		assert_int_not_equal(core_limit(&f->d), 0);
}

static void test_an_open_address_wants_keys(void **state)
{
	struct fixture *f = *state;

	assert_int_equal(treatyd_stop(&f->d), 0);
	assert_true(treatyd_start(&f->d, "--agents-listen=tcp://0.0.0.0:0",
				  "--agents-auth=required", NULL));
	assert_false(treatyd_said(&f->d, "agents are not authenticated"));
	assert_int_equal(treatyd_stop(&f->d), 0);
	assert_false(treatyd_start(&f->d, "--agents-listen=tcp://0.0.0.0:0",
				   "--agents-auth=optional", NULL));
	assert_int_equal(treatyd_wait(&f->d), 2);
	assert_true(treatyd_said(&f->d, "agents_auth = required"));
}

/* ---- what it costs ---- */

#define HELLOS 500

static uint64_t now_us(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

/* Microseconds for one connection with its hello. */
static double cost(struct fixture *f, const struct sp_key *key)
{
	uint64_t began = now_us();

	for (int i = 0; i < HELLOS; i++) {
		assert_int_equal(sp_connect(&f->c, f->d.agents), OK);
		assert_int_equal(key ? sp_hello_signed(&f->c, key, "i1", NULL)
				     : sp_hello(&f->c, "free", "i2", NULL),
				 OK);
		sp_disconnect(&f->c);
	}
	return (double)(now_us() - began) / HELLOS;
}

static void test_a_signed_hello_costs_little(void **state)
{
	struct fixture *f = *state;
	double plain, with_key;
	struct sp_key key;

	assert_int_equal(treatyd_stop(&f->d), 0);
	assert_true(treatyd_start(&f->d, "--agents-auth=optional", NULL));
	plain = cost(f, NULL);
	both_keys(f, "--yes", "");
	key = key_of(f->shop_file, "shop");
	with_key = cost(f, &key);
	printf("a connection: %.0f us, with a signed hello %.0f us\n", plain,
	       with_key);
	assert_true(with_key < plain + 20000); /* nothing hangs */
}

#define T(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		T(test_the_right_key_gets_in_and_works),
		T(test_without_a_key_or_with_another_one_it_is_denied),
		T(test_recorded_bytes_are_worth_nothing),
		T(test_a_false_coordinator_is_refused),
		T(test_keys_are_replaced_while_money_moves),
		T(test_a_revoked_key_is_out_at_once),
		T(test_what_the_key_does_not_allow_is_denied),
		T(test_its_memory_is_nobodys_to_read),
		T(test_an_open_address_wants_keys),
		T(test_a_signed_hello_costs_little),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
