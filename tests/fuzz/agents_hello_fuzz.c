#include "rm-agent/session/session.h"
#include "tc/door/auth.h"
#include "tests/fakes/sp_client.h"
#include "tests/fuzz/fuzz.h"

/*
 * The two halves of the signed hello against whoever has no key: messages to
 * the door's half, which lets nobody in as signed but by the key, and the same
 * to the agent's, which takes nothing from a coordinator that has not signed.
 *
 * Input: for each message u16 length, body.
 */

enum { MESSAGES_MAX = 50 };

static const struct sp_key key = { "shop", "k1", { 1, 2, 3 } };

/* ---- the door's half ---- */

static void fill(void *ctx, void *to, size_t n)
{
	(void)ctx;
	memset(to, 7, n);
}

static const struct entropy sevens = { fill, NULL };

static struct auth *make_auth(void)
{
	struct app_key_record r = { .application = bytes_of(key.application),
				    .key_id = bytes_of(key.id),
				    .secret = { key.secret, SECRET_LEN } };
	struct auth_config config;
	struct auth *auth;
	struct buf b;

	auth_config_default(&config);
	REQUIRE(secret_init() == OK);
	REQUIRE(auth_new(&auth, &mem_heap, &config, &sevens) == OK);
	buf_init(&b, &mem_heap);
	app_key_record_put(&b, &r);
	REQUIRE(book_put(auth->book, BOOK_KEY, 1, buf_bytes(&b)) == OK);
	buf_fini(&b);
	return auth;
}

/* Is it what the key's holder would have signed? */
static bool is_good(const struct msg *m)
{
	uint8_t nonce[HELLO_NONCE_LEN], mac[SECRET_LEN];
	const struct hello h = { .application = m->application,
				 .instance = m->instance,
				 .key_id = m->key_id,
				 .coordinator = BYTES("h:1"),
				 .coordinator_nonce = { nonce, sizeof nonce },
				 .agent_nonce = m->nonce,
				 .resources = m->list,
				 .n_resources = m->n_list };
	struct buf b;
	bool good;

	memset(nonce, 7, sizeof nonce);
	buf_init(&b, &mem_heap);
	good = hello_transcript(&b, &h, HELLO_AGENT) == OK;
	secret_mac(mac, key.secret, buf_bytes(&b));
	buf_fini(&b);
	return good && hello_equal(mac, m->signature);
}

/* False: the connection would be closed. */
static bool to_door(struct agent_id *id, struct auth *auth, struct arena *a,
		    const struct msg *m)
{
	const struct agent_hello at = { .auth = auth,
					.coordinator = BYTES("h:1"),
					.keep_ms = 100,
					.arena = a };
	struct bytes signature;
	const char *why = NULL;
	int rc;

	if (m->type != MSG_HELLO)
		return true;
	rc = agent_id_hello(id, &at, m, &signature, &why);
	REQUIRE(rc == OK || rc == E_AGAIN || rc == E_DENIED);
	REQUIRE(rc != E_DENIED || why);
	REQUIRE((signature.len == SECRET_LEN) == (rc == OK && id->is_signed));
	REQUIRE(rc != OK || signature.len == 0 || is_good(m));
	REQUIRE(rc != OK || signature.len > 0 ||
		!bytes_equal(m->application, bytes_of(key.application)));
	return rc != E_DENIED;
}

/* ---- the agent's half ---- */

static int sign(void *ctx, struct hello *h, struct proof_signed *out,
		const char **why)
{
	(void)ctx;
	(void)h;
	(void)why;
	memcpy(out->key_id, "k1", 3);
	memset(out->theirs, 5, sizeof out->theirs);
	return OK;
}

static struct session *make_session(void)
{
	const struct session_config c = { .application = BYTES("shop"),
					  .instance = BYTES("i1"),
					  .requests_max = 4,
					  .bytes_max = 4096,
					  .message_max = 1024,
					  .dones_max = 2,
					  .heartbeat_ms = 500,
					  .resend_ms_first = 1000,
					  .resend_ms_max = 4000,
					  .signer = { NULL, sign } };
	const struct msg ask = { .type = MSG_BEGIN };
	struct session *s;

	REQUIRE(session_new(&s, &mem_heap, &c, 1) == OK);
	REQUIRE(session_request(s, &ask, 9000, NULL, 1) == OK);
	return s;
}

static void to_agent(struct session *s, struct bytes body, bool *proven)
{
	static const uint8_t theirs[HELLO_MAC_LEN] = {
		5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5,
		5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5,
	};
	struct session_output out;
	struct bytes sent;

	while (session_next(s, &sent))
		session_sent(s, 1);
	if (session_receive(s, body, 1) != OK)
		return; /* as if it had not come */
	while (session_take(s, &out)) {
		if (out.type == SESSION_WELCOMED) {
			REQUIRE(hello_equal(theirs, out.msg.signature));
			*proven = true;
		}
		REQUIRE(out.type != SESSION_COMMAND || *proven);
		REQUIRE(out.type != SESSION_DONE || out.err != OK || *proven);
	}
	session_check(s);
}

/* ---- both ---- */

void fuzz_one(struct bytes in)
{
	static struct auth *auth;
	struct agent_id id = { .mem = &mem_heap };
	struct session *s = make_session();
	struct reader r = reader_of(in);
	bool open = true, proven = false;

	if (!auth)
		auth = make_auth();
	for (int i = 0; i < MESSAGES_MAX && reader_left(&r) > 2; i++) {
		size_t n = (size_t)read_u8(&r) << 8;
		struct bytes body;
		struct arena a;
		struct msg m;

		n |= read_u8(&r);
		if (n > reader_left(&r))
			n = reader_left(&r);
		body = (struct bytes){ r.p, n };
		r.p += n;
		arena_init(&a, &mem_heap, 0);
		if (open && msg_decode(&m, &a.as_mem, body) == OK)
			open = to_door(&id, auth, &a, &m);
		to_agent(s, body, &proven);
		arena_fini(&a);
	}
	agent_id_fini(&id);
	session_free(s);
}

static void put(struct buf *out, const struct msg *m)
{
	struct buf b;

	buf_init(&b, &mem_heap);
	REQUIRE(msg_encode(&b, m) == OK);
	buf_put_u8(out, (uint8_t)(b.len >> 8));
	buf_put_u8(out, (uint8_t)b.len);
	buf_put(out, buf_bytes(&b));
	buf_fini(&b);
}

void fuzz_seeds(const struct fuzz_sink *sink)
{
	uint8_t sevens_[HELLO_NONCE_LEN], fives[HELLO_MAC_LEN],
		theirs[HELLO_MAC_LEN];
	struct msg m = { .type = MSG_HELLO,
			 .id = 2,
			 .application = BYTES("shop"),
			 .instance = BYTES("i1"),
			 .signs = true };
	struct msg challenge = { .type = MSG_CHALLENGE,
				 .id = 1,
				 .coordinator = BYTES("h:1"),
				 .nonce = { sevens_, sizeof sevens_ } };
	struct sp_client c;
	struct msg hello;
	struct buf b;

	memset(sevens_, 7, sizeof sevens_);
	memset(fives, 5, sizeof fives);
	sp_client_init(&c);
	buf_init(&b, &mem_heap);
	put(&b, &m);
	sp_sign(&c, &key, "i1", "db1", &challenge, &hello, theirs);
	put(&b, &hello);
	put(&b, &hello);
	fuzz_seed(sink, &b);
	put(&b, &challenge);
	m = (struct msg){ .type = MSG_WELCOME,
			  .level = LEVEL_OURS,
			  .id = 1,
			  .signature = { fives, sizeof fives } };
	put(&b, &m);
	m = (struct msg){ .type = MSG_COMMAND, .id = 9 };
	put(&b, &m);
	fuzz_seed(sink, &b);
	m = (struct msg){ .type = MSG_HELLO,
			  .application = BYTES("old"),
			  .instance = BYTES("i1") };
	put(&b, &m);
	fuzz_seed(sink, &b);
	buf_fini(&b);
	sp_client_fini(&c);
}
