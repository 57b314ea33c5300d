#include "tc/cli/options.h"

#include "tc/cli/help.h"
#include "tc/cli/say.h"
#include "tc/cli/terms.h"

/* The index of the option that `name` spells, as a word or as one letter;
 * set->n if there is none. */
static size_t find(const struct option_set *set, struct bytes name, bool letter)
{
	for (size_t i = 0; i < set->n; i++) {
		const struct option *o = &set->all[i];

		if (letter ? name.len == 1 && name.data[0] == o->letter
			   : bytes_equal(terms_option(name), o->name))
			return i;
	}
	return set->n;
}

static bool is_among(struct bytes name, const char *names)
{
	while (*names) {
		size_t len = strcspn(names, " ");

		if (len == name.len && memcmp(names, name.data, len) == 0)
			return true;
		names += len + (names[len] == ' ');
	}
	return false;
}

/* Adds the options that a help text has rows for. Several rows describe one
 * option if it has an alias, or if its value is optional. */
static void declare(struct option_set *set, const char *page)
{
	struct help_option row;

	while (help_next_option(&page, &row)) {
		const char *text = (const char *)row.name.data + strlen("--");
		const struct bytes name = { (const uint8_t *)text,
					    strcspn(text, "= \n") };
		const bool has_value =
			row.value.len > 0 || text[name.len] == '=';
		const size_t i = find(set, name, false);
		struct option *o;

		REQUIRE(i < ARRAY_LEN(set->all));
		o = &set->all[i];
		if (i == set->n)
			set->all[set->n++] =
				(struct option){ .name = terms_option(name),
						 .letter = row.letter };
		o->is_flag |= !has_value;
		o->takes_value |= has_value;
		o->is_list |= text[name.len] == '=' ||
			      is_among(row.value, "LIST SCOPES");
	}
}

static void declare_page(struct option_set *set, const char *command)
{
	declare(set, help_text(command));
	declare(set, help_unlisted(command));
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

/* Sets one of the command's own options, unless that would lose a value or widen an action. */
static int set_own_option(struct cli *c, const struct args *a, struct option *o,
			  const char *value)
{
	bool repeated = o->value && strcmp(o->value, value) != 0;
	bool selects = is_among(o->name, SELECTORS);

	if (selects && args_has(a, "dry-run") &&
	    value[strspn(value, " \t\r\n")] == '\0') {
		complain(
			"--%.*s is empty, so it would not restrict %s; nothing was done",
			(int)o->name.len, (const char *)o->name.data,
			a->command);
		return EXIT_USAGE;
	}
	if (repeated && o->is_list) {
		value = cli_format(c, "%s,%s", o->value, value);
	} else if (repeated && selects) {
		complain(
			"--%.*s is given twice, but takes one value; run %s once for each",
			(int)o->name.len, (const char *)o->name.data,
			a->command);
		return EXIT_USAGE;
	}
	o->value = value;
	return EXIT_OK;
}

/* One option at argv[*i]; takes the argument behind it if it must. */
static int take_option(struct cli *c, struct args *a, struct option_set *global,
		       int *i)
{
	const char *arg = a->argv[*i];
	bool letter = arg[1] != '-';
	const char *name = arg + (letter ? 1 : 2);
	const char *equals = letter ? NULL : strchr(name, '=');
	struct bytes spelt = bytes_of(name);
	struct option_set *set = &a->options;
	struct option *o;
	const char *value;

	if (equals)
		spelt.len = (size_t)(equals - name);
	if (find(set, spelt, letter) == set->n)
		set = global;
	o = &set->all[find(set, spelt, letter)];
	if (o == &set->all[set->n])
		return usage(a->command, "unknown option", arg);
	o->is_given = true;
	if (o->is_flag && !equals)
		return EXIT_OK;
	if (!o->takes_value)
		return usage(a->command, "unexpected value for", arg);
	if (equals)
		value = equals + 1;
	else if (*i + 1 < a->argc)
		value = a->argv[++*i];
	else
		return usage(a->command, "missing value for", arg);
	if (set != global)
		return set_own_option(c, a, o, value);
	o->value = value;
	return EXIT_OK;
}

void cli_server(struct cli *c, const char *server)
{
	struct bytes text = bytes_of(server);

	while (text.len > 0 && text.data[text.len - 1] == '/')
		text.len--;
	c->server = arena_text(&c->arena, text);
}

/* A global option behind the command overrides the same one in front of it. */
static void take_global(struct cli *c, const struct args *g)
{
	c->ca_file = args_text_or(g, "ca-file", c->ca_file);
	c->cert = args_text_or(g, "cert", c->cert);
	c->key = args_text_or(g, "key", c->key);
	c->token_file = args_text_or(g, "token-file", c->token_file);
	c->data_dir = args_text_or(g, "data-dir", c->data_dir);
	c->json |= args_flag(g, "json");
	c->help |= args_flag(g, "help");
	if (args_flag(g, "no-color"))
		c->color = false;
	if (args_text(g, "server")) {
		cli_server(c, args_text(g, "server"));
		c->server_given = true;
	}
}

int args_front(struct cli *c, int argc, char **argv)
{
	struct args a = { .command = "", .argc = argc, .argv = argv };
	struct args global = {};
	int i = 0;

	declare_page(&global.options, "");
	for (; i < argc && argv[i][0] == '-'; i++) {
		if (strcmp(argv[i], "--version") == 0)
			break;
		if (take_option(c, &a, &global.options, &i) != EXIT_OK)
			return -1;
	}
	take_global(c, &global);
	return i;
}

int args_parse(struct cli *c, struct args *a, size_t words_min,
	       size_t words_max)
{
	struct args global = {};
	bool only_words = false;
	int rc = EXIT_OK;

	declare_page(&global.options, "");
	declare_page(&a->options, a->command);
	for (int i = 0; i < a->argc && rc == EXIT_OK; i++) {
		const char *arg = a->argv[i];

		if (!only_words && strcmp(arg, "--") == 0)
			only_words = true;
		else if (!only_words && arg[0] == '-' && arg[1] != '\0')
			rc = take_option(c, a, &global.options, &i);
		else if (a->n_words == words_max)
			rc = usage(a->command, "too many arguments:", arg);
		else
			a->words[a->n_words++] = arg;
	}
	take_global(c, &global);
	if (rc == EXIT_OK && !c->help && a->n_words < words_min)
		rc = usage(a->command, "missing argument", "");
	return rc;
}

bool args_has(const struct args *a, const char *name)
{
	return find(&a->options, bytes_of(name), false) < a->options.n;
}

static const struct option *declared(const struct args *a, const char *name)
{
	REQUIRE(args_has(a, name));
	return &a->options.all[find(&a->options, bytes_of(name), false)];
}

bool args_flag(const struct args *a, const char *name)
{
	return declared(a, name)->is_given;
}

const char *args_text(const struct args *a, const char *name)
{
	return declared(a, name)->value;
}

const char *args_text_or(const struct args *a, const char *name,
			 const char *otherwise)
{
	return args_text(a, name) ? args_text(a, name) : otherwise;
}

const char *const *args_split(struct cli *c, const char *given)
{
	char *rest, **names;
	size_t n = 0;

	if (!given)
		return NULL;
	rest = arena_text(&c->arena, bytes_of(given));
	names = arena_array(&c->arena, strlen(given) + 2, sizeof *names);
	while (rest) {
		char *name = strsep(&rest, ",");

		name += strspn(name, " ");
		for (size_t len = strlen(name); len && name[len - 1] == ' ';)
			name[--len] = '\0';
		names[n++] = name;
	}
	return (const char *const *)names;
}
