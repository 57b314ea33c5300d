#include "tc/cli/options.h"

#include "tc/cli/help.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"
#include "tc/cli/token.h"

/* The option that `name` spells, as a word or as one letter. */
static const struct option *find(const struct option *options, size_t n,
				 struct bytes name, bool letter)
{
	for (size_t i = 0; i < n; i++) {
		char of[2] = { options[i].letter, '\0' };

		if (bytes_equal(name, bytes_of(letter ? of : options[i].name)))
			return &options[i];
	}
	return NULL;
}

static int usage(const char *command, const char *what, const char *arg)
{
	complain("%s%s%s; see treaty%s%s --help", what, *arg ? " " : "", arg,
		 *command ? " " : "", command);
	return EXIT_USAGE;
}

/* The options that select what a command lists or acts on. */
#define SELECTORS                                                              \
	"status kind mode application resource name business-key text error "  \
	"min-age max-age since until incident branch task machine version "    \
	"revision seen actor action xid key outcome"

static bool is_among(const char *name, const char *names)
{
	while (names && *names) {
		size_t len = strcspn(names, " ");

		if (len == strlen(name) && memcmp(names, name, len) == 0)
			return true;
		names += len + (names[len] == ' ');
	}
	return false;
}

/* Sets one of the command's own options, unless that would lose a value or widen an action. */
static int set_own_option(struct cli *c, const char *command, struct args *a,
			  const struct option *o, const char *value)
{
	const uint64_t bit = UINT64_C(1) << (o - a->options);
	bool is_action =
		find(a->options, a->n_options, BYTES("dry-run"), false) != NULL;
	bool repeated = (a->given & bit) && strcmp(*o->value, value) != 0;
	bool selects = is_among(o->name, SELECTORS);
	struct buf list;

	a->given |= bit;
	if (selects && is_action && value[strspn(value, " \t\r\n")] == '\0') {
		complain(
			"--%s is empty, so it would not restrict %s; nothing was done",
			o->name, command);
		return EXIT_USAGE;
	}
	if (repeated && is_among(o->name, a->lists)) {
		buf_init(&list, &c->arena.as_mem);
		buf_printf(&list, "%s,%s", *o->value, value);
		value = buf_text(&list);
		if (buf_error(&list) != OK) {
			complain("out of memory");
			return EXIT_FAILED;
		}
	} else if (repeated && selects) {
		complain(
			"--%s is given twice, but takes one value; run %s once for each",
			o->name, command);
		return EXIT_USAGE;
	}
	*o->value = value;
	return EXIT_OK;
}

/* One option at argv[*i]; takes the argument behind it if it must. */
static int take_option(struct cli *c, const char *command, struct args *a,
		       const struct option *global, size_t n_global, int *i)
{
	const char *arg = a->argv[*i];
	bool letter = arg[1] != '-';
	const char *name = arg + (letter ? 1 : 2);
	const char *equals = letter ? NULL : strchr(name, '=');
	struct bytes spelt = bytes_of(name);
	const struct option *o, *own;
	const char *value;

	if (equals)
		spelt.len = (size_t)(equals - name);
	own = find(a->options, a->n_options, terms_option(spelt), letter);
	o = own ? own : find(global, n_global, spelt, letter);
	if (!o)
		return usage(command, "unknown option", arg);
	if (o->flag)
		*o->flag = true;
	if (o->flag && !equals)
		return EXIT_OK;
	if (!o->value)
		return usage(command, "unexpected value for", arg);
	if (equals)
		value = equals + 1;
	else if (*i + 1 < a->argc)
		value = a->argv[++*i];
	else
		return usage(command, "missing value for", arg);
	if (own)
		return set_own_option(c, command, a, own, value);
	*o->value = value;
	return EXIT_OK;
}

void cli_server(struct cli *c, const char *server)
{
	struct bytes text = bytes_of(server);
	char *copy;

	while (text.len > 0 && text.data[text.len - 1] == '/')
		text.len--;
	copy = arena_text(&c->arena, text);
	c->server = copy ? copy : server;
}

/* What every command knows; also in front of it. */
#define GLOBAL_OPTIONS(c, g)                                                   \
	{ "server", 's', &(g)->server, NULL },                                 \
		{ "ca-file", 0, &(c)->ca_file, NULL },                         \
		{ "cert", 0, &(c)->cert, NULL },                               \
		{ "key", 0, &(c)->key, NULL },                                 \
		{ "token-file", 0, &(c)->token_file, NULL },                   \
		{ "data-dir", 0, &(c)->data_dir, NULL },                       \
		{ "json", 0, NULL, &(c)->json },                               \
		{ "no-color", 0, NULL, &(g)->plain },                          \
	{                                                                      \
		"help", 'h', NULL, &(c)->help                                  \
	}

struct global {
	const char *server;
	bool plain;
};

static void take_global(struct cli *c, const struct global *g)
{
	if (g->plain)
		c->color = false;
	if (g->server) {
		cli_server(c, g->server);
		c->server_given = true;
	}
}

int args_front(struct cli *c, int argc, char **argv)
{
	struct global g = { .server = NULL };
	const struct option global[] = { GLOBAL_OPTIONS(c, &g) };
	struct args a = { .argc = argc, .argv = argv };
	int i = 0;

	for (; i < argc && argv[i][0] == '-'; i++) {
		if (strcmp(argv[i], "--version") == 0)
			break;
		if (take_option(c, "", &a, global, ARRAY_LEN(global), &i) !=
		    EXIT_OK)
			return -1;
	}
	take_global(c, &g);
	return i;
}

int args_parse(struct cli *c, const char *command, struct args *a)
{
	struct global g = { .server = NULL };
	const struct option global[] = { GLOBAL_OPTIONS(c, &g) };
	bool only_words = false;
	int rc = EXIT_OK;

	REQUIRE(a->n_options <= 64);
	for (int i = 0; i < a->argc && rc == EXIT_OK; i++) {
		const char *arg = a->argv[i];

		if (!only_words && strcmp(arg, "--") == 0)
			only_words = true;
		else if (!only_words && arg[0] == '-' && arg[1] != '\0')
			rc = take_option(c, command, a, global,
					 ARRAY_LEN(global), &i);
		else if (a->n_words == a->words_max)
			rc = usage(command, "too many arguments:", arg);
		else
			a->words[a->n_words++] = arg;
	}
	take_global(c, &g);
	if (rc == EXIT_OK && !c->help && a->n_words < a->words_min)
		rc = usage(command, "missing argument", "");
	if (rc != EXIT_OK || c->help)
		return rc;
	return a->anonymous ? find_server(c) : find_credentials(c);
}

bool args_begin(struct cli *c, const char *command, struct args *a, int *rc)
{
	*rc = args_parse(c, command, a);
	if (*rc != EXIT_OK || !c->help)
		return *rc == EXIT_OK;
	print_help(c, command);
	return false;
}

bool args_split(struct cli *c, const char *given, const char *const **out)
{
	char *rest, **names;
	size_t n = 0;

	if (!given)
		return true;
	rest = arena_text(&c->arena, bytes_of(given));
	names = arena_array(&c->arena, strlen(given) + 2, sizeof *names);
	while (names && rest) {
		char *name = strsep(&rest, ",");

		name += strspn(name, " ");
		for (size_t len = strlen(name); len && name[len - 1] == ' ';)
			name[--len] = '\0';
		names[n++] = name;
	}
	*out = (const char *const *)names;
	return n > 0;
}
