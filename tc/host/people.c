#include "tc/host/people.h"

#include "tc/door/keeping.h"
#include "tc/host/secret/ended_grants.h"
#include "tc/host/secret/provision.h"
#include "tc/host/secret/secret_file.h"

#include <unistd.h>

#define QUEUE_MAX  16 /* passwords that wait */
#define ADMIN_FILE "admin-password"

static int refuse(struct buf *error, int err, const char *text)
{
	buf_clear(error);
	buf_put_text(error, text);
	return err;
}

/* ---- passwords ---- */

static int submit(void *ctx, uint64_t id, bool check, struct bytes password,
		  struct bytes hash)
{
	struct people *p = ctx;

	return hasher_submit(p->hasher, check ? HASHER_CHECK : HASHER_HASH, id,
			     password, hash);
}

/* Nobody needs the file any more when its password was changed, and no crash can
 * bring that back. */
static void drop_admin_file(void *ctx)
{
	struct people *p = ctx;
	const struct book_entry *admin =
		book_user(p->auth->book, BYTES("admin"));

	if (!p->dir || (admin && admin->user.must_change))
		return;
	data_dir_remove(p->dir, ADMIN_FILE);
	p->dir = NULL;
}

static void on_done(void *ctx, const struct hasher_done *done)
{
	struct people *p = ctx;

	if (p->passwords.done)
		p->passwords.done(p->passwords.door, done->id, done->err,
				  bytes_of(done->hash));
}

static void on_ready(void *ctx, int fd)
{
	struct people *p = ctx;

	(void)fd;
	hasher_collect(p->hasher);
}

int people_open(struct people *p, const struct mem *mem, struct loop *loop,
		struct buf *error)
{
	struct password_cost cost;
	struct auth_config config;
	int rc = secret_init();

	*p = (struct people){ .mem = mem };
	if (rc != OK)
		return refuse(
			error, rc,
			"the system's random number source is unavailable");
	auth_config_default(&config);
	password_cost_default(&cost);
	rc = auth_new(&p->auth, mem, &config, &entropy_system);
	if (rc == OK)
		rc = hasher_new(&p->hasher, mem, QUEUE_MAX, &cost, on_done, p);
	if (rc == OK)
		rc = loop_watch(loop, hasher_fd(p->hasher), on_ready, p);
	if (rc != OK)
		return refuse(error, rc,
			      "cannot start the password hashing thread");
	p->passwords = (struct passwords){ .ctx = p, .submit = submit };
	loop_set_kept(loop, drop_admin_file, p);
	loop_port(loop)->auth = p->auth;
	loop_port(loop)->keyless = &p->keyless;
	loop_port(loop)->passwords = &p->passwords;
	return OK;
}

void people_close(struct people *p)
{
	if (!p->mem)
		return;
	hasher_free(p->hasher);
	keyless_fini(&p->keyless);
	auth_free(p->auth);
	*p = (struct people){ 0 };
}

/* ---- the local token ---- */

/* There before the address is, so that who finds the one finds the other. */
int people_tell(struct people *p, struct data_dir *dir, struct buf *error)
{
	char token[API_TOKEN_LEN + 1];
	int rc;

	if (p->told)
		return OK;
	auth_local_make(p->auth, token);
	token[API_TOKEN_LEN] = '\n'; /* in place of the NUL */
	rc = data_dir_write(dir, "token",
			    (struct bytes){ (uint8_t *)token, sizeof token });
	secret_wipe(token, sizeof token);
	p->told = rc == OK;
	return rc == OK ? OK
			: refuse(error, E_IO,
				 "cannot write the file `token` into the data "
				 "directory; check that the disk isn't full");
}

/* ---- the first admin ---- */

static int keep_admin(struct loop *loop, struct bytes hash, bool must_change)
{
	const struct door_port *port = loop_port(loop);
	uint64_t now = port->wall_ms(port->ctx);
	struct user_record r = { .name = BYTES("admin"),
				 .role = ROLE_ADMIN,
				 .password = hash,
				 .must_change = must_change,
				 .created_wall_ms = now,
				 .changed_wall_ms = now };
	struct audit audit = { .actor = BYTES("treatyd"),
			       .action = BYTES("user_add"),
			       .reason = BYTES("there was no user"),
			       .detail = BYTES("{\"whom\":\"admin\"}") };
	struct buf body;
	int rc;

	buf_init(&body, &mem_heap);
	user_record_put(&body, &r);
	rc = buf_error(&body);
	if (rc == OK)
		rc = keep_entry(port, BOOK_USER, 0, buf_bytes(&body), &audit,
				NULL);
	secret_wipe(body.data, body.len);
	buf_fini(&body);
	return rc;
}

static int make_admin(struct loop *loop, struct bytes password,
		      bool must_change, struct buf *error)
{
	char hash[PASSWORD_HASH_SIZE];
	struct password_cost cost;
	int rc;

	password_cost_default(&cost);
	rc = password_hash(hash, password, &cost);
	if (rc == OK)
		rc = keep_admin(loop, bytes_of(hash), must_change);
	if (rc == OK) /* a crash must not undo what people were told */
		rc = loop_store_now(loop);
	secret_wipe(hash, sizeof hash);
	return rc == OK
		       ? OK
		       : refuse(error, rc,
				"cannot create the first user: out of memory or disk space");
}

/* *password is within *text. */
static int read_admin(struct buf *text, struct bytes *password,
		      const char *path, struct buf *error)
{
	const uint8_t *end;
	const char *why;
	int rc;

	buf_clear(error);
	buf_put_text(error, "admin_password_file ");
	rc = secret_file_read(text, path, error);
	if (rc != OK)
		return rc;
	*password = buf_bytes(text);
	end = text->len > 0 ? memchr(text->data, '\n', text->len) : NULL;
	if (end) /* the first line */
		password->len = (size_t)(end - text->data);
	*password = secret_trim(*password);
	rc = user_password_check(BYTES("admin"), *password, &why);
	if (rc != OK)
		buf_printf(error, "%s: the password %s", path, why);
	return rc;
}

/* `loop` NULL: only look. */
static int admin_from_file(struct loop *loop, const char *path,
			   struct buf *error)
{
	struct bytes password;
	struct buf text;
	int rc;

	buf_init(&text, &mem_heap);
	rc = read_admin(&text, &password, path, error);
	if (rc == OK && loop)
		rc = make_admin(loop, password, false, error);
	secret_wipe(text.data, text.len);
	buf_fini(&text);
	return rc;
}

int people_check(const struct config *config, struct buf *error)
{
	int rc = provision_check(config->credentials_dir, error);

	if (rc != OK || config->admin_password_file[0] == '\0' ||
	    strcmp(config->http_listen, "off") == 0)
		return rc;
	return admin_from_file(NULL, config->admin_password_file, error);
}

static void put_out(int fd, struct bytes text)
{
	while (text.len > 0) {
		ssize_t n = write(fd, text.data, text.len);

		if (n <= 0)
			return;
		text.data += n;
		text.len -= (size_t)n;
	}
}

static int tell_file(struct data_dir *dir, const char *password,
		     struct buf *error)
{
	if (data_dir_write(dir, ADMIN_FILE, bytes_of(password)) != OK)
		return refuse(error, E_IO,
			      "cannot write the file `" ADMIN_FILE
			      "` into the data directory; check that the disk "
			      "isn't full");
	LOG_WARN(
		"created the user \"admin\"; its one-time password is in a file of the data directory",
		LOG_S("file", ADMIN_FILE),
		LOG_S("data_dir", buf_text(&dir->path)));
	return OK;
}

static int tell_person(const char *password)
{
	struct buf text;

	buf_init(&text, &mem_heap);
	buf_printf(
		&text,
		"\nCreated the first user, \"admin\".\n"
		"    one-time password: %s\n"
		"It is shown only once. Choose a new one at the first login\n(in the console, or with: treaty login admin).\n\n",
		password);
	put_out(STDERR_FILENO, buf_bytes(&text));
	secret_wipe(text.data, text.len);
	buf_fini(&text);
	return OK;
}

/* A one-time password that nobody is told would lock everybody out, so it is
 * told before it is kept. */
static int admin_one_time(struct people *p, struct data_dir *dir,
			  struct loop *loop, struct buf *error)
{
	char password[ONE_TIME_LEN + 1];
	int rc;

	user_one_time_password(password, p->auth->entropy);
	rc = isatty(STDERR_FILENO) ? tell_person(password)
				   : tell_file(dir, password, error);
	if (rc == OK)
		rc = make_admin(loop, bytes_of(password), true, error);
	secret_wipe(password, sizeof password);
	return rc;
}

int people_start(struct people *p, const struct config *config,
		 struct data_dir *dir, struct loop *loop, struct buf *error)
{
	const bool has_users = book_count(p->auth->book, BOOK_USER) > 0;
	int rc = people_tell(p, dir, error);

	keyless_start(loop_port(loop));
	ended_grants_log(loop_port(loop));
	/* Before the admin, whose existence ends the first start. */
	if (rc == OK && has_users)
		provision_warn_of_ignored(loop_port(loop),
					  config->credentials_dir);
	else if (rc == OK)
		rc = provision_store(loop_port(loop), config->credentials_dir,
				     error);
	if (rc != OK || strcmp(config->http_listen, "off") == 0)
		return rc;
	p->dir = dir;
	if (has_users)
		drop_admin_file(p);
	else if (config->admin_password_file[0] != '\0')
		rc = admin_from_file(loop, config->admin_password_file, error);
	else
		rc = admin_one_time(p, dir, loop, error);
	return rc;
}
