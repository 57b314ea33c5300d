#include "tc/cli/commands.h"

#include "tc/cli/help.h"
#include "tc/cli/say.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

/*
 * treaty run, dev, proxy and agent: replace this process with `treaty-proxy`, which parses the
 * options and does the work. `action` is its first option, or NULL.
 */

#define PROXY            "treaty-proxy"
#define EXIT_NOT_STARTED 125 /* as in proxy/run/run.h */

/* Returns only if it is not installed beside this program or in ../sbin. */
static void exec_installed_proxy(char **argv)
{
	static const char *const folders[] = { "", "../sbin/" };
	char self[PATH_MAX], path[PATH_MAX + 32];
	ssize_t len = readlink("/proc/self/exe", self, sizeof self);
	const char *slash = len > 0 ? memrchr(self, '/', (size_t)len) : NULL;

	for (size_t i = 0; slash && i < ARRAY_LEN(folders); i++) {
		(void)snprintf(path, sizeof path, "%.*s/%s" PROXY,
			       (int)(slash - self), self, folders[i]);
		/* NOLINTNEXTLINE(clang-analyzer-optin.taint.GenericTaint): this program's own folder */
		(void)execv(path, argv);
	}
}

static int exec_proxy(struct cli *c, const struct args *a, char *action)
{
	static char program[] = PROXY;
	char **all = arena_array(&c->arena, (size_t)a->argc + 3, sizeof *all);

	for (int i = 0; i < a->argc && strcmp(a->argv[i], "--") != 0; i++)
		c->help |= strcmp(a->argv[i], "--help") == 0 ||
			   strcmp(a->argv[i], "-h") == 0;
	if (c->help) {
		print_help(c, a->command);
		return EXIT_OK;
	}
	all[0] = program;
	all[1] = action;
	memcpy(all + (action ? 2 : 1), a->argv, (size_t)a->argc * sizeof *all);
	exec_installed_proxy(all);
	(void)execvp(PROXY, all);
	complain("treaty %s needs " PROXY
		 ", in ../sbin of this program or in PATH: %s",
		 a->command, strerror(errno));
	return EXIT_NOT_STARTED;
}

int command_run(struct cli *c, const struct args *a)
{
	return exec_proxy(c, a, (char[]){ "--run" });
}

int command_dev(struct cli *c, const struct args *a)
{
	return exec_proxy(c, a, (char[]){ "--dev" });
}

int command_proxy(struct cli *c, const struct args *a)
{
	return exec_proxy(c, a, NULL);
}

int command_agent_run(struct cli *c, const struct args *a)
{
	return exec_proxy(c, a, (char[]){ "--agent" });
}
