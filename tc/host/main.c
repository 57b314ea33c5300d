/* treatyd, the coordinator's daemon. */
#include "base/os/log_queue.h"
#include "tc/host/environment.h"
#include "tc/host/server.h"

#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

#ifndef TREATY_VERSION
#define TREATY_VERSION "unknown"
#endif

static int say(int fd, struct buf *text)
{
	struct bytes b = { (const uint8_t *)buf_text(text), 0 };

	for (b.len = strlen((const char *)b.data); b.len > 0;) {
		ssize_t n = write(fd, b.data, b.len);

		if (n < 0)
			return EXIT_FAILURE;
		b.data += n;
		b.len -= (size_t)n;
	}
	return EXIT_SUCCESS;
}

/* Keys are in its memory, so that is to be nobody's to read: not of a core
 * file, not by another process of the same user. */
static void hide_memory(void)
{
	const struct rlimit none = { 0, 0 };

	(void)setrlimit(RLIMIT_CORE, &none);
	(void)prctl(PR_SET_DUMPABLE, 0, 0, 0, 0);
}

/* A usage error, as everywhere. */
static int complain(struct buf *text)
{
	if (text->len == 0)
		buf_put_text(text, "out of memory");
	buf_put_char(text, '\n');
	(void)say(STDERR_FILENO, text);
	return 2;
}

static void warn_of_ignored(const struct config *c,
			    const struct server_args *args)
{
	environment_warn_of_unknown(args->env);
	if (c->agents_listen_replaced)
		LOG_WARN(
			"only the last --agents-listen applies; put several addresses into one value",
			LOG_S("agents_listen", c->agents_listen));
}

static int act(enum config_action action, struct config *c,
	       const struct server_args *args, struct buf *text)
{
	switch (action) {
	case CONFIG_HELP:
		config_print_help(text, c);
		break;
	case CONFIG_VERSION:
		buf_put_text(text, "treatyd " TREATY_VERSION "\n");
		break;
	case CONFIG_PRINT:
		config_print(text, c);
		break;
	case CONFIG_CHECK:
		warn_of_ignored(c, args);
		if (server_check(c, text) != OK)
			return complain(text);
		buf_put_text(text, "configuration is good\n");
		break;
	case CONFIG_RUN:
		log_set_sink(log_queue_put, NULL);
		log_set_level((enum log_level)c->log_level);
		warn_of_ignored(c, args);
		if (!c->core_dumps)
			hide_memory();
		return server_run(c, args);
	}
	return say(STDOUT_FILENO, text);
}

int main(int argc, char *argv[], char *env[])
{
	const struct server_args args = { argc, argv, env };
	enum config_action action = CONFIG_RUN;
	struct config *config;
	struct buf text;
	int rc;

	buf_init(&text, &mem_heap);
	if (config_new(&config, &mem_heap) != OK)
		return EXIT_FAILURE;
	(void)umask(077); /* what is stored is nobody else's business */
	rc = config_read(config, argc, argv, env, &action, &text);
	if (rc == OK) {
		rc = act(action, config, &args, &text);
	} else {
		rc = complain(&text);
	}
	config_free(config);
	buf_fini(&text);
	return rc;
}
