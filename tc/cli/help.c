#include "tc/cli/help.h"

#define ORDER_HELP                                                              \
	"  -r, --reason TEXT   why, for the audit log; needed, asked for at "   \
	"a\n"                                                                   \
	"                      terminal\n"                                      \
	"  --revision N        only if it is still this one (tx show --json)\n" \
	"  --dry-run           only say what would be done\n"                   \
	"  -y, --yes           do not ask\n"

#define FILTER_HELP                                                            \
	"  --hung              only those that wait for an operator\n"         \
	"  --late              only those that are decided, and not carried\n" \
	"                      out in time (late_after)\n"                     \
	"  --stopped           only those that an operator stopped\n"          \
	"  --status STATUS     a name such as RollbackRetrying, or a number\n" \
	"  --kind plain|message|saga\n"                                        \
	"  --mode AT|TCC|XA|SAGA|MSG  with a branch of this mode\n"            \
	"  --application NAME  begun by it\n"                                  \
	"  --resource ID       with a branch on this resource\n"               \
	"  --name NAME         with exactly this name\n"                       \
	"  --business-key TEXT  with exactly this business key\n"              \
	"  --text TEXT         part of name, application or business key,\n"   \
	"                      or a whole xid\n"                               \
	"  --min-age SPAN      at least this old: 500ms, 30s, 5m, 2h, 1d\n"    \
	"  --max-age SPAN      at most this old\n"

#define MANY_HELP                                                              \
	"\n"                                                                   \
	"  --all-matching      all that these describe, instead of an "        \
	"XID:\n" FILTER_HELP                                                   \
	"  -n, --limit N       at most this many, up to 1000 (100)\n"

#define PAGE_HELP                                                              \
	"  --finished          finished ones, newest first\n"                  \
	"  --sort number|-number|age  the order\n"                             \
	"  -n, --limit N       at most this many, up to 1000 (50)\n"           \
	"  --after CURSOR      the next page\n"                                \
	"  --all               all pages\n"                                    \
	"  -q, --quiet         xids only, one a line\n"

/*
 * Also what the shells complete (complete.c), so each option stands on a line
 * of its own: "  -x, --name VALUE  text", and the usage names what is no option.
 */
static const struct {
	const char *command;
	const char *text;
} pages[] = {
	{ "",
	  "usage: treaty COMMAND …\n"
	  "\n"
	  "Operate a Treaty coordinator (treatyd) over its HTTP door.\n"
	  "\n"
	  "  treaty tx list      list transactions, those that hang first\n"
	  "  treaty tx show      one transaction: branches, errors, dirty "
	  "rows,\n"
	  "                      and what to do about it\n"
	  "  treaty tx watch     follow one to its end, or what changes\n"
	  "  treaty tx retry, stop, resume, commit, rollback, give-up, delete\n"
	  "                      order something, of one or of all that match\n"
	  "  treaty tx resolve   decide about a dirty branch\n"
	  "  treaty saga         list, show, start, forward, compensate, "
	  "skip;\n"
	  "                      complete, refuse: answer a step that waits\n"
	  "  treaty machine      list, show, put, drop: state machines\n"
	  "  treaty message      list, show, dead, replay, give-up: messages\n"
	  "                      and dead letters\n"
	  "  treaty lock         list, waits, release: row locks\n"
	  "  treaty agent        list, show: who is connected\n"
	  "  treaty audit        what operators did, and why\n"
	  "  treaty topic        list, subscribe, unsubscribe\n"
	  "  treaty key          list, create, revoke: keys of "
	  "applications\n"
	  "  treaty webhook      test: does the receiver of alerts answer?\n"
	  "  treaty group        list, move: the coordinators that share a store\n"
	  "  treaty store        check, dump, compact, copy: what a treatyd "
	  "has\n"
	  "                      that does not run\n"
	  "  treaty top          a live view, with keys\n"
	  "  treaty bench        what it can do on its machine\n"
	  "  treaty login        log in; password, logout, whoami\n"
	  "  treaty user         list, add, set, remove: who may log in\n"
	  "  treaty token        list, create, revoke: tokens of programs\n"
	  "  treaty status       counters, and how many need you\n"
	  "  treaty ping         is it up and ready?\n"
	  "  treaty completion   completions for a shell\n"
	  "\n"
	  "Everywhere:\n"
	  "  -s, --server URL    the coordinator; else TREATY_SERVER, else\n"
	  "                      " SERVER_DEFAULT "\n"
	  "  --ca-file FILE      https: who signed its certificate "
	  "(TREATY_CA_FILE)\n"
	  "  --cert FILE, --key FILE\n"
	  "                      https: our own (TREATY_CERT, TREATY_KEY)\n"
	  "  --token-file FILE   the token to send; else TREATY_TOKEN, "
	  "TREATY_TOKEN_FILE,\n"
	  "                      what treaty login keeps, or the local token\n"
	  "  --data-dir DIR      address and local token of the treatyd that "
	  "runs\n"
	  "                      there; else TREATY_DATA_DIR\n"
	  "  --json              the coordinator's JSON as it is\n"
	  "  --no-color          no colours (also: NO_COLOR; never on pipes)\n"
	  "  -h, --help          about one command\n"
	  "\n"
	  "Exit codes: 0 done, 1 failed or outcome unknown, 2 wrong usage,\n"
	  "3 not found, 4 not reachable, 5 refused, 6 some of many were "
	  "refused.\n"
	  "See treaty(1).\n" },
	{ "tx list", "usage: treaty tx list [OPTION …]\n"
		     "\n"
		     "List unfinished transactions: those that wait for an "
		     "operator, then the\n"
		     "others, oldest first.\n"
		     "\n" FILTER_HELP PAGE_HELP },
	{ "tx show",
	  "usage: treaty tx show XID [--undo DSN|@FILE]\n"
	  "\n"
	  "Show a transaction: its branches, attempts, last errors, the "
	  "difference\n"
	  "of dirty rows, its history, and the commands that help.\n"
	  "XID may be the number alone.\n"
	  "\n"
	  "  --undo DSN|@FILE    also what it wrote to this database and may undo\n"
	  "                      there: the records of agents and of Seata's\n"
	  "                      clients. The DSN is as agents take it; one with a\n"
	  "                      password is better in a file\n" },
	{ "tx watch",
	  "usage: treaty tx watch XID [OPTION …]\n"
	  "       treaty tx watch [OPTION …]\n"
	  "\n"
	  "Print the history of a transaction as it grows, to its end; exits "
	  "with 0\n"
	  "if it is committed, 7 if it is rolled back, 8 when it hangs. "
	  "Without an\n"
	  "XID: what changes among the unfinished ones.\n"
	  "\n"
	  "  --timeout SPAN      stop watching after this time, with exit code 1\n"
	  "  --keep              go on watching when it hangs\n" FILTER_HELP },
	{ "tx retry",
	  "usage: treaty tx retry XID [OPTION …]\n"
	  "       treaty tx retry --all-matching [OPTION …]\n"
	  "\n"
	  "Phase two of all branches, or of one, is tried again at once. One\n"
	  "that hangs is taken up again.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx stop",
	  "usage: treaty tx stop XID [OPTION …]\n"
	  "       treaty tx stop --all-matching [OPTION …]\n"
	  "\n"
	  "Nothing more is sent to the participants until it is resumed. "
	  "Answers\n"
	  "that are under way count.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx resume",
	  "usage: treaty tx resume XID [OPTION …]\n"
	  "       treaty tx resume --all-matching [OPTION …]\n"
	  "\n"
	  "Go on with what was stopped.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx commit",
	  "usage: treaty tx commit XID [OPTION …]\n"
	  "       treaty tx commit --all-matching [OPTION …]\n"
	  "\n"
	  "Commit it on behalf of the program that began it. This is possible\n"
	  "until it is decided.\n"
	  "\n" ORDER_HELP MANY_HELP },
	{ "tx rollback",
	  "usage: treaty tx rollback XID [OPTION …]\n"
	  "       treaty tx rollback --all-matching [OPTION …]\n"
	  "\n"
	  "Roll it back on behalf of the program that began it. This is possible\n"
	  "until it is decided.\n"
	  "\n" ORDER_HELP MANY_HELP },
	{ "tx give-up",
	  "usage: treaty tx give-up XID [OPTION …]\n"
	  "       treaty tx give-up --all-matching [OPTION …]\n"
	  "\n"
	  "What is not finished counts as done from now on, though nobody has\n"
	  "confirmed it: look at the data first.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx delete",
	  "usage: treaty tx delete XID [OPTION …]\n"
	  "       treaty tx delete --all-matching [OPTION …]\n"
	  "\n"
	  "Forget a transaction that hangs or is stopped, with its locks. Its\n"
	  "participants are told nothing.\n"
	  "\n" ORDER_HELP MANY_HELP },
	{ "tx resolve",
	  "usage: treaty tx resolve XID BRANCH WAY [OPTION …]\n"
	  "\n"
	  "Decide about a branch whose undo found rows that somebody else has\n"
	  "changed. Shows them and asks, unless --yes is given.\n"
	  "\n"
	  "WAY is one of\n"
	  "  --give-back         take back only what the branch changed\n"
	  "  --use-undo          put the values from before the branch back\n"
	  "  --keep-current      leave the rows as they are\n"
	  "  --values FILE       write what this JSON says (- reads standard input)\n"
	  "\n" ORDER_HELP },
	{ "saga list",
	  "usage: treaty saga list [OPTION …]\n"
	  "\n"
	  "List unfinished sagas: those that wait for an operator, then the\n"
	  "others, oldest first.\n"
	  "\n" FILTER_HELP PAGE_HELP },
	{ "saga show", "usage: treaty saga show XID\n"
		       "\n"
		       "Show a run: the path it took, its data, its history, "
		       "and what can be\n"
		       "done if it hangs.\n" },
	{ "saga start",
	  "usage: treaty saga start MACHINE [OPTION …]\n"
	  "       treaty saga start --definition FILE [OPTION …]\n"
	  "\n"
	  "Start a run of a state machine, or of a definition of its own.\n"
	  "\n"
	  "  --definition FILE   a JSON document (- reads standard input)\n"
	  "  --version V         of the machine; else the newest\n"
	  "  -k, --key TEXT      business key: the same key again is the same run\n"
	  "  -i, --input FILE    a JSON object to begin with\n"
	  "  --deadline SPAN     undo it after this time: 500ms, 30s, 5m, 2h, 1d\n"
	  "  -w, --wait SPAN     wait this long for its end, up to 60s\n" },
	{ "saga forward",
	  "usage: treaty saga forward XID [--task N --input JSON] [OPTION …]\n"
	  "\n"
	  "Go on now; what hangs is tried again.\n"
	  "\n"
	  "  -t, --task N        this one of its path gets another input\n"
	  "  --input JSON        that one; @FILE reads a file\n" ORDER_HELP },
	{ "saga compensate",
	  "usage: treaty saga compensate XID [OPTION …]\n"
	  "\n"
	  "Undo what was done, including what has succeeded.\n"
	  "\n" ORDER_HELP },
	{ "saga skip",
	  "usage: treaty saga skip XID [--task N] [--result JSON] [OPTION …]\n"
	  "\n"
	  "Take what fails as done, and go on.\n"
	  "\n"
	  "  -t, --task N        only this one of its path\n"
	  "  --result JSON       as if it had answered this; @FILE reads a "
	  "file\n" ORDER_HELP },
	{ "saga complete",
	  "usage: treaty saga complete XID STEP [--result JSON] [OPTION …]\n"
	  "       treaty saga complete XID --task N …\n"
	  "\n"
	  "Answer a step that waits for a person or an event: it is done. The\n"
	  "first answer counts; the same again is harmless.\n"
	  "\n"
	  "  -t, --task N        the number of the step in the saga's path\n"
	  "  --result JSON       the output of the step; @FILE reads a "
	  "file\n" ORDER_HELP },
	{ "saga refuse",
	  "usage: treaty saga refuse XID STEP [--error NAME] [OPTION …]\n"
	  "       treaty saga refuse XID --task N …\n"
	  "\n"
	  "Answer a step that waits for a person or an event: no. What the saga\n"
	  "has done is undone, unless its machine catches the error.\n"
	  "\n"
	  "  -t, --task N        the number of the step in the saga's path\n"
	  "  --error NAME        what the machine catches; else refused\n" ORDER_HELP },
	{ "machine list", "usage: treaty machine list\n"
			  "\n"
			  "List state machines, each version, and how many "
			  "unfinished runs use it.\n" },
	{ "machine show", "usage: treaty machine show NAME [--version V]\n"
			  "\n"
			  "Print its document.\n"
			  "\n"
			  "  --version V         else the newest\n" },
	{ "machine put",
	  "usage: treaty machine put FILE\n"
	  "\n"
	  "Check a document and keep it, so that runs of it can be started.\n"
	  "FILE may be - for standard input.\n" },
	{ "machine drop", "usage: treaty machine drop NAME --version V\n"
			  "\n"
			  "Forget a version that no unfinished run uses.\n"
			  "\n"
			  "  --version V         needed\n" },
	{ "message list", "usage: treaty message list [OPTION …]\n"
			  "\n"
			  "List unfinished messages: those that wait for an "
			  "operator, then the\n"
			  "others, oldest first.\n"
			  "\n" FILTER_HELP PAGE_HELP },
	{ "message show", "usage: treaty message show XID\n"
			  "\n"
			  "Show a message with its deliveries and history.\n" },
	{ "message dead",
	  "usage: treaty message dead [--limit N] [--after CURSOR]\n"
	  "\n"
	  "List dead letters: deliveries that were refused, or given up.\n"
	  "\n"
	  "  -n, --limit N       about this many, up to 1000 (50)\n"
	  "  --after CURSOR      the next page\n" },
	{ "message replay",
	  "usage: treaty message replay XID BRANCH [OPTION …]\n"
	  "\n"
	  "Deliver a dead letter again, now.\n"
	  "\n" ORDER_HELP },
	{ "message give-up",
	  "usage: treaty message give-up XID BRANCH [OPTION …]\n"
	  "\n"
	  "Never deliver a dead letter: it counts as done.\n"
	  "\n" ORDER_HELP },
	{ "lock list",
	  "usage: treaty lock list [OPTION …]\n"
	  "\n"
	  "List row locks, those of the oldest transaction first.\n"
	  "\n"
	  "  --resource ID       only of this resource\n"
	  "  --key TEXT          only with this in the key as it is shown\n"
	  "  --waited-for        only those that somebody waits for\n"
	  "  -n, --limit N       about this many, up to 1000 (50)\n"
	  "  --after CURSOR      the next page\n" },
	{ "lock waits",
	  "usage: treaty lock waits\n"
	  "\n"
	  "List who waits for whom, over which row: the wait-for graph.\n" },
	{ "lock release",
	  "usage: treaty lock release XID BRANCH KEY [OPTION …]\n"
	  "\n"
	  "Let others have a row whose transaction hangs or is stopped: it is "
	  "not\n"
	  "protected any more. KEY is as tx show or lock list show it.\n"
	  "\n" ORDER_HELP },
	{ "agent list",
	  "usage: treaty agent list\n"
	  "\n"
	  "List who is connected, and the origins that are called.\n" },
	{ "agent show",
	  "usage: treaty agent show WHO\n"
	  "\n"
	  "Show an agent in full. WHO is a peer, an application, an instance,\n"
	  "an address or a resource.\n" },
	{ "audit", "usage: treaty audit [OPTION …]\n"
		   "\n"
		   "List what operators did, newest first.\n"
		   "\n"
		   "  --actor WHO         as it is shown: \"user alice\"\n"
		   "  --action WHAT       retry, resolve, login, …\n"
		   "  --xid XID           about this transaction\n"
		   "  --changes           with what each has changed\n"
		   "  -n, --limit N       at most this many, up to 1000 (50)\n"
		   "  --before ID         the next page\n" },
	{ "topic list", "usage: treaty topic list [TOPIC]\n"
			"\n"
			"List the subscribers of a topic, or of all.\n" },
	{ "topic subscribe",
	  "usage: treaty topic subscribe TOPIC SUBSCRIBER TO\n"
	  "\n"
	  "SUBSCRIBER gets what is sent to TOPIC from now on. TO is a URL, or\n"
	  "msg:NAME for what an agent consumes; it replaces an earlier "
	  "one.\n" },
	{ "topic unsubscribe",
	  "usage: treaty topic unsubscribe TOPIC SUBSCRIBER\n"
	  "\n"
	  "SUBSCRIBER gets nothing more, except what is under way.\n" },
	{ "login",
	  "usage: treaty login USER\n"
	  "\n"
	  "Log in. The password is asked for, or is the first line of "
	  "standard\n"
	  "input. One that was made for the first login must be changed: the "
	  "new\n"
	  "one is asked for, too (or is the second line). The session is kept "
	  "in\n"
	  "~/.config/treaty/token until it is over, or treaty logout.\n" },
	{ "password",
	  "usage: treaty password\n"
	  "\n"
	  "Change the password of the user who is logged in; the other sessions\n"
	  "end. The old and the new one are asked for, or are lines of standard\n"
	  "input.\n" },
	{ "logout", "usage: treaty logout\n"
		    "\n"
		    "End the session of treaty login.\n" },
	{ "whoami", "usage: treaty whoami\n"
		    "\n"
		    "Show who is logged in, and what that user may do.\n" },
	{ "user list", "usage: treaty user list\n"
		       "\n"
		       "List who may log in.\n" },
	{ "user add",
	  "usage: treaty user add NAME [OPTION …]\n"
	  "\n"
	  "Make a user. Without --password a one-time password is made and "
	  "shown;\n"
	  "it must be changed at the first login.\n"
	  "\n"
	  "  --role ROLE         viewer, operator or admin (viewer)\n"
	  "  -p, --password      ask for a password, or take a line of "
	  "standard input\n" },
	{ "user set",
	  "usage: treaty user set NAME [OPTION …]\n"
	  "\n"
	  "Change a user, with immediate effect.\n"
	  "\n"
	  "  --role ROLE         viewer, operator or admin\n"
	  "  --disable           no more logins; sessions end\n"
	  "  --enable            logins are possible again\n"
	  "  --reset-password    make a one-time password; sessions end\n"
	  "  -r, --reason TEXT   why; needed, and kept in the audit log\n" },
	{ "user remove", "usage: treaty user remove NAME\n"
			 "\n"
			 "Remove a user, and end the sessions. Tokens that "
			 "were made stay.\n" },
	{ "token list",
	  "usage: treaty token list\n"
	  "\n"
	  "List the API tokens, without the tokens themselves.\n" },
	{ "token create",
	  "usage: treaty token create LABEL --scope SCOPE[,SCOPE] [OPTION …]\n"
	  "\n"
	  "Make an API token for a program. It is shown once, here.\n"
	  "\n"
	  "  --scope SCOPES      read; operate; admin; service: begin, "
	  "register,\n"
	  "                      decide, send, start\n"
	  "  --expires SPAN      e.g. 30d, at most a year; without it: never\n"
	  "  -o, --out FILE      write it to this file (mode 600)\n" },
	{ "token revoke", "usage: treaty token revoke ID\n"
			  "\n"
			  "Revoke an API token, with immediate effect.\n" },
	{ "webhook test", "usage: treaty webhook test\n"
			  "\n"
			  "Send a test to the webhook (webhook_url of treatyd) "
			  "and say what was\n"
			  "answered. Exits 1 if that was not 2xx.\n" },
	{ "group list",
	  "usage: treaty group [list]\n"
	  "\n"
	  "List the coordinators that share a store, which of them leads, and\n"
	  "whether the store commits to a replica.\n" },
	{ "group move", "usage: treaty group move NODE\n"
			"\n"
			"Let another node of the group lead, and wait until it "
			"does.\n" },
	{ "key list",
	  "usage: treaty key list [APPLICATION]\n"
	  "\n"
	  "List the keys of an application (never their secrets), or all\n"
	  "applications that have one or are connected.\n" },
	{ "key create",
	  "usage: treaty key create APPLICATION [OPTION …]\n"
	  "\n"
	  "Make a key by which the agents of an application prove who they "
	  "are;\n"
	  "from then on they must. An application has two at most: make the\n"
	  "second, give it to every process, revoke the first. The secret is\n"
	  "shown once, here.\n"
	  "\n"
	  "  -o, --out FILE      write it there, for nobody else to read\n"
	  "  --resources LIST    only these, with commas: db1,msg:*\n"
	  "  --own-transactions  it may end only what it began itself\n"
	  "  --expires SPAN      valid for this long: 12h, 30d\n"
	  "  -r, --reason TEXT   for the audit log\n" },
	{ "key revoke",
	  "usage: treaty key revoke APPLICATION KEY [--allow-unsigned]\n"
	  "\n"
	  "The key is no longer valid; agents that used it are disconnected at\n"
	  "once. Make another one before you revoke the last one.\n"
	  "\n"
	  "  --allow-unsigned  also the last one: then agents need no key to be\n"
	  "                    this application\n" },
	{ "store check",
	  "usage: treaty store check [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Would treatyd start with this store? Every page and row is checked, "
	  "and\n"
	  "whether the rows contradict each other. Nothing is changed. Exits "
	  "with 1\n"
	  "if there is a problem.\n"
	  "\n"
	  "  --data-dir DIR      the folder of a treatyd that is not running\n" },
	{ "store dump",
	  "usage: treaty store dump [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Print the store as lines of JSON. Passwords, tokens, keys,\n"
	  "participants' URLs and headers, and business data are never in it.\n"
	  "\n"
	  "  --data-dir DIR      the folder of a treatyd that is not running\n"
	  "  --xid XID           only what is about this transaction\n" },
	{ "store compact",
	  "usage: treaty store compact [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Write the file anew, without the gaps that finished transactions "
	  "left.\n"
	  "Needs room for both.\n"
	  "\n"
	  "  --data-dir DIR      the folder of a treatyd that is not running\n" },
	{ "store copy",
	  "usage: treaty store copy FROM TO [--password-file FILE]\n"
	  "\n"
	  "Copy everything into a new store: unfinished work, users, keys, what "
	  "is\n"
	  "finished, and the audit log. FROM and TO are data directories or\n"
	  "databases, postgresql://USER@HOST/DATABASE or mysql://…, and no "
	  "treatyd\n"
	  "may be at work on them. Afterwards start treatyd with TO only.\n"
	  "\n"
	  "  --password-file FILE  of the database's user\n" },
	{ "top",
	  "usage: treaty top [OPTION …]\n"
	  "\n"
	  "A live view of what is unfinished: those that hang first. The keys "
	  "are\n"
	  "shown at the bottom. Without a terminal it is printed once.\n"
	  "\n"
	  "  --hung              begin with only those that wait for an "
	  "operator\n"
	  "  --text TEXT         begin with those with this in their name\n"
	  "  --interval SPAN     between refreshes: 500ms, 2s (1s)\n"
	  "  --once              print it once\n" },
	{ "bench",
	  "usage: treaty bench [OPTION …]\n"
	  "\n"
	  "Measure what a coordinator can do on its machine. This process "
	  "begins\n"
	  "transactions and plays their participants, all named "
	  "treaty-bench; at the\n"
	  "end none may be unfinished, and no lock held. A coordinator that "
	  "others\n"
	  "use is left alone.\n"
	  "\n"
	  "  -m, --mode LIST     empty, at, tcc, xa, message, saga, rollback,\n"
	  "                      hot-row; several with commas, or all (at)\n"
	  "  -c, --clients N     connections (64)\n"
	  "  --in-flight N       transactions of each at the same time (8;\n"
	  "                      with HTTP 1)\n"
	  "  -b, --branches N    of each transaction; steps of a saga (1)\n"
	  "  --rate N            begin so many a second, whether the last ones\n"
	  "                      have ended or not; else as fast as they end\n"
	  "  -d, --duration SPAN  of each mode: 500ms, 30s, 5m (5s)\n"
	  "  --deferred          the begin travels with the first branch\n"
	  "  --unfinished N      beside so many that stay undecided\n"
	  "  --door agents|http|seata  by which interface (agents)\n"
	  "  --listen ADDRESS    HTTP: where treatyd finds the participants\n"
	  "                      (127.0.0.1:7099); its http_targets must allow "
	  "it\n"
	  "  --agents ADDRESS    the agents' door, tcp://host:port or "
	  "ipc:///path;\n"
	  "                      else what the data directory says, else port "
	  "7090\n"
	  "  --seata ADDRESS     the door for Seata's clients, tcp://host:port; "
	  "else\n"
	  "                      what the data directory says\n"
	  "  --agent-key FILE    a key of the application treaty-bench, if it "
	  "needs\n"
	  "                      one: treaty key create treaty-bench --out FILE\n"
	  "  --in-use            also if others use it\n"
	  "  --html FILE         write a page with plots, too\n" },
	{ "status",
	  "usage: treaty status\n"
	  "\n"
	  "Show the coordinator's state and counters, how long things "
	  "take, and\n"
	  "what is unfinished by status and age.\n" },
	{ "ping",
	  "usage: treaty ping\n"
	  "\n"
	  "Exit 0 if the coordinator takes work, 1 if it is starting or\n"
	  "stopping, 4 if it cannot be reached.\n" },
	{ "completion",
	  "usage: treaty completion bash|zsh|fish\n"
	  "\n"
	  "Print completions for the shell.\n"
	  "  in ~/.bashrc:  source <(treaty completion bash)\n"
	  "  in ~/.zshrc, behind compinit:  source <(treaty completion zsh)\n"
	  "  in ~/.config/fish/config.fish:  treaty completion fish | "
	  "source\n" },
};

size_t help_pages(void)
{
	return ARRAY_LEN(pages);
}

const char *help_command(size_t i)
{
	return pages[i].command;
}

const char *help_text(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(pages); i++)
		if (strcmp(pages[i].command, command) == 0)
			return pages[i].text;
	return NULL;
}

void put_about(struct buf *out, const char *text)
{
	const char *p = strstr(text, "\n\n");

	for (p = p ? p + 2 : ""; *p && !strchr(".:;?", *p); p++)
		buf_put_char(out, *p == '\n' ? ' ' : *p);
}

/* "tx": its commands, each with what it is about. */
static void print_group(struct cli *c, const char *group)
{
	size_t len = strlen(group);
	bool any = false;

	for (size_t i = 0; i < ARRAY_LEN(pages) && len > 0; i++) {
		const char *command = pages[i].command;

		if (strncmp(command, group, len) != 0 || command[len] != ' ')
			continue;
		if (!any)
			buf_printf(&c->out, "usage: treaty %s COMMAND …\n\n",
				   group);
		any = true;
		buf_printf(&c->out, "  treaty %-20s ", command);
		put_about(&c->out, pages[i].text);
		buf_put_char(&c->out, '\n');
	}
	if (any)
		buf_printf(&c->out, "\nMore: treaty %s COMMAND --help\n",
			   group);
}

void print_help(struct cli *c, const char *command)
{
	const char *text = help_text(command);

	if (text)
		buf_put_text(&c->out, text);
	else
		print_group(c, command);
}
