#include "tc/cli/commands.h"

#include "tc/cli/say.h"

/*
 * treaty completion SHELL. The scripts only ask "treaty __complete WORDS…" for
 * each line "candidate TAB what it is", or ":files".
 */

/* Bash splits words at the colons of an xid; its own variables with the whole
 * line put them together again. What is offered is what comes behind the last
 * colon, since bash replaces only that. */
static const char bash[] =
	"_treaty()\n"
	"{\n"
	"	local line=${COMP_LINE:0:COMP_POINT} cur head words lines\n"
	"	read -ra words <<<\"$line\"\n"
	"	[[ $line == *[[:space:]] ]] && words+=('')\n"
	"	cur=${words[${#words[@]}-1]}\n"
	"	mapfile -t lines < <(\"${words[0]}\" __complete "
	"\"${words[@]:1}\" 2>/dev/null)\n"
	"	if [[ ${lines[0]-} == :files ]]; then\n"
	"		compopt -o filenames 2>/dev/null\n"
	"		mapfile -t COMPREPLY < <(compgen -f -- \"$cur\")\n"
	"		return\n"
	"	fi\n"
	"	COMPREPLY=(\"${lines[@]%%$'\\t'*}\")\n"
	"	if [[ $cur == *:* && $COMP_WORDBREAKS == *:* ]]; then\n"
	"		head=${cur%\"${cur##*:}\"}\n"
	"		COMPREPLY=(\"${COMPREPLY[@]#\"$head\"}\")\n"
	"	fi\n"
	"}\n"
	"complete -F _treaty treaty\n";

static const char zsh[] = "#compdef treaty\n"
			  "_treaty()\n"
			  "{\n"
			  "	local -a lines\n"
			  "	lines=(\"${(@f)$(\"${words[1]}\" __complete "
			  "\"${(@)words[2,CURRENT]}\" 2>/dev/null)}\")\n"
			  "	if [[ ${lines[1]-} == :files ]]; then\n"
			  "		_files\n"
			  "		return\n"
			  "	fi\n"
			  "	[[ -n ${lines[1]-} ]] || return 1\n"
			  "	lines=(\"${(@)lines//:/\\\\:}\")\n"
			  "	lines=(\"${(@)lines/$'\\t'/:}\")\n"
			  "	_describe -t words treaty lines\n"
			  "}\n"
			  "compdef _treaty treaty\n";

static const char fish[] =
	"function __treaty_complete\n"
	"	set -l words (commandline -opc) (commandline -ct)\n"
	"	set -l lines ($words[1] __complete $words[2..-1] "
	"2>/dev/null)\n"
	"	if test \"$lines[1]\" = ':files'\n"
	"		__fish_complete_path (commandline -ct)\n"
	"	else if set -q lines[1]\n"
	"		printf '%s\\n' $lines\n"
	"	end\n"
	"end\n"
	"complete -c treaty -f -a '(__treaty_complete)'\n";

int command_completion(struct cli *c, const struct args *a)
{
	static const struct {
		const char *name;
		const char *script;
	} shells[] = { { "bash", bash }, { "zsh", zsh }, { "fish", fish } };

	for (size_t i = 0; i < ARRAY_LEN(shells); i++) {
		if (strcmp(a->words[0], shells[i].name) != 0)
			continue;
		buf_put_text(&c->out, shells[i].script);
		return EXIT_OK;
	}
	complain("no completions for %s; use bash, zsh or fish", a->words[0]);
	return EXIT_USAGE;
}
