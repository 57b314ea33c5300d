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

static const struct {
	const char *first, *second; /* the words; no second: NULL */
	command_fn *run;
} commands[] = {
	{ "tx", "list", command_list },
	{ "tx", "show", command_show },
	{ "tx", "watch", command_watch },
	{ "tx", "retry", command_retry },
	{ "tx", "stop", command_stop },
	{ "tx", "resume", command_resume },
	{ "tx", "commit", command_commit },
	{ "tx", "rollback", command_rollback },
	{ "tx", "give-up", command_give_up },
	{ "tx", "delete", command_delete },
	{ "tx", "resolve", command_resolve },
	{ "job", "list", command_job_list },
	{ "job", "show", command_job_show },
	{ "job", "results", command_job_results },
	{ "job", "watch", command_job_watch },
	{ "job", "cancel", command_job_cancel },
	{ "saga", "list", command_saga_list },
	{ "saga", "show", command_saga_show },
	{ "saga", "start", command_saga_start },
	{ "saga", "forward", command_saga_forward },
	{ "saga", "compensate", command_saga_compensate },
	{ "saga", "skip", command_saga_skip },
	{ "saga", "complete", command_saga_complete },
	{ "saga", "refuse", command_saga_refuse },
	{ "machine", "list", command_machine_list },
	{ "machine", "show", command_machine_show },
	{ "machine", "put", command_machine_put },
	{ "machine", "drop", command_machine_drop },
	{ "message", "list", command_message_list },
	{ "message", "show", command_message_show },
	{ "message", "cancel", command_message_cancel },
	{ "message", "dead", command_message_dead },
	{ "message", "replay", command_message_replay },
	{ "message", "give-up", command_message_give_up },
	{ "lock", "list", command_lock_list },
	{ "lock", "blockers", command_lock_blockers },
	{ "lock", "waits", command_lock_waits },
	{ "lock", "release", command_lock_release },
	{ "agent", "list", command_agent_list },
	{ "agent", "show", command_agent_show },
	{ "agent", "run", command_agent_run },
	{ "audit", NULL, command_audit },
	{ "find", NULL, command_find },
	{ "export", "transactions", command_export_transactions },
	{ "export", "audit", command_export_audit },
	{ "topic", "list", command_topic_list },
	{ "topic", "subscribe", command_topic_subscribe },
	{ "topic", "unsubscribe", command_topic_unsubscribe },
	{ "login", NULL, command_login },
	{ "password", NULL, command_password },
	{ "logout", NULL, command_logout },
	{ "whoami", NULL, command_whoami },
	{ "user", "list", command_user_list },
	{ "user", "add", command_user_add },
	{ "user", "set", command_user_set },
	{ "user", "remove", command_user_remove },
	{ "token", "list", command_token_list },
	{ "token", "create", command_token_create },
	{ "token", "set", command_token_set },
	{ "token", "revoke", command_token_revoke },
	{ "key", "list", command_key_list },
	{ "key", "create", command_key_create },
	{ "key", "revoke", command_key_revoke },
	{ "webhook", "test", command_webhook_test },
	{ "group", "list", command_group_list },
	{ "group", "move", command_group_move },
	{ "group", NULL, command_group },
	{ "hold", "show", command_hold_show },
	{ "hold", "release", command_hold_release },
	{ "hold", NULL, command_hold },
	{ "store", "backup", command_store_backup },
	{ "store", "restore", command_store_restore },
	{ "store", "check", command_store_check },
	{ "store", "dump", command_store_dump },
	{ "store", "compact", command_store_compact },
	{ "store", "copy", command_store_copy },
	{ "store", "unseal", command_store_unseal },
	{ "doctor", NULL, command_doctor },
	{ "at", "check", command_at_check },
	{ "at", "install", command_at_install },
	{ "at", "uninstall", command_at_uninstall },
	{ "at", "drain", command_at_drain },
	{ "at", "resolve", command_at_resolve },
	{ "database", "init", command_database_init },
	{ "database", "rename", command_database_rename },
	{ "database", "adopt", command_database_adopt },
	{ "database", "purge", command_database_purge },
	{ "run", NULL, command_run },
	{ "dev", NULL, command_dev },
	{ "proxy", NULL, command_proxy },
	{ "top", NULL, command_top },
	{ "bench", NULL, command_bench },
	{ "status", NULL, command_status },
	{ "incidents", NULL, command_incidents },
	{ "ping", NULL, command_ping },
	{ "completion", NULL, command_completion },
	{ "__complete", NULL, command_complete },
};

static bool is_word(int argc, char **argv, int i, const char *word)
{
	return i < argc && strcmp(argv[i], word) == 0;
}

/* The first of two words. */
static bool is_group(const char *word)
{
	for (size_t i = 0; i < ARRAY_LEN(commands); i++)
		if (commands[i].second && strcmp(word, commands[i].first) == 0)
			return true;
	return false;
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

/* The second word of a command, with an alias resolved. */
static const char *second_word(struct cli *c, int argc, char **argv)
{
	const char *blank;
	struct buf both;

	buf_init(&both, &c->arena.as_mem);
	buf_printf(&both, "%s %s", argv[0], argc > 1 ? argv[1] : "");
	blank = strchr(terms_command(buf_text(&both)), ' ');
	return blank ? blank + 1 : "";
}

static int run(struct cli *c, int argc, char **argv)
{
	const char *second;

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
		return command_agent_run(c, argc - 1, argv + 1);
	second = second_word(c, argc, argv);
	for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
		int words = commands[i].second ? 2 : 1;

		if (is_word(argc, argv, 0, commands[i].first) &&
		    (words == 1 || strcmp(second, commands[i].second) == 0))
			return commands[i].run(c, argc - words, argv + words);
	}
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

static int write_out(struct cli *c, int rc)
{
	if (buf_error(&c->out) != OK) {
		complain("out of memory; the output is incomplete");
		rc = EXIT_FAILED;
	}
	return cli_flush(c) == EXIT_OK ? rc : EXIT_FAILED;
}

int cli_main(int argc, char **argv)
{
	struct cli c = { .server = NULL };
	int n, rc = EXIT_FAILED;

	arena_init(&c.arena, &mem_heap, 0);
	buf_init(&c.out, &mem_heap);
	look_around(&c);
	if (curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK) {
		n = args_front(&c, argc - 1, argv + 1);
		rc = n < 0 ? EXIT_USAGE : run(&c, argc - 1 - n, argv + 1 + n);
		rc = write_out(&c, rc);
		curl_global_cleanup();
	}
	buf_fini(&c.out);
	arena_fini(&c.arena);
	return rc;
}
