#include "tc/host/config.h"

#include "base/buf.h"
#include "base/conf/conf_line.h"
#include "base/os/conf_file.h"
#include "base/url.h"
#include "tc/core/config.h"
#include "tc/door/http/base_path.h"
#include "tc/door/http/server/listen.h"
#include "tc/door/seata/shared.h"
#include "tc/door/stream.h"
#include "tc/host/setting.h"
#include "tc/store/remote/store_group.h"

#include <ctype.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#define ENV_PREFIX      "TREATY_"
#define SYSTEM_DATA_DIR "/var/lib/treaty"
#define SYSTEM_FILE     "/etc/treaty/treaty.conf"

int config_new(struct config **out, const struct mem *mem)
{
	struct config *c = mem_alloc(mem, sizeof *c);

	if (!c)
		return E_NOMEM;
	arena_init(&c->arena, mem, 0);
	c->data_dir = access(SYSTEM_DATA_DIR, W_OK) == 0 ? SYSTEM_DATA_DIR
							 : "./treaty-data";
	c->coordinator = "";
	c->agents_listen = "tcp://127.0.0.1:7090";
	c->seata_listen = "off";
	c->seata_databases = "";
	c->admin_password_file = c->credentials_dir = "";
	c->http_listen = HTTP_ADDRESS_DEFAULT;
	c->http_targets = "";
	c->receipt_targets = "";
	c->no_receipt_targets = "";
	c->store_url = "sqlite";
	c->store_password_file = "";
	c->store_timeout_ms = 10000;
	c->node = c->advertise_agents = c->advertise_http = "";
	c->lease_ms = 5000;
	c->log_level = LOG_LEVEL_INFO;
	c->lazy_ms = 20;
	c->drain_ms = 3000;
	c->rows_max = 4096;
	c->keys_max = 10000000;
	c->busy_poll_us = 100;
	core_config_default(&c->core);
	store_sqlite_defaults(&c->store);
	c->store.threaded = true;
	agents_config_default(&c->agents);
	seata_config_default(&c->seata);
	http_config_default(&c->http);
	c->http.names = c->http.tls.cert = c->http.tls.key = "";
	c->http.tls.client_ca = c->http.base_path = "";
	c->http.tls.client_required = true;
	oidc_config_default(&c->oidc);
	caller_config_default(&c->caller);
	outlets_config_default(&c->outlets);
	c->registry.url = c->registry.advertise = "";
	c->registry.password_file = c->registry.ca_file = "";
	c->registry.cluster = "treaty";
	*out = c;
	return OK;
}

void config_free(struct config *c)
{
	const struct mem *mem;

	if (!c)
		return;
	mem = c->arena.mem;
	arena_fini(&c->arena);
	mem_free(mem, c);
}

/* ---- the file ---- */

struct file_state {
	struct config *c;
	const char *path;
	struct buf *error;
	bool *seen;       /* beside `settings` */
	const char *name; /* of the last setting, or NULL */
	int line;
};

static int unknown(struct buf *error, const char *where, const char *name)
{
	buf_printf(error, "%s: unknown setting %s; see treatyd --print-config",
		   where, name);
	return E_INVALID;
}

static int apply_line(struct file_state *st, const char *where,
		      const char *value)
{
	const struct setting *s = setting_find(bytes_of(st->name));
	struct buf why;
	int rc;

	if (!s)
		return setting_is_removed(bytes_of(st->name))
			       ? OK
			       : unknown(st->error, where, st->name);
	if (st->seen[s - settings] && s->type != SET_WORDS) {
		buf_printf(
			st->error,
			"%s: %s is given twice (or a line starts with a blank)",
			where, st->name);
		return E_INVALID;
	}
	buf_init(&why, &st->c->arena.as_mem);
	rc = st->seen[s - settings]
		     ? setting_add(st->c, &st->c->arena, s, value)
		     : setting_parse(st->c, &st->c->arena, s, value, &why);
	st->seen[s - settings] = true;
	if (rc != OK)
		buf_printf(st->error, "%s: %s", where, buf_text(&why));
	return rc;
}

/* An indented line goes on with the setting before it, unless it has one of its own. */
static int read_line(void *ctx, char *text, bool indented)
{
	struct file_state *st = ctx;
	struct bytes name = { (const uint8_t *)text, 0 };
	const char *rest = text, *why = NULL;
	struct buf where, value;
	int rc;

	buf_init(&where, &st->c->arena.as_mem);
	buf_printf(&where, "%s:%d", st->path, st->line);
	while (isalnum(name.data[name.len]) || text[name.len] == '_' ||
	       text[name.len] == '-' || text[name.len] == '.')
		name.len++;
	if (!indented || !st->name || setting_find(name) ||
	    setting_is_removed(name)) {
		rest = conf_skip_blanks(text + name.len);
		if (*text == '[')
			why = "there are no [sections]; remove this line";
		else if (*rest != '=' && *rest != ':')
			why = "neither a comment nor name = value";
		rest += !why;
		st->name = arena_text(&st->c->arena, name);
	}
	buf_init(&value, st->c->arena.mem);
	if (why || conf_value(&value, rest, &why) != OK) {
		buf_printf(st->error, "%s: %s", buf_text(&where), why);
		rc = E_INVALID;
	} else {
		rc = st->name && buf_error(&value) == OK
			     ? apply_line(st, buf_text(&where),
					  buf_text(&value))
			     : E_NOMEM;
	}
	buf_fini(&value);
	return rc;
}

static int read_file(struct config *c, const char *path, struct buf *error)
{
	struct file_state st = { .c = c, .path = path, .error = error };

	st.seen = arena_array(&c->arena, n_settings, sizeof *st.seen);
	return st.seen ? conf_file_read(path, &st.line, read_line, &st, error)
		       : E_NOMEM;
}

/* ---- environment ---- */

/* TREATY_RETRY_MAX=5s sets retry_max. Others' variables may start so, too. */
static int read_env(struct config *c, char *const env[], struct buf *error)
{
	for (; env && *env; env++) {
		const char *eq = strchr(*env, '=');
		const struct setting *s;
		char name[64];
		size_t n = 0;

		if (!eq || strncmp(*env, ENV_PREFIX, sizeof ENV_PREFIX - 1))
			continue;
		for (const char *p = *env + sizeof ENV_PREFIX - 1;
		     p < eq && n < sizeof name; p++)
			name[n++] = (char)tolower((unsigned char)*p);
		s = setting_find((struct bytes){ (const uint8_t *)name, n });
		if (!s)
			continue;
		buf_put_text(error, "environment TREATY_…: ");
		if (setting_parse(c, &c->arena, s, eq + 1, error) != OK)
			return E_INVALID;
		buf_clear(error);
	}
	return OK;
}

static const char *env_get(char *const env[], const char *name)
{
	size_t n = strlen(name);

	for (; env && *env; env++)
		if (strncmp(*env, name, n) == 0 && (*env)[n] == '=')
			return *env + n + 1;
	return NULL;
}

/* ---- flags ---- */

struct flags {
	int argc;
	char *const *argv;
	enum config_action action;
	const char *file;
	struct config *c; /* NULL: only look for the file and the action */
	bool *given; /* with .c: for each setting, whether a flag has set it */
	struct buf *error;
};

static bool is_flag(struct bytes name, const char *text)
{
	return bytes_equal(name, bytes_of(text));
}

static bool flag_action(struct flags *f, struct bytes name)
{
	static const struct {
		const char *name;
		enum config_action action;
	} all[] = {
		{ "check-config", CONFIG_CHECK },
		{ "print-config", CONFIG_PRINT },
		{ "help", CONFIG_HELP },
		{ "version", CONFIG_VERSION },
	};

	for (size_t i = 0; i < ARRAY_LEN(all); i++) {
		if (is_flag(name, all[i].name)) {
			f->action = all[i].action;
			return true;
		}
	}
	return false;
}

/* --port N: agents on N and operators on N + 1, both on the loopback. */
static int set_port(struct flags *f, const char *value)
{
	const struct setting number = { .name = "--port",
					.type = SET_NUMBER,
					.size = sizeof(uint64_t),
					.max = 65534 };
	uint64_t port;
	char text[32];
	int rc = setting_parse(&port, &f->c->arena, &number, value, f->error);

	if (rc != OK)
		return rc;
	(void)snprintf(text, sizeof text, "tcp://127.0.0.1:%u", (unsigned)port);
	f->c->agents_listen = arena_text(&f->c->arena, bytes_of(text));
	(void)snprintf(text, sizeof text, "127.0.0.1:%u",
		       port ? (unsigned)port + 1 : 0);
	f->c->http_listen = arena_text(&f->c->arena, bytes_of(text));
	return f->c->agents_listen && f->c->http_listen ? OK : E_NOMEM;
}

/* The first flag of a list replaces the value from the file or the environment, and further
 * ones add to it. */
static int set_from_flag(struct flags *f, const struct setting *s,
			 const char *value)
{
	bool repeated = f->given[s - settings];
	bool adds = repeated && s->type == SET_WORDS;

	/* Wrappers override this one. Adding could leave a plain listener open beside TLS. */
	if (repeated && s->offset == offsetof(struct config, agents_listen) &&
	    strcmp(f->c->agents_listen, value) != 0)
		f->c->agents_listen_replaced = true;

	f->given[s - settings] = true;
	return adds ? setting_add(f->c, &f->c->arena, s, value)
		    : setting_parse(f->c, &f->c->arena, s, value, f->error);
}

static int set_flag(struct flags *f, struct bytes name, const char *value)
{
	const struct setting *s = setting_find(name);

	if (is_flag(name, "config")) {
		f->file = value;
		return OK;
	}
	if (!f->c || setting_is_removed(name))
		return OK;
	if (is_flag(name, "port"))
		return set_port(f, value);
	if (s)
		return set_from_flag(f, s, value);
	buf_printf(f->error, "unknown flag --%.*s; see treatyd --help",
		   (int)name.len, (const char *)name.data);
	return E_INVALID;
}

static int read_flag(struct flags *f, int *i)
{
	const char *arg = f->argv[*i], *eq, *value;
	struct bytes name;

	if (strncmp(arg, "--", 2) != 0) {
		buf_printf(f->error, "%s is not a flag; see treatyd --help",
			   arg);
		return E_INVALID;
	}
	name = bytes_of(arg + 2);
	eq = strchr(arg, '=');
	if (eq)
		name.len = (size_t)(eq - arg) - 2;
	else if (flag_action(f, name))
		return OK;
	value = eq ? eq + 1 : *i + 1 < f->argc ? f->argv[++*i] : NULL;
	if (value)
		return set_flag(f, name, value);
	buf_printf(f->error, "%s needs a value", arg);
	return E_INVALID;
}

static int read_flags(struct flags *f)
{
	int rc = OK;

	for (int i = 1; i < f->argc && rc == OK; i++)
		rc = read_flag(f, &i);
	return rc;
}

/* ---- what depends on each other ---- */

static int refuse(struct buf *error, const char *text)
{
	buf_put_text(error, text);
	return E_INVALID;
}

static char *next_word(char **rest)
{
	char *word = *rest + strspn(*rest, " \t");
	char *end = word + strcspn(word, " \t");

	if (*word == '\0')
		return NULL;
	*rest = *end ? end + 1 : end;
	*end = '\0';
	return word;
}

static int split_addresses(struct config *c, struct buf *error)
{
	char *rest = arena_text(&c->arena, bytes_of(c->agents_listen)), *word;

	if (!rest)
		return E_NOMEM;
	c->agents.addresses = c->addresses;
	c->agents.n_addresses = 0;
	while ((word = next_word(&rest))) {
		if (c->agents.n_addresses == CONFIG_ADDRESSES_MAX)
			return refuse(error, "agents_listen: more than 8 "
					     "addresses");
		c->addresses[c->agents.n_addresses++] = word;
	}
	if (c->agents.n_addresses == 0)
		return refuse(error, "agents_listen: at least one address is "
				     "needed");
	return OK;
}

bool config_has_seata(const struct config *c)
{
	return strcmp(c->seata_listen, "off") != 0;
}

static int check_open(const struct config *c, struct buf *error)
{
	struct buf http;
	bool open;

	for (size_t i = 0; i < c->agents.n_addresses; i++) {
		if (c->agents.auth_required ||
		    c->agents.allow_unauthenticated ||
		    !stream_address_is_open(c->addresses[i]))
			continue;
		buf_printf(
			error,
			"agents_listen = %s: other machines can reach it and agents are not authenticated; set agents_auth = required and give each application a key (treaty key create), or listen on 127.0.0.1, ::1 or ipc://, or set allow_unauthenticated = yes on a trusted network",
			c->addresses[i]);
		return E_INVALID;
	}
	if (config_has_seata(c) && !c->agents.auth_required &&
	    !c->agents.allow_unauthenticated &&
	    stream_address_is_open(c->seata_listen))
		return refuse(
			error,
			"seata_listen: other machines can reach this address and clients are not authenticated; set agents_auth = required, or listen on 127.0.0.1, or set allow_unauthenticated = yes on a trusted network");
	if (c->http.tls.cert[0] || c->http.behind_proxy)
		return OK;
	buf_init(&http, c->arena.mem);
	buf_printf(&http, "tcp://%s", c->http_listen);
	open = strcmp(c->http_listen, "off") != 0 &&
	       stream_address_is_open(buf_text(&http));
	buf_fini(&http);
	if (!open)
		return OK;
	buf_printf(error,
		   "http_listen = %s: other machines can reach it and nothing "
		   "is encrypted; " HTTP_LISTEN_ADVICE,
		   c->http_listen);
	return E_INVALID;
}

static int check_targets(const struct config *c, struct buf *error)
{
	struct allow_list *list = NULL;
	int rc = allow_list_new(&list, c->arena.mem, bytes_of(c->http_targets),
				error);

	if (rc == OK)
		rc = allow_list_require_receipts(
			list, bytes_of(c->receipt_targets),
			bytes_of(c->no_receipt_targets), error);
	allow_list_free(list);
	return rc == E_LIMIT ? E_INVALID : rc;
}

static int check_tls_files(const char *name,
			   const struct server_tls_config *tls,
			   struct buf *error)
{
	if ((tls->cert[0] == '\0') != (tls->key[0] == '\0'))
		buf_printf(error,
			   "%s_tls_cert and %s_tls_key belong together: set "
			   "both, or none",
			   name, name);
	else if (tls->client_ca[0] && !tls->cert[0])
		buf_printf(error,
			   "%s_tls_client_ca: client certificates require TLS; "
			   "set %s_tls_cert and %s_tls_key",
			   name, name, name);
	else
		return OK;
	return E_INVALID;
}

static int check_tls(const struct config *c, struct buf *error)
{
	bool listens = false;

	if (check_tls_files("http", &c->http.tls, error) != OK ||
	    check_tls_files("agents", &c->agents.tls, error) != OK)
		return E_INVALID;
	if (stream_address_is_tls(c->seata_listen))
		return refuse(error, "seata_listen: Seata's clients do not "
				     "speak TLS; write tcp://host:port");
	for (size_t i = 0; i < c->agents.n_addresses; i++)
		listens = listens || stream_address_is_tls(c->addresses[i]);
	if (listens && !c->agents.tls.cert[0])
		return refuse(error, "agents_listen: a tls:// address needs "
				     "agents_tls_cert and agents_tls_key");
	if (!listens && c->agents.tls.cert[0])
		return refuse(
			error,
			"agents_tls_cert is set, but nothing would be "
			"encrypted; add a tls:// address to agents_listen");
	return OK;
}

#define COORDINATOR_MAX 100 /* so that ":number" still fits into an xid */

bool config_good_name(struct bytes name)
{
	const uint8_t *colon = memchr(name.data, ':', name.len);

	for (size_t i = 0; i < name.len; i++)
		if (name.data[i] <= ' ' || name.data[i] >= 0x7f)
			return false;
	return colon && colon > name.data && name.len <= COORDINATOR_MAX;
}

static int check_store(const struct config *c, struct buf *error)
{
	enum store_kind kind;
	int rc = store_kind(c->store_url, &kind, error);

	if (rc != OK || kind == STORE_SQLITE || c->coordinator[0] != '\0')
		return rc;
	return refuse(
		error,
		"store: all coordinators that share a remote store need the same xid prefix; set coordinator = host:port, e.g. orders:1");
}

static int check_names(const struct config *c, struct buf *error)
{
	int rc = check_store(c, error);

	if (rc == OK && c->coordinator[0] != '\0' &&
	    !config_good_name(bytes_of(c->coordinator))) {
		buf_printf(error, "coordinator = %s: " CONFIG_NAME_RULE,
			   c->coordinator);
		return E_INVALID;
	}
	for (size_t i = 0; i < c->agents.n_addresses && rc == OK; i++)
		rc = stream_address_check(c->addresses[i], error);
	if (rc == OK && config_has_seata(c))
		rc = stream_address_check(c->seata_listen, error);
	if (rc == OK && !seata_shared_check(c->seata_databases))
		return refuse(
			error,
			"seata_databases: each entry must look like jdbc:postgresql://db/shop=RESOURCE (or jdbc:mysql:, jdbc:mariadb:)");
	if (rc == OK && strcmp(c->http_listen, "off") != 0)
		rc = http_listen_check(c->http_listen, error);
	return rc;
}

static int check_skipped(const struct config *c, struct buf *error)
{
	const char *at = c->core.skip_dead_letters;

	while (*(at += strspn(at, " \t"))) {
		struct bytes word = { (const uint8_t *)at, strcspn(at, " \t") };

		if (strncmp(at, "msg:", 4) != 0 && !url_is_http(word)) {
			buf_printf(
				error,
				"skip_dead_letters = %.*s: a target begins with msg:, http:// or https://",
				(int)word.len, at);
			return E_INVALID;
		}
		at += word.len;
	}
	return OK;
}

static int check_core(const struct config *c, struct buf *error)
{
	struct core_config core = c->core;

	core.coordinator = BYTES("tc:1");
	if (core_config_check(&core) == OK)
		return OK;
	return refuse(error, "a limit or time in the configuration is invalid");
}

/* A time, so that a value that was left behind can be told from a new request. A release
 * outdates all earlier values, so one in the future would disable later holds. */
static int check_hold(const struct config *c, struct buf *error)
{
	const uint64_t earliest_s = 1000000000, skew_s = 60;
	struct timespec now;

	(void)clock_gettime(CLOCK_REALTIME, &now);
	if (c->hold_s == 0 || (c->hold_s >= earliest_s &&
			       c->hold_s <= (uint64_t)now.tv_sec + skew_s))
		return OK;
	return refuse(error,
		      "hold: set it to the current time in seconds since "
		      "1970, as in --hold=$(date +%s)");
}

static struct bytes without_last_slash(struct bytes path)
{
	if (path.len > 0 && path.data[path.len - 1] == '/')
		path.len--;
	return path;
}

/* Also adds the base path to a console_url that has no path. */
static int check_base_path(struct config *c, struct buf *error)
{
	struct bytes base = without_last_slash(bytes_of(c->http.base_path));
	const char **console_url = &c->outlets.webhook.console_url;
	const char *why = base_path_problem(base);
	struct buf whole;
	struct url url;

	if (why) {
		buf_printf(error, "http_base_path: the path %s", why);
		return E_INVALID;
	}
	c->http.base_path = arena_text(&c->arena, base);
	if (!c->http.base_path)
		return E_NOMEM;
	if (base.len == 0 ||
	    url_parse(&url, bytes_of(*console_url), NULL) != OK ||
	    bytes_equal(without_last_slash(url.path), base))
		return OK;
	if (url.path.len > 1 || strchr(*console_url, '?'))
		return refuse(error, "console_url: its path must be "
				     "http_base_path, or empty");
	buf_init(&whole, &c->arena.as_mem);
	buf_put(&whole, without_last_slash(url.text));
	buf_put(&whole, base);
	*console_url = buf_text(&whole);
	return buf_error(&whole);
}

static int check(struct config *c, struct buf *error)
{
	int rc = split_addresses(c, error);

	if (rc == OK)
		rc = check_names(c, error);
	if (rc == OK)
		rc = check_targets(c, error);
	if (rc == OK)
		rc = check_tls(c, error);
	if (rc == OK)
		rc = check_hold(c, error);
	if (rc == OK)
		rc = outlets_check(&c->outlets, error);
	if (rc == OK)
		rc = check_base_path(c, error);
	if (rc == OK)
		rc = oidc_config_check(&c->oidc, c->outlets.webhook.console_url,
				       error);
	if (rc == OK)
		rc = registry_config_check(&c->registry, c->seata_listen,
					   error);
	if (rc == OK)
		rc = check_skipped(c, error);
	if (rc != OK)
		return rc;
	if (c->caller.calls_per_target_max > c->caller.calls_max)
		return refuse(error, "calls_per_target_max is more than "
				     "calls_max");
	if (c->core.timeout_ms_default > c->core.timeout_ms_max)
		return refuse(error, "timeout is longer than timeout_max");
	if (c->core.retry_ms_first > c->core.retry_ms_max)
		return refuse(error, "retry_first is longer than retry_max");
	if (c->agents.output_max < c->agents.message_max)
		return refuse(error, "output_max is less than message_max: one "
				     "answer could disconnect an agent");
	if (c->core.application_data_max + c->core.text_max >=
	    c->agents.message_max)
		return refuse(error, "message_max is not more than "
				     "application_data_max + text_max: a "
				     "branch could not be registered");
	rc = check_core(c, error);
	return rc == OK ? check_open(c, error) : rc;
}

int config_read(struct config *c, int argc, char *const argv[],
		char *const env[], enum config_action *action,
		struct buf *error)
{
	struct flags f = { .argc = argc,
			   .argv = argv,
			   .file = env_get(env, "TREATY_CONFIG"),
			   .error = error };
	int rc = read_flags(&f);

	*action = f.action;
	if (rc != OK || f.action == CONFIG_HELP || f.action == CONFIG_VERSION)
		return rc;
	if (!f.file && access(SYSTEM_FILE, R_OK) == 0)
		f.file = SYSTEM_FILE;
	if (f.file)
		rc = read_file(c, f.file, error);
	if (rc == OK)
		rc = read_env(c, env, error);
	f.c = c;
	f.given = arena_array(&c->arena, n_settings, sizeof *f.given);
	if (rc == OK)
		rc = f.given ? read_flags(&f) : E_NOMEM;
	return rc == OK ? check(c, error) : rc;
}

/* ---- reload and print ---- */

int config_reload(struct config *c, const struct config *from, struct buf *out)
{
	for (size_t i = 0; i < n_settings; i++) {
		const struct setting *s = &settings[i];
		int rc = OK;

		if (setting_equal(s, c, from))
			continue;
		buf_put_text(out, s->name);
		if (s->reload) {
			rc = setting_copy(c, &c->arena, s, from);
			buf_put_text(out, " is now ");
			setting_print(out, c, s);
		} else {
			buf_put_text(out, " stays ");
			setting_print(out, c, s);
			buf_put_text(out, " until a restart");
		}
		buf_put_char(out, '\n');
		if (rc != OK)
			return rc;
	}
	return buf_error(out);
}

void config_print(struct buf *out, const struct config *c)
{
	buf_put_text(
		out,
		"# treatyd's configuration. A flag (--name=value) overrides the environment\n"
		"# (TREATY_NAME), which overrides this file.\n");
	for (size_t i = 0; i < n_settings; i++) {
		const struct setting *s = &settings[i];

		if (s->group)
			buf_printf(out, "\n# ---- %s ----\n", s->group);
		buf_put_char(out, '\n');
		setting_print_help(out, s);
		if (s->type != SET_TEXT || s->reload) {
			buf_put_text(out, "# Allowed: ");
			setting_print_allowed(out, s);
			buf_put_text(out, s->reload ? "; reloaded on SIGHUP.\n"
						    : "; needs a restart.\n");
		}
		setting_print_lines(out, c, s);
	}
}

void config_print_help(struct buf *out, const struct config *c)
{
	buf_put_text(
		out,
		"treatyd - coordinator of distributed transactions\n\n"
		"usage: treatyd [--config FILE] [--port N] "
		"[--name=value ...]\n\n"
		"  --config FILE     read FILE (default: " SYSTEM_FILE
		", if present)\n"
		"  --port N          agents on 127.0.0.1:N, HTTP on "
		"N+1; 0: free ports,\n"
		"                    written to DATA_DIR/address\n"
		"  --check-config    validate the configuration\n"
		"  --print-config    print the configuration as a commented file\n"
		"  --help, --version\n\n"
		"Settings (default):\n");
	for (size_t i = 0; i < n_settings; i++) {
		buf_put_text(out, "  --");
		for (const char *p = settings[i].name; *p; p++)
			buf_put_char(out, *p == '_' ? '-' : *p);
		buf_put_text(out, " (");
		setting_print(out, c, &settings[i]);
		buf_put_text(out, ")\n");
	}
}
