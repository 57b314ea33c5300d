#include "proxy/dev/coordinator.h"

#include "base/hash.h"
#include "base/os/clock.h"
#include "proxy/dev/dev.h"
#include "rm-agent/agent.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pwd.h>
#include <signal.h>
#include <sodium.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define LOCK_WAIT_MS  2000 /* for the treatyd of a run that was just killed */
#define START_WAIT_MS 120000
#define WORDS_MAX     24
#define VARIABLES_MAX 128
#define TOKEN_FILE    "dev-token"

/* "" without memory. */
static const char *format_text(const struct dev_coordinator *c,
			       const char *format, ...) PRINTF_LIKE(2, 3);
static const char *format_text(const struct dev_coordinator *c,
			       const char *format, ...)
{
	struct buf text;
	va_list args;

	buf_init(&text, &c->config->arena.as_mem);
	va_start(args, format);
	buf_vprintf(&text, format, args);
	va_end(args);
	return buf_text(&text);
}

/* ---- the directory ---- */

const char *dev_coordinator_file(const struct dev_coordinator *c,
				 const char *name)
{
	return format_text(c, "%s/%s", c->directory.path, name);
}

static bool has_file(const struct dev_coordinator *c, const char *name)
{
	return faccessat(c->lock, name, F_OK, 0) == 0;
}

/* Not in /tmp: the store must survive a reboot, as the undo records do. */
static const char *throwaway_path(const struct dev_coordinator *c,
				  const char *name)
{
	const char *state = getenv("XDG_STATE_HOME"), *home = getenv("HOME");
	int len = (int)strspn(name, "0123456789abcdefv-");

	if (state && *state == '/')
		return format_text(c, "%s/treaty/%.*s", state, len, name);
	if (!home || *home != '/') {
		const struct passwd *user = getpwuid(getuid());

		home = user ? user->pw_dir : "";
	}
	return format_text(c, "%s/.local/state/treaty/%.*s", home, len, name);
}

const char *dev_coordinator_directory_of(const struct dev_coordinator *c,
					 const char *xid)
{
	const char *path = throwaway_path(c, xid);

	return strcmp(path, c->directory.path) != 0 &&
			       access(format_text(c, "%s/treaty.db", path),
				      F_OK) == 0
		       ? path
		       : NULL;
}

/* The "host" names the directory. The "port" is random, so that a database never takes
 * a new store for its owner. */
static const char *choose_name(const struct dev_coordinator *c,
			       const struct proxy *p)
{
	uint64_t id = p->n_databases == 0 || *c->config->data_dir
			      ? randombytes_random()
			      : 0;

	for (size_t i = 0; i < p->n_databases; i++)
		id += hash_bytes(
			hash_bytes(0, bytes_of(p->databases[i].upstream->name)),
			bytes_of(p->databases[i].url.name));
	return format_text(c, "dev-%08x:%u", (unsigned)id,
			   1 + randombytes_uniform(UINT16_MAX));
}

/* Creates the directory with its parents, and locks it. Returns 0 or an errno. */
static int try_lock(struct dev_coordinator *c, const char *path)
{
	char part[PATH_MAX];
	struct stat st;
	int error = 0;

	for (size_t n = 1; path[n - 1] != '\0'; n++) {
		if (path[n] != '/' && path[n] != '\0')
			continue;
		(void)snprintf(part, sizeof part, "%.*s", (int)n, path);
		if (mkdir(part, 0700) != 0 && errno != EEXIST)
			return errno;
	}
	c->lock = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (c->lock < 0)
		return errno;
	if (flock(c->lock, LOCK_EX | LOCK_NB) != 0 ||
	    fstat(c->lock, &st) != 0 || !realpath(path, part))
		error = errno;
	else if (st.st_nlink == 0) /* the previous run has just deleted it */
		error = EWOULDBLOCK;
	else if (!has_file(c, PASSWORD_FILE) &&
		 (has_file(c, "lock") || has_file(c, "treaty.db") ||
		  has_file(c, "env") || has_file(c, "clients")))
		error = ENOTEMPTY;
	if (error != 0)
		(void)close(c->lock);
	else
		c->directory.path = format_text(c, "%s", part);
	return error;
}

static int open_directory(struct dev_coordinator *c, struct buf *why)
{
	const char *path = *c->config->data_dir ? c->config->data_dir
						: throwaway_path(c, c->name);
	uint64_t deadline_ms = clock_ms() + LOCK_WAIT_MS;
	struct buf password;
	int error;

	while ((error = try_lock(c, path)) == EWOULDBLOCK &&
	       clock_ms() < deadline_ms)
		clock_sleep_ms(50);
	if (error == EWOULDBLOCK)
		buf_printf(
			why,
			"another treaty dev is running; stop it, or join it with `. %s/env`",
			path);
	else if (error == ENOTEMPTY)
		buf_printf(
			why,
			"%s has files that treaty dev did not make; give a new directory as --data-dir",
			path);
	else if (error != 0)
		buf_printf(
			why,
			"cannot use the data directory %s: %s; give another as --data-dir",
			path, strerror(error));
	if (error != 0)
		return E_IO;
	c->resumed = has_file(c, "treaty.db");
	(void)unlinkat(c->lock, "address", 0);
	(void)unlinkat(c->lock, "env", 0);
	if (has_file(c, PASSWORD_FILE))
		return OK;
	buf_init(&password, &c->config->arena.as_mem);
	for (int i = 0; i < 3; i++)
		buf_printf(&password, "%08x", randombytes_random());
	return run_directory_write(&c->directory, PASSWORD_FILE, &password,
				   why);
}

/* The rest of the file's first line that has the prefix, or NULL. */
static const char *read_line(const struct dev_coordinator *c, const char *name,
			     const char *prefix)
{
	FILE *file = fopen(dev_coordinator_file(c, name), "re");
	const char *rest = NULL;
	char line[256];

	if (!file)
		return NULL;
	while (!rest && fgets(line, sizeof line, file)) {
		*strchrnul(line, '\n') = '\0';
		if (bytes_has_prefix(bytes_of(line), bytes_of(prefix)))
			rest = format_text(c, "%s", line + strlen(prefix));
	}
	(void)fclose(file);
	return rest;
}

/* ---- processes ---- */

/* Only the programs of our own installation are sure to have our version. */
static bool find_program(const char *name, char *path, size_t size)
{
	static const char *const folders[] = { "", "../bin/" };
	char self[PATH_MAX];
	ssize_t len = readlink("/proc/self/exe", self, sizeof self);
	const char *slash = len > 0 ? memrchr(self, '/', (size_t)len) : NULL;

	for (size_t i = 0; slash && i < ARRAY_LEN(folders); i++) {
		(void)snprintf(path, size, "%.*s/%s%s", (int)(slash - self),
			       self, folders[i], name);
		if (access(path, X_OK) == 0)
			return true;
	}
	return false;
}

static bool is_inherited(const char *entry, bool uses_libpq)
{
	static const char *const prefixes[] = { "LD_", "PG", "HOME=", "KRB5",
						"SSL_CERT_" };

	for (size_t i = 0; i < (uses_libpq ? ARRAY_LEN(prefixes) : 1); i++)
		if (bytes_has_prefix(bytes_of(entry), bytes_of(prefixes[i])))
			return true;
	return false;
}

/* Runs a program on the data directory. Returns its output, or NULL with *why. It gets
 * no Ctrl-C and no settings from the environment, and dies with this process. */
static FILE *spawn(const struct dev_coordinator *c, const char *program,
		   const char *const *words, bool uses_libpq, pid_t *pid,
		   struct buf *why)
{
	union {
		const char *given[VARIABLES_MAX];
		char *passed[VARIABLES_MAX];
	} argv = { { program, "--data-dir", c->directory.path } },
	  variables = { { NULL } };
	char path[PATH_MAX + 32];
	size_t n = 0;
	pid_t parent = getpid();
	FILE *output;
	int ends[2];

	for (size_t i = 0; words[i]; i++) {
		REQUIRE(i + 4 < WORDS_MAX);
		argv.given[i + 3] = words[i];
	}
	for (size_t i = 0; environ[i] && n + 1 < VARIABLES_MAX; i++)
		if (is_inherited(environ[i], uses_libpq))
			variables.given[n++] = environ[i];
	if (!find_program(program, path, sizeof path)) {
		buf_printf(
			why,
			"%s is not installed with treaty-proxy; on Debian, install treatyd and treaty-cli",
			program);
		return NULL;
	}
	output = pipe2(ends, O_CLOEXEC) == 0 ? fdopen(ends[0], "r") : NULL;
	if (!output) {
		buf_printf(why, "pipe: %s", strerror(errno));
		return NULL;
	}
	*pid = fork();
	if (*pid == 0) {
		/* With the lock as its input, it holds the directory until it is dead. */
		if (setsid() >= 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 &&
		    getppid() == parent && dup2(c->lock, STDIN_FILENO) >= 0 &&
		    dup2(ends[1], STDOUT_FILENO) >= 0 &&
		    dup2(ends[1], STDERR_FILENO) >= 0)
			/* NOLINTNEXTLINE(clang-analyzer-optin.taint.GenericTaint): the user's own PATH and variables */
			(void)execve(path, argv.passed, variables.passed);
		_exit(EXIT_FAILURE);
	}
	if (*pid < 0) {
		buf_printf(why, "fork: %s", strerror(errno));
		(void)fclose(output);
		output = NULL;
		*pid = 0;
	}
	(void)close(ends[1]);
	return output;
}

static int call_cli(const struct dev_coordinator *c, const char *const *words,
		    bool uses_libpq, struct buf *output)
{
	int byte, status;
	FILE *from;
	pid_t pid;

	buf_clear(output);
	from = spawn(c, "treaty", words, uses_libpq, &pid, output);
	if (!from)
		return E_IO;
	while ((byte = getc(from)) != EOF)
		buf_put_char(output, (char)byte);
	(void)fclose(from);
	return waitpid(pid, &status, 0) == pid && status == 0
		       ? buf_error(output)
		       : E_IO;
}

int dev_coordinator_call(const struct dev_coordinator *c,
			 const char *const *words, struct buf *output)
{
	return call_cli(c, words, false, output);
}

int dev_coordinator_call_libpq(const struct dev_coordinator *c,
			       const char *const *words, struct buf *output)
{
	return call_cli(c, words, true, output);
}

/* Shows the ends of the user's transactions and the warnings in treatyd's debug log. */
static void *follow_log(void *log)
{
	struct buf line;
	int byte;

	buf_init(&line, &mem_heap);
	while ((byte = getc(log)) != EOF) {
		struct bytes level;
		const char *text;

		buf_put_char(&line, (char)byte);
		if (byte != '\n')
			continue;
		text = buf_text(&line);
		level = bytes_of(strchr(text, ' '));
		if ((bytes_has_prefix(
			     level,
			     BYTES(" level=debug msg=\"transaction finished\"")) &&
		     !strstr(text, " name=\"" AGENT_LOCK_PROBE_NAME "\" ")) ||
		    (!bytes_has_prefix(level, BYTES(" level=debug ")) &&
		     !bytes_has_prefix(level, BYTES(" level=info "))))
			dev_print_log_line(NULL, text, strlen(text));
		buf_clear(&line);
	}
	buf_fini(&line);
	return NULL;
}

bool dev_coordinator_runs(struct dev_coordinator *c)
{
	if (c->pid > 0 && waitpid(c->pid, NULL, WNOHANG) != 0)
		c->pid = 0;
	return c->pid > 0;
}

static int start_treatyd(struct dev_coordinator *c, struct buf *why)
{
	const char *const words[] = {
		"--config",
		"/dev/null",
		"--port",
		format_text(c, "%u", (unsigned)c->config->port),
		"--admin-password-file",
		dev_coordinator_file(c, PASSWORD_FILE),
		"--agents-auth=required",
		"--http-targets=loopback",
		"--log-level=debug",
		"--retry-max=2s",
		"--drain=0s",
		has_file(c, "coordinator") ? NULL : "--coordinator",
		c->name,
		NULL
	};
	uint64_t deadline_ms = clock_ms() + START_WAIT_MS;

	c->log = spawn(c, "treatyd", words, false, &c->pid, why);
	if (!c->log)
		return E_IO;
	if (pthread_create(&c->log_thread, NULL, follow_log, c->log) != 0) {
		(void)fclose(c->log);
		c->log = NULL;
		return E_NOMEM;
	}
	while (!has_file(c, "address") && dev_coordinator_runs(c) &&
	       clock_ms() < deadline_ms)
		clock_sleep_ms(10);
	c->config->coordinator = read_line(c, "address", "agents ");
	c->name = read_line(c, "address", "coordinator ");
	c->http = read_line(c, "address", "http ");
	c->token = read_line(c, "token", "");
	c->password = read_line(c, PASSWORD_FILE, "");
	if (c->config->coordinator && c->name && c->http && c->token &&
	    c->password)
		return OK;
	buf_put_text(why, "treatyd did not start");
	return E_IO;
}

/* treatyd's local token changes at each start, which would lock out running services and
 * .env files. A named directory gets an API token, which is replaced only if it was revoked. */
static int keep_token(struct dev_coordinator *c, struct buf *why)
{
	const char *path = dev_coordinator_file(c, TOKEN_FILE);
	int rc = E_NOTFOUND;

	if (read_line(c, TOKEN_FILE, ""))
		rc = dev_coordinator_call(c,
					  (const char *[]){ "whoami",
							    "--token-file",
							    path, NULL },
					  why);
	if (rc != OK)
		rc = dev_coordinator_call(
			c,
			(const char *[]){ "token", "create", "treaty-dev",
					  "--scope", "admin", "--out", path,
					  NULL },
			why);
	if (rc != OK)
		return rc;
	buf_clear(why);
	c->token = read_line(c, TOKEN_FILE, "");
	if (c->token)
		return OK;
	buf_printf(why, "cannot read the token in %s", path);
	return E_IO;
}

int dev_coordinator_start(struct dev_coordinator *c, struct proxy *p,
			  struct buf *why)
{
	struct proxy_config *config = p->config;
	struct stat key;
	int rc;

	REQUIRE(sodium_init() >= 0);
	c->config = config;
	c->name = choose_name(c, p);
	rc = open_directory(c, why);
	if (rc == OK)
		rc = start_treatyd(c, why);
	if (rc == OK && *config->data_dir)
		rc = keep_token(c, why);
	if (rc != OK)
		return rc;
	config->key_file = format_text(
		c, "%s/%08x.key", c->directory.path,
		(unsigned)hash_bytes(0, bytes_of(config->application)));
	if (stat(config->key_file, &key) == 0 && key.st_size > 0)
		return OK;
	(void)unlink(config->key_file); /* a crash may have left it empty */
	rc = dev_coordinator_call(c,
				  (const char *[]){ "key", "create",
						    config->application,
						    "--backoffice", "--out",
						    config->key_file, NULL },
				  why);
	if (rc == OK)
		buf_clear(why);
	return rc;
}

void dev_coordinator_stop(struct dev_coordinator *c, bool discard)
{
	if (!c->directory.path)
		return;
	(void)unlinkat(c->lock, "env", 0);
	if (c->pid > 0 && kill(c->pid, SIGTERM) == 0)
		(void)waitpid(c->pid, NULL, 0);
	if (c->log) {
		(void)pthread_join(c->log_thread, NULL);
		(void)fclose(c->log);
	}
	if (discard && !*c->config->data_dir) {
		/* A half-deleted store would keep the next run from starting. */
		struct run_directory trash = { format_text(c, "%s.deleted",
							   c->directory.path) };

		run_directory_remove(&(struct run_directory){ trash.path });
		if (rename(c->directory.path, trash.path) == 0)
			run_directory_remove(&trash);
	}
	(void)close(c->lock);
}
