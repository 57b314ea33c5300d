#include "tc/cli/cli.h"

#include "tc/cli/commands.h"
#include "tc/cli/help.h"
#include "tc/cli/options.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"
#include "tc/cli/token.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <curl/curl.h>
#include <sys/ioctl.h>

#ifndef TREATY_VERSION
#define TREATY_VERSION "unknown"
#endif

/* What is done for a command before its function runs. */
enum setup {
	AUTHENTICATED, /* parse its arguments; find the server and credentials */
	ANONYMOUS,     /* the same, without credentials */
	WITH_PROGRAM, /* as ANONYMOUS, but "--" starts a program's command line */
	UNPARSED,     /* nothing */
};

static const struct command {
	const char *name; /* one or two words */
	command_fn *run;
	size_t words_min, words_max; /* of the arguments that are no options */
	enum setup setup;
} commands[] = {
	{ "tx list", command_list, 0, 0, AUTHENTICATED },
	{ "tx show", command_show, 1, 1, AUTHENTICATED },
	{ "tx watch", command_watch, 0, 1, AUTHENTICATED },
	{ "tx retry", command_steer, 0, 1, AUTHENTICATED },
	{ "tx stop", command_steer, 0, 1, AUTHENTICATED },
	{ "tx resume", command_steer, 0, 1, AUTHENTICATED },
	{ "tx commit", command_decide, 0, 1, AUTHENTICATED },
	{ "tx rollback", command_decide, 0, 1, AUTHENTICATED },
	{ "tx give-up", command_decide, 0, 1, AUTHENTICATED },
	{ "tx delete", command_decide, 0, 1, AUTHENTICATED },
	{ "tx resolve", command_resolve, 0, 2, AUTHENTICATED },
	{ "job list", command_job_list, 0, 0, AUTHENTICATED },
	{ "job show", command_job_show, 1, 1, AUTHENTICATED },
	{ "job results", command_job_results, 1, 1, AUTHENTICATED },
	{ "job watch", command_job_watch, 1, 1, AUTHENTICATED },
	{ "job cancel", command_job_cancel, 1, 1, AUTHENTICATED },
	{ "saga list", command_saga_list, 0, 0, AUTHENTICATED },
	{ "saga show", command_saga_show, 1, 1, AUTHENTICATED },
	{ "saga start", command_saga_start, 0, 1, AUTHENTICATED },
	{ "saga forward", command_saga_forward, 1, 1, AUTHENTICATED },
	{ "saga compensate", command_saga_compensate, 1, 1, AUTHENTICATED },
	{ "saga skip", command_saga_skip, 1, 1, AUTHENTICATED },
	{ "saga complete", command_saga_complete, 0, 2, AUTHENTICATED },
	{ "saga refuse", command_saga_refuse, 0, 2, AUTHENTICATED },
	{ "machine list", command_machine_list, 0, 0, AUTHENTICATED },
	{ "machine show", command_machine_show, 1, 1, AUTHENTICATED },
	{ "machine put", command_machine_put, 1, 1, AUTHENTICATED },
	{ "machine drop", command_machine_drop, 1, 1, AUTHENTICATED },
	{ "message list", command_message_list, 0, 0, AUTHENTICATED },
	{ "message show", command_message_show, 1, 1, AUTHENTICATED },
	{ "message cancel", command_message_cancel, 1, 1, AUTHENTICATED },
	{ "message dead", command_message_dead, 0, 0, AUTHENTICATED },
	{ "message replay", command_message_replay, 2, 2, AUTHENTICATED },
	{ "message give-up", command_message_give_up, 2, 2, AUTHENTICATED },
	{ "lock list", command_lock_list, 0, 0, AUTHENTICATED },
	{ "lock blockers", command_lock_blockers, 0, 0, AUTHENTICATED },
	{ "lock waits", command_lock_waits, 0, 0, AUTHENTICATED },
	{ "lock release", command_lock_release, 3, 3, AUTHENTICATED },
	{ "agent list", command_agent_list, 0, 0, AUTHENTICATED },
	{ "agent show", command_agent_show, 1, 1, AUTHENTICATED },
	{ "agent run", command_agent_run, 0, 0, UNPARSED },
	{ "audit", command_audit, 0, 0, AUTHENTICATED },
	{ "find", command_find, 1, 1, AUTHENTICATED },
	{ "export transactions", command_export_transactions, 0, 0,
	  AUTHENTICATED },
	{ "export audit", command_export_audit, 0, 0, AUTHENTICATED },
	{ "topic list", command_topic_list, 0, 1, AUTHENTICATED },
	{ "topic subscribe", command_topic_subscribe, 3, 3, AUTHENTICATED },
	{ "topic unsubscribe", command_topic_unsubscribe, 2, 2, AUTHENTICATED },
	{ "login", command_login, 1, 1, AUTHENTICATED },
	{ "password", command_password, 0, 0, AUTHENTICATED },
	{ "logout", command_logout, 0, 0, AUTHENTICATED },
	{ "whoami", command_whoami, 0, 0, AUTHENTICATED },
	{ "user list", command_user_list, 0, 0, AUTHENTICATED },
	{ "user add", command_user_add, 1, 1, AUTHENTICATED },
	{ "user set", command_user_set, 1, 1, AUTHENTICATED },
	{ "user remove", command_user_remove, 1, 1, AUTHENTICATED },
	{ "token list", command_token_list, 0, 0, AUTHENTICATED },
	{ "token create", command_token_create, 1, 1, AUTHENTICATED },
	{ "token set", command_token_set, 1, 1, AUTHENTICATED },
	{ "token revoke", command_token_revoke, 1, 1, AUTHENTICATED },
	{ "key list", command_key_list, 0, 1, AUTHENTICATED },
	{ "key create", command_key_create, 1, 1, AUTHENTICATED },
	{ "key revoke", command_key_revoke, 2, 2, AUTHENTICATED },
	{ "webhook test", command_webhook_test, 0, 0, AUTHENTICATED },
	{ "group list", command_group_list, 0, 0, AUTHENTICATED },
	{ "group move", command_group_move, 1, 1, AUTHENTICATED },
	{ "group", command_group_list, 0, 0, AUTHENTICATED },
	{ "hold show", command_hold_show, 0, 0, AUTHENTICATED },
	{ "hold release", command_hold_release, 0, 0, AUTHENTICATED },
	{ "hold", command_hold_show, 0, 0, AUTHENTICATED },
	{ "store backup", command_store_backup, 2, 2, ANONYMOUS },
	{ "store restore", command_store_restore, 2, 2, ANONYMOUS },
	{ "store check", command_store_check, 0, 1, ANONYMOUS },
	{ "store dump", command_store_dump, 0, 1, ANONYMOUS },
	{ "store compact", command_store_compact, 0, 1, ANONYMOUS },
	{ "store copy", command_store_copy, 2, 2, ANONYMOUS },
	{ "store unseal", command_store_unseal, 1, 2, ANONYMOUS },
	{ "doctor", command_doctor, 0, ARGUMENTS_MAX, ANONYMOUS },
	{ "at check", command_at_check, 1, 1, ANONYMOUS },
	{ "at install", command_at_install, 0, 1, ANONYMOUS },
	{ "at uninstall", command_at_uninstall, 1, 1, ANONYMOUS },
	{ "at drain", command_at_drain, 1, 1, WITH_PROGRAM },
	{ "at resolve", command_at_resolve, 1, 2, ANONYMOUS },
	{ "database init", command_database_init, 1, 1, ANONYMOUS },
	{ "database rename", command_database_rename, 1, 1, ANONYMOUS },
	{ "database adopt", command_database_adopt, 1, 1, ANONYMOUS },
	{ "database purge", command_database_purge, 1, 1, AUTHENTICATED },
	{ "run", command_run, 0, 0, UNPARSED },
	{ "dev", command_dev, 0, 0, UNPARSED },
	{ "proxy", command_proxy, 0, 0, UNPARSED },
	{ "top", command_top, 0, 0, AUTHENTICATED },
	{ "bench", command_bench, 0, 0, AUTHENTICATED },
	{ "status", command_status, 0, 0, AUTHENTICATED },
	{ "incidents", command_incidents, 0, 0, AUTHENTICATED },
	{ "ping", command_ping, 0, 0, ANONYMOUS },
	{ "completion", command_completion, 1, 1, ANONYMOUS },
	{ "__complete", command_complete, 0, 0, UNPARSED },
};

static bool is_word(int argc, char **argv, int i, const char *word)
{
	return i < argc && strcmp(argv[i], word) == 0;
}

/* The first of two words. */
static bool is_group(const char *word)
{
	const struct bytes given = bytes_of(word);

	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		if (strchr(commands[i].name, ' ') &&
		    bytes_equal(given, help_until(commands[i].name, " ")))
			return true;
	return false;
}

static const struct command *find_command(const char *name)
{
	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		if (strcmp(commands[i].name, terms_command(name)) == 0)
			return &commands[i];
	return NULL;
}

/* `argv` is what stands behind the command's words. */
static int run_command(struct cli *c, const struct command *command, int argc,
		       char **argv)
{
	struct args a = { .command = command->name,
			  .argc = argc,
			  .argv = argv };
	int rc;

	if (command->setup == UNPARSED)
		return command->run(c, &a);
	if (command->setup == WITH_PROGRAM) {
		a.argc = 0;
		while (a.argc < argc && strcmp(argv[a.argc], "--") != 0)
			a.argc++;
		a.program = argv + a.argc + (a.argc < argc);
	}
	rc = args_parse(c, &a, command->words_min, command->words_max);
	if (rc != EXIT_OK)
		return rc;
	if (c->help) {
		print_help(c, command->name);
		return EXIT_OK;
	}
	rc = command->setup == AUTHENTICATED ? find_credentials(c)
					     : find_server(c);
	return rc == EXIT_OK ? command->run(c, &a) : rc;
}

/* "treaty help tx list" */
static int run_help(struct cli *c, int argc, char **argv)
{
	struct buf name;

	buf_init(&name, &c->arena.as_mem);
	for (int i = 0; i < argc; i++) {
		buf_put_text(&name, i > 0 ? " " : "");
		buf_put_text(&name, argv[i]);
	}
	print_help(c, terms_command(buf_text(&name)));
	if (c->out.len > 0)
		return EXIT_OK;
	complain("unknown command \"%s\"; see treaty --help", buf_text(&name));
	return EXIT_USAGE;
}

/* "treaty tx", "treaty tx --help", or what there is not. */
static int run_group(struct cli *c, int argc, char **argv)
{
	bool group = is_group(argv[0]);
	bool help = c->help || is_word(argc, argv, 1, "--help") ||
		    is_word(argc, argv, 1, "-h");

	if (group && (help || argc == 1)) {
		print_help(c, argv[0]);
		return help ? EXIT_OK : EXIT_USAGE;
	}
	complain("unknown command \"%s%s%s\"; see treaty%s%s --help", argv[0],
		 argc > 1 ? " " : "", argc > 1 ? argv[1] : "", group ? " " : "",
		 group ? argv[0] : "");
	return EXIT_USAGE;
}

static int run(struct cli *c, int argc, char **argv)
{
	const struct command *command;

	if (argc == 0) {
		print_help(c, "");
		return c->help ? EXIT_OK : EXIT_USAGE;
	}
	if (is_word(argc, argv, 0, "help"))
		return run_help(c, argc - 1, argv + 1);
	if (is_word(argc, argv, 0, "--version")) {
		buf_put_text(&c->out, "treaty " TREATY_VERSION "\n");
		return EXIT_OK;
	}
	/* "treaty agent --database URL" needs no second word. */
	if (is_word(argc, argv, 0, "agent") && argc > 1 && argv[1][0] == '-' &&
	    !is_word(argc, argv, 1, "--help") && !is_word(argc, argv, 1, "-h"))
		return run_command(c, find_command("agent run"), argc - 1,
				   argv + 1);
	command = find_command(
		cli_format(c, "%s %s", argv[0], argc > 1 ? argv[1] : ""));
	if (command)
		return run_command(c, command, argc - 2, argv + 2);
	command = find_command(argv[0]);
	if (command && !strchr(argv[0], ' '))
		return run_command(c, command, argc - 1, argv + 1);
	return run_group(c, argc, argv);
}

static void look_around(struct cli *c)
{
	const char *server = server_of_environment();
	struct winsize size;

	cli_server(c, server ? server : SERVER_DEFAULT);
	if (!isatty(STDOUT_FILENO))
		return;
	c->color = !getenv("NO_COLOR");
	if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) == 0)
		c->width = size.ws_col;
}

int cli_flush(struct cli *c)
{
	struct bytes text = buf_bytes(&c->out);
	int rc = EXIT_OK;

	if (text.len > 0 &&
	    (fwrite(text.data, 1, text.len, stdout) != text.len ||
	     fflush(stdout) != 0)) {
		complain("cannot write the output");
		rc = EXIT_FAILED;
	}
	buf_clear(&c->out);
	return rc;
}

const char *cli_format(struct cli *c, const char *fmt, ...)
{
	struct buf text;
	va_list args;

	buf_init(&text, &c->arena.as_mem);
	va_start(args, fmt);
	buf_vprintf(&text, fmt, args);
	va_end(args);
	return buf_text(&text);
}

int cli_main(int argc, char **argv)
{
	struct cli c = { .server = NULL };
	int n, rc = EXIT_FAILED;

	cli_mem_serve_cjson();
	arena_init(&c.arena, &cli_mem, 0);
	buf_init(&c.out, &cli_mem);
	look_around(&c);
	if (curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK) {
		n = args_front(&c, argc - 1, argv + 1);
		rc = n < 0 ? EXIT_USAGE : run(&c, argc - 1 - n, argv + 1 + n);
		if (cli_flush(&c) != EXIT_OK)
			rc = EXIT_FAILED;
		curl_global_cleanup();
	}
	buf_fini(&c.out);
	arena_fini(&c.arena);
	return rc;
}
