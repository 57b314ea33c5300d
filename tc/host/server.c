#include "tc/host/server.h"

#include "tc/core/core_view.h"
#include "tc/door/unlisted.h"
#include "tc/host/group/member.h"
#include "tc/host/name.h"
#include "tc/host/oidc/worker.h"
#include "tc/host/open_files.h"
#include "tc/host/people.h"
#include "tc/host/registry/registrar.h"
#include "tc/host/source.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/signalfd.h>
#include <systemd/sd-daemon.h>
#include <time.h>
#include <unistd.h>

struct server {
	struct config *config;
	const struct server_args *args;
	const struct mem *mem;
	struct open_files files;
	struct data_dir dir;
	struct source source;
	struct member member;
	struct loop *loop;
	struct registrar *registrar; /* borrowed; NULL: no registry */
	struct allow_list *allow_list;
	struct unlisted unlisted;
	struct people people;
	struct oidc_worker *oidc; /* NULL: it is not configured */
	struct name name;
	struct buf addresses; /* what goes into DIR/address */
	struct buf error;
	int signals;
	const char *agents, *http, *seata; /* the listeners' addresses, or "" */
	bool ours; /* the files `address` and `token`, if they are there */
	bool told; /* `address` is */
	bool ends; /* somebody wants that */
};

static int refuse(struct server *s, int err, const char *text)
{
	buf_clear(&s->error);
	buf_put_text(&s->error, text);
	return err;
}

/* ---- signals ---- */

static int open_signals(struct server *s)
{
	sigset_t set;

	(void)sigemptyset(&set);
	(void)sigaddset(&set, SIGTERM);
	(void)sigaddset(&set, SIGINT);
	(void)sigaddset(&set, SIGHUP);
	(void)signal(SIGPIPE, SIG_IGN);
	(void)signal(SIGXFSZ, SIG_IGN); /* a file too large is an error, too */
	if (sigprocmask(SIG_BLOCK, &set, NULL) != 0)
		return refuse(s, E_IO, strerror(errno));
	s->signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
	return s->signals >= 0 ? OK : refuse(s, E_IO, strerror(errno));
}

static void log_changes(struct bytes lines)
{
	while (lines.len > 0) {
		const uint8_t *nl = memchr(lines.data, '\n', lines.len);
		size_t n = nl ? (size_t)(nl - lines.data) : lines.len;

		LOG_INFO("configuration",
			 LOG_B("change", ((struct bytes){ lines.data, n })));
		n += nl != NULL;
		lines.data += n;
		lines.len -= n;
	}
}

static void warn_of_unmatched(void *ctx, struct bytes entry)
{
	(void)ctx;
	LOG_WARN(
		"an entry of receipt_targets matches no participant; use the scheme, host and port of http_targets, and a path without * or ;",
		LOG_B("entry", entry));
}

/* What http_targets and the two lists for receipts say from now on. */
static int allow_targets(struct server *s, const struct config *config,
			 struct buf *error)
{
	struct allow_list *list;
	int rc = allow_list_new(&list, s->mem, bytes_of(config->http_targets),
				error);

	if (rc != OK)
		return rc;
	rc = allow_list_require_receipts(
		list, bytes_of(config->receipt_targets),
		bytes_of(config->no_receipt_targets), error);
	if (rc != OK) {
		allow_list_free(list);
		return rc;
	}
	allow_list_unmatched_receipts(list, warn_of_unmatched, NULL);
	loop_port(s->loop)->allow_list = list;
	loop_port(s->loop)->unlisted = &s->unlisted;
	allow_list_free(s->allow_list);
	s->allow_list = list;
	return OK;
}

/* A bad file changes nothing: what is running goes on. */
static int take_new(struct server *s, struct config *fresh, struct buf *text)
{
	enum config_action action;
	int rc = config_read(fresh, s->args->argc, s->args->argv, s->args->env,
			     &action, text);

	if (rc != OK)
		return rc;
	rc = allow_targets(s, fresh, text);
	if (rc == OK)
		rc = config_reload(s->config, fresh, text);
	if (rc != OK)
		return rc;
	log_set_level((enum log_level)s->config->log_level);
	return loop_reconfigure(s->loop);
}

static uint64_t monotonic_us(void)
{
	struct timespec ts;

	(void)clock_gettime(CLOCK_MONOTONIC, &ts);
	return (uint64_t)ts.tv_sec * 1000000 + (uint64_t)ts.tv_nsec / 1000;
}

/* Certificates, and what else is in files of its own. */
static void reload_files(struct server *s)
{
	struct buf error;
	int rc;

	buf_init(&error, s->mem);
	rc = loop_reload(s->loop, &error);
	if (rc != OK)
		LOG_ERROR(
			"TLS files not reloaded; the previous ones stay in use",
			LOG_S("error",
			      error.len ? buf_text(&error) : err_name(rc)));
	buf_fini(&error);
}

static void reload(struct server *s)
{
	struct config *fresh;
	struct buf text;
	int rc;

	(void)sd_notifyf(0, "RELOADING=1\nMONOTONIC_USEC=%llu",
			 (unsigned long long)monotonic_us());
	buf_init(&text, s->mem);
	rc = config_new(&fresh, s->mem);
	if (rc == OK) {
		rc = take_new(s, fresh, &text);
		config_free(fresh);
	}
	if (rc != OK)
		LOG_ERROR("configuration not reloaded; the old one stays",
			  LOG_S("error",
				text.len ? buf_text(&text) : err_name(rc)));
	else if (text.len == 0)
		log_write(LOG_LEVEL_INFO,
			  "configuration reloaded, nothing changed", NULL, 0);
	else
		log_changes(buf_bytes(&text));
	buf_fini(&text);
	reload_files(s);
	(void)sd_notify(0, "READY=1");
}

static void on_signal(void *ctx, int fd)
{
	struct server *s = ctx;
	struct signalfd_siginfo info;

	while (read(fd, &info, sizeof info) == (ssize_t)sizeof info) {
		if (info.ssi_signo == SIGHUP) {
			reload(s);
			continue;
		}
		LOG_INFO("stopping: no new transactions",
			 LOG_S("signal", strsignal((int)info.ssi_signo)));
		(void)sd_notify(0, "STOPPING=1");
		s->ends = true;
		loop_drain(s->loop);
	}
}

static void on_tick(void *ctx)
{
	(void)ctx;
	(void)sd_notify(0, "WATCHDOG=1");
}

/* ---- numbers ---- */

static uint64_t draw(void)
{
	uint64_t number = 0;

	while (getrandom(&number, sizeof number, 0) != (ssize_t)sizeof number)
		;
	return number;
}

/*
 * Where the numbers of a new store begin: one of 4.6 thousand million places,
 * so that those of a store that is lost do not come a second time, and are not
 * taken for its own. Decimal, so that the end of a number stays readable:
 * 2718281828000000001. Half of all numbers are above the last place.
 */
#define EPOCH UINT64_C(1000000000)

static uint64_t draw_first_id(void)
{
	return (1 + draw() % (INT64_MAX / 2 / EPOCH - 1)) * EPOCH + 1;
}

/* ---- start ---- */

static int open_agents(struct server *s)
{
	struct agents_config config = s->config->agents;
	struct door door;
	int rc;

	config.lock_keys_max = &s->config->core.lock_keys_per_branch_max;
	config.application_data_max = &s->config->core.application_data_max;
	if (config_has_seata(s->config))
		config.beside_seata = s->config->seata_databases;
	/* In a group they must notice before the lease is over. */
	if (s->source.kind != STORE_SQLITE)
		config.beat_ms = s->config->lease_ms / 4;
	rc = agents_open(&door, s->mem, &config, loop_port(s->loop), &s->error);

	if (rc != OK)
		return rc;
	s->agents = door.address;
	buf_printf(&s->addresses, "agents %s\n", door.address);
	rc = loop_add(s->loop, &door);
	if (rc == OK)
		rc = name_find(&s->name, &s->dir, s->config->coordinator,
			       door.address, &s->error);
	return rc;
}

/* They are agents, too: as many, as patient, as trusted. */
static int open_seata(struct server *s)
{
	struct seata_config config = s->config->seata;
	const struct agents_config *agents = &s->config->agents;
	struct door door;
	int rc;

	if (!config_has_seata(s->config))
		return OK;
	config.address = s->config->seata_listen;
	config.databases = s->config->seata_databases;
	config.connections_max = agents->connections_max;
	config.output_max = agents->output_max;
	config.heartbeat_ms = agents->heartbeat_ms;
	config.hello_ms = agents->hello_ms;
	config.lock_keys_max = &s->config->core.lock_keys_per_branch_max;
	config.auth_required = agents->auth_required;
	config.allow_unauthenticated = agents->allow_unauthenticated;
	rc = seata_open(&door, s->mem, &config, loop_port(s->loop), &s->error);
	if (rc != OK)
		return rc;
	s->seata = door.address;
	buf_printf(&s->addresses, "seata %s\n", door.address);
	return loop_add(s->loop, &door);
}

static void collect_oidc(void *ctx, int fd)
{
	(void)fd;
	oidc_worker_collect(ctx);
}

static int open_oidc(struct server *s)
{
	struct config *c = s->config;
	int rc;

	c->http.oidc = NULL;
	if (c->oidc.issuer[0] == '\0')
		return OK;
	rc = oidc_check_files(&c->oidc, &s->error);
	if (rc != OK)
		return rc;
	rc = oidc_worker_new(&s->oidc, &c->oidc, c->outlets.webhook.console_url,
			     TREATY_VERSION);
	if (rc == OK)
		rc = loop_watch(s->loop, oidc_worker_fd(s->oidc), collect_oidc,
				s->oidc);
	if (rc != OK)
		return refuse(s, rc, "cannot start the single sign-on thread");
	c->http.oidc = oidc_worker_provider(s->oidc);
	oidc_policy(&c->oidc, s->people.auth->oidc_policy);
	return OK;
}

static int open_http(struct server *s)
{
	struct door door;
	int rc;

	if (strcmp(s->config->http_listen, "off") == 0)
		return OK;
	rc = open_oidc(s);
	if (rc != OK)
		return rc;
	s->config->http.address = s->config->http_listen;
	s->config->http.version = TREATY_VERSION;
	s->config->http.rate.seed = draw();
	s->config->http.agents_must_sign = s->config->agents.auth_required;
	s->config->http.seata_databases = s->config->seata_databases;
	rc = http_open(&door, s->mem, &s->config->http, loop_port(s->loop),
		       &s->error);
	if (rc != OK)
		return rc;
	s->http = door.address;
	buf_printf(&s->addresses, "%s %s\n",
		   s->config->http.tls.cert[0] ? "https" : "http",
		   door.address);
	return loop_add(s->loop, &door);
}

static int open_caller(struct server *s)
{
	struct caller_config config = s->config->caller;
	struct door door;
	int rc = allow_targets(s, s->config, &s->error);

	if (rc != OK)
		return rc;
	config.version = TREATY_VERSION;
	config.calls_max = s->files.calls_max;
	rc = caller_open(&door, s->mem, &config, loop_port(s->loop), &s->error);
	return rc == OK ? loop_add(s->loop, &door) : rc;
}

/* systemd is told that the start goes on, or it would kill it at the end of
 * TimeoutStartSec= and begin another one that is no faster. */
#define START_EVERY_MS 10000
#define START_MORE     "EXTEND_TIMEOUT_USEC=300000000"

static void on_loading(void *ctx)
{
	(void)ctx;
	(void)sd_notify(0, START_MORE);
}

/* Of a group the store keeps it. */
static int keep_name(struct server *s)
{
	const struct door_port *port = loop_port(s->loop);

	return name_keep(&s->name, &s->dir,
			 core_stats(port->core(port->ctx)).gtx_now, &s->error);
}

static int load(struct server *s)
{
	struct core_config core;
	struct store *store;
	int rc;

	rc = source_store(&s->source, &store, member_epoch(&s->member),
			  buf_text(&s->member.node), buf_text(&s->name.text),
			  &s->error);
	if (rc != OK)
		return s->error.len > 0 ? rc : refuse(s, rc, "out of memory");
	s->config->core.coordinator = buf_bytes(&s->name.text);
	s->config->core.seed = draw();
	core = s->config->core; /* what was drawn is no setting */
	if (core.first_id == 0)
		core.first_id = draw_first_id();
	if (!s->told) /* a standby is up, and has its watchdog */
		loop_set_tick(s->loop, START_EVERY_MS, on_loading, s);
	rc = loop_load(s->loop, store, &core, draw(), &s->error);
	if (!s->told)
		loop_set_tick(s->loop, 0, NULL, NULL);
	s->ours = s->ours || rc == OK;
	if (rc == OK && s->source.kind == STORE_SQLITE)
		rc = binding_keep(&s->source.binding, store_identity(store),
				  &s->error);
	if (rc == OK && s->source.kind == STORE_SQLITE)
		rc = keep_name(s);
	if (rc == OK)
		member_lead(&s->member);
	return rc;
}

/* Others may come: the file `address` says where. A standby tells again when it
 * leads and has more doors. */
static int tell(struct server *s)
{
	size_t doors = s->addresses.len;
	uint64_t watchdog_us = 0;
	int rc;

	buf_printf(&s->addresses, "coordinator %s\npid %d\n",
		   buf_text(&s->name.text), (int)getpid());
	rc = buf_error(&s->addresses);
	if (rc == OK)
		rc = data_dir_write(&s->dir, "address",
				    buf_bytes(&s->addresses));
	s->addresses.len = doors;
	if (rc != OK)
		return refuse(s, E_IO,
			      "cannot write the file `address` into the data "
			      "directory; check that the disk isn't full");
	s->told = true;
	if (sd_watchdog_enabled(0, &watchdog_us) > 0)
		loop_set_tick(s->loop, watchdog_us / 2000 + 1, on_tick, s);
	return OK;
}

static void say_ready(const struct server *s)
{
	LOG_INFO("ready", LOG_S("version", TREATY_VERSION),
		 LOG_B("coordinator", buf_bytes(&s->name.text)),
		 LOG_S("data_dir", s->config->data_dir));
	if (s->config->agents.allow_unauthenticated &&
	    !s->config->agents.auth_required)
		LOG_WARN(
			"agents are not authenticated: any host that reaches the address can commit and roll back",
			LOG_S("agents_listen", s->config->agents_listen));
	(void)sd_notify(0, "READY=1");
}

static int settle(void *ctx)
{
	struct server *s = ctx;
	int rc = people_tell(&s->people, &s->dir, &s->error);

	if (rc == OK)
		rc = tell(s);
	if (rc != OK)
		return rc;
	LOG_INFO("standing by", LOG_S("version", TREATY_VERSION),
		 LOG_S("node", buf_text(&s->member.node)),
		 LOG_S("data_dir", s->config->data_dir));
	(void)sd_notify(0, "READY=1");
	return OK;
}

/* With doors that know who leads, until we do. */
static int stand_by(struct server *s)
{
	int rc = open_http(s);

	s->ours = true;
	if (rc == OK)
		rc = member_join(&s->member, &s->source, s->config,
				 buf_text(&s->name.text), s->agents, s->http,
				 s->loop, &s->error);
	return rc == OK ? loop_stand_by(s->loop, settle, s, &s->error) : rc;
}

/* The rest, of who has the store. */
static int lead(struct server *s)
{
	int rc = s->source.kind == STORE_SQLITE ? open_http(s) : OK;

	if (rc == OK)
		rc = load(s);
	if (rc == OK)
		rc = open_seata(s);
	if (rc == OK)
		rc = open_caller(s);
	if (rc == OK)
		rc = loop_open_outlets(s->loop, &s->error);
	if (rc == OK)
		rc = people_start(&s->people, s->config, &s->dir, s->loop,
				  &s->error);
	if (rc == OK && (!s->told || config_has_seata(s->config)))
		rc = tell(s);
	if (rc == OK)
		rc = registrar_enter(s->registrar, s->seata, s->member.watch,
				     &s->error);
	if (rc == OK)
		say_ready(s);
	return rc;
}

static int start(struct server *s)
{
	int rc = open_signals(s);

	if (rc == OK)
		rc = data_dir_open(&s->dir, s->mem, s->config->data_dir,
				   &s->error);
	if (rc == OK)
		rc = loop_new(&s->loop, s->mem, s->config);
	if (rc == OK) {
		s->files = open_files_divide(s->config);
		loop_port(s->loop)->budget = &s->files.connections;
		loop_show_registrar(s->loop, s->registrar);
	}
	if (rc == OK)
		rc = loop_watch(s->loop, s->signals, on_signal, s);
	if (rc == OK)
		rc = people_open(&s->people, s->mem, s->loop, &s->error);
	if (rc == OK)
		rc = member_init(&s->member, s->mem, s->config);
	if (rc == OK)
		rc = source_open(&s->source, s->mem, s->config, &s->dir,
				 &s->error);
	if (rc == OK)
		rc = open_agents(s);
	if (rc == OK && s->source.kind != STORE_SQLITE)
		rc = stand_by(s);
	if (rc != OK || s->ends)
		return rc;
	return lead(s);
}

static void stop(struct server *s)
{
	loop_free(s->loop);
	member_close(&s->member);
	allow_list_free(s->allow_list);
	oidc_worker_free(s->oidc);
	people_close(&s->people);
	source_close(&s->source);
	/* Somebody may have deleted `lock` while another treatyd runs. */
	if (s->ours) {
		data_dir_remove(&s->dir, "address");
		data_dir_remove(&s->dir, "token");
	}
	data_dir_close(&s->dir);
	if (s->signals >= 0)
		(void)close(s->signals);
	name_fini(&s->name);
	buf_fini(&s->addresses);
	buf_fini(&s->error);
}

/* With our doors closed: the store may answer them, and us it would let load again
 * and again. */
static const struct timespec others_first = { .tv_sec = 1 };

/* True: once more, as a standby. */
static bool run(struct config *config, const struct server_args *args,
		struct registrar *registrar, int *code)
{
	struct server s = { .config = config,
			    .args = args,
			    .mem = &mem_heap,
			    .registrar = registrar,
			    .signals = -1,
			    .agents = "",
			    .http = "",
			    .seata = "" };
	bool again;
	int rc;

	name_init(&s.name, s.mem);
	buf_init(&s.addresses, s.mem);
	buf_init(&s.error, s.mem);
	rc = start(&s);
	if (rc == OK && !(s.ends && s.source.kind != STORE_SQLITE))
		rc = loop_run(s.loop, &s.error);
	registrar_leave(registrar);
	again = member_part(&s.member, s.loop, rc) && !s.ends;
	if (s.ends && rc == OK)
		member_leave(&s.member);
	if (again && rc == OK)
		log_write(LOG_LEVEL_INFO, "leadership transferred; standing by",
			  NULL, 0);
	else if (again)
		LOG_WARN(rc == E_IO
				 ? "the store does not answer; standing by"
				 : "another coordinator leads now; standing by",
			 LOG_S("error", err_name(rc)),
			 LOG_S("text", buf_text(&s.error)));
	else if (rc != OK)
		LOG_ERROR("treatyd ends", LOG_S("error", err_name(rc)),
			  LOG_S("text", s.error.len ? buf_text(&s.error)
						    : "no memory"));
	else
		log_write(LOG_LEVEL_INFO, "stopped", NULL, 0);
	stop(&s);
	if (again && rc == E_IO)
		(void)nanosleep(&others_first, NULL);
	*code = rc == OK ? EXIT_SUCCESS : EXIT_FAILURE;
	return again;
}

int server_run(struct config *config, const struct server_args *args)
{
	struct registrar *registrar = NULL;
	int code = EXIT_FAILURE, rc;
	struct buf error;

	buf_init(&error, &mem_heap);
	rc = registrar_new(&registrar, &mem_heap, &config->registry,
			   TREATY_VERSION, &error);
	if (rc != OK)
		LOG_ERROR("treatyd ends", LOG_S("error", err_name(rc)),
			  LOG_S("text", buf_text(&error)));
	buf_fini(&error);
	while (rc == OK && run(config, args, registrar, &code))
		;
	registrar_free(registrar);
	return code;
}
