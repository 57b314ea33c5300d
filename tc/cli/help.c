#include "tc/cli/help.h"

#include "tc/cli/terms.h"

#define SEATA_RECORD_HELP                                                        \
	"  --time-zone ZONE    the time zone of the Java service, such as UTC\n" \
	"  --accept-lossy      accept values that a Seata client may have rounded\n"

#define ORDER_HELP                                                             \
	"  -r, --reason TEXT   audit log reason (required, or prompted for)\n" \
	"  --revision N        act only on this revision (tx show --json)\n"   \
	"  --dry-run           show what would change, and do nothing\n"       \
	"  -y, --yes           do not ask for confirmation\n"

#define FILTER_HELP                                                                       \
	"  --hung              only those that need attention\n"                          \
	"  --needs-attention   same as --hung\n"                                          \
	"  --late              only overdue ones: phase two, or a saga's\n"               \
	"                      failing step, has outlasted late_after\n"                  \
	"  --overdue           same as --late\n"                                          \
	"  --attention         only those that are --hung or --late\n"                    \
	"  --stopped           only paused ones\n"                                        \
	"  --paused            same as --stopped\n"                                       \
	"  --in-doubt          only those in doubt during a hold\n"                       \
	"  --status STATUS     a name such as RollbackRetrying, or a code; rolled-back\n" \
	"                      includes timeouts\n"                                       \
	"  --kind plain|message|saga\n"                                                   \
	"  --mode AT|TCC|XA|SAGA|MSG  with a branch in this mode\n"                       \
	"  --application NAME  begun by this application\n"                               \
	"  --resource ID       with a branch or saga step on this resource or database\n" \
	"  --name NAME         with this name\n"                                          \
	"  --business-key TEXT  with this business key\n"                                 \
	"  --text TEXT         with this text in the name, application or\n"              \
	"                      business key, or these last digits of the xid\n"           \
	"  --error TEXT        with this text in the last error or rollback reason\n"     \
	"  --min-age SPAN      at least this old: 500ms, 30s, 5m, 2h, 1d\n"               \
	"  --older-than SPAN   same as --min-age\n"                                       \
	"  --max-age SPAN      at most this old\n"                                        \
	"  --newer-than SPAN   same as --max-age\n"                                       \
	"  --incident ID       only those of this incident (treaty status)\n"             \
	"  --since TIME        begun at or after this time: 10s or 2h ago, 14:30,\n"      \
	"                      yesterday, 2026-03-01, 2026-03-01T14:30:00Z\n"             \
	"  --until TIME        begun before this time\n"

#define AUDIT_HELP                                                                         \
	"  --actor ACTOR       only this actor, such as alice or \"token ci\"\n"           \
	"  --action ACTION     only this action: retry, replay, denied, login, …\n"        \
	"  --xid XID           only this transaction: its xid, the last digits of that,\n" \
	"                      or its business key (for jobs, see its history)\n"          \
	"  --since TIME        at or after this time: 10s or 2h ago, 14:30,\n"             \
	"                      yesterday, 2026-03-01, 2026-03-01T14:30:00Z\n"              \
	"  --until TIME        before this time\n"

#define EXPORT_HELP                                                                 \
	"  --format csv|json   default: json for --json or a FILE.json, else csv\n" \
	"  -o, --out FILE      write this file, only if the export is complete\n"

#define MANY_HELP                                                                  \
	"\n"                                                                       \
	"  --all-matching      act on all that match these filters:\n" FILTER_HELP \
	"  -n, --limit N       at most this many, up to 1000 (default: all)\n"

#define PAGE_HELP                                                              \
	"  --finished          list completed ones instead, newest first\n"    \
	"  --completed         same as --finished\n"                           \
	"  --sort number|-number|age  sort order (default: number)\n"          \
	"  -n, --limit N       page size, up to 1000 (default: 50)\n"          \
	"  --after CURSOR      show the next page\n"                           \
	"  --count             print only how many match\n"                    \
	"  --all               show all pages\n"                               \
	"  -q, --quiet         print only xids, one per line\n"

/*
 * The pages also declare the options, for the parser (options.c) and the shells
 * (complete.c). So each option has a row of its own, and the usage names what is
 * no option. In a row, at least two blanks precede the text:
 *
 *   "  -x, --name  text"         a flag, here with a letter
 *   "  --name VALUE  text"       takes a value; a repeat adds to a LIST or SCOPES
 *   "  --name=NAME,…  text"      a flag's second row: its optional list
 *
 * `make reference` generates treaty(1) and docs/reference/cli.md from these pages.
 */
static const struct {
	const char *command;
	const char *text;
} pages[] = {
	{ "",
	  "usage: treaty COMMAND …\n"
	  "\n"
	  "Set up Treaty, and operate its coordinator, treatyd.\n"
	  "\n"
	  "Getting started:\n"
	  "  treaty dev          run a coordinator, an agent and proxies for development\n"
	  "  treaty at install   prepare a database for global transactions\n"
	  "  treaty agent        run phase two, which unlocks or restores rows\n"
	  "  treaty proxy        run a service's proxy for MySQL, MariaDB or PostgreSQL\n"
	  "  treaty doctor       check that a service's setup is safe\n"
	  "\n"
	  "Transactions:\n"
	  "  treaty find         search by business key, name, xid, branch id or error\n"
	  "  treaty tx list      list transactions, hung ones first\n"
	  "  treaty tx show      show branches, errors, dirty rows and "
	  "suggested actions\n"
	  "  treaty tx watch     follow one transaction, or all changes\n"
	  "  treaty tx retry, pause, resume, commit, rollback, force-complete, delete\n"
	  "                      operator actions, on one transaction or in "
	  "bulk\n"
	  "  treaty tx resolve   resolve dirty rows or a heuristic XA outcome\n"
	  "  treaty job          list, show, results, watch, cancel: bulk actions\n"
	  "  treaty saga         list, show, start, resume, compensate, "
	  "skip;\n"
	  "                      complete, reject: answer a waiting step\n"
	  "  treaty machine      list, show, deploy, delete: saga state machines\n"
	  "  treaty message      list, show, cancel, dead, replay, force-complete:\n"
	  "                      messages and dead letters\n"
	  "  treaty topic        list, subscribe, unsubscribe\n"
	  "  treaty lock         list, blockers, waits, release: undecided rows\n"
	  "  treaty run          run a script in one global transaction\n"
	  "\n"
	  "Monitoring:\n"
	  "  treaty status       incidents, counters and latency\n"
	  "  treaty incidents    what is stuck, by cause\n"
	  "  treaty top          interactive live view\n"
	  "  treaty ping         check that the coordinator is ready\n"
	  "  treaty agent list   connected programs and HTTP participants; also: show\n"
	  "  treaty audit        the audit log\n"
	  "  treaty export       transactions, audit: write CSV or JSON\n"
	  "  treaty webhook      test: send a test alert\n"
	  "  treaty bench        measure throughput and latency\n"
	  "\n"
	  "Administration:\n"
	  "  treaty login        log in; see also password, logout, whoami\n"
	  "  treaty user         list, add, set, delete: user accounts\n"
	  "  treaty token        list, create, set, revoke: API tokens\n"
	  "  treaty key          list, create, revoke: application keys\n"
	  "  treaty group        list, move: cluster nodes and leadership\n"
	  "  treaty hold         show, release: the hold after a restore\n"
	  "  treaty store        backup, restore, check, dump, compact, copy, "
	  "unseal\n"
	  "  treaty at check     check a database's tables and privileges for AT mode\n"
	  "  treaty at drain     run a migration while new global transactions are paused\n"
	  "  treaty at uninstall remove capture or a service role; also: resolve\n"
	  "  treaty database     init, rename, adopt: its resource id; purge: old rows\n"
	  "  treaty completion   print shell completions\n"
	  "\n"
	  "Global options:\n"
	  "  -s, --server URL    coordinator URL (default: TREATY_COORDINATOR_URL or\n"
	  "                      TREATY_SERVER, then " SERVER_DEFAULT ")\n"
	  "  --ca-file FILE      CA certificate for HTTPS (TREATY_CA_FILE)\n"
	  "  --cert FILE, --key FILE\n"
	  "                      client certificate for HTTPS (TREATY_CERT, "
	  "TREATY_KEY)\n"
	  "  --token-file FILE   API token (default: TREATY_TOKEN, "
	  "TREATY_TOKEN_FILE,\n"
	  "                      the session of treaty login, then the local "
	  "token)\n"
	  "  --data-dir DIR      read the address and local token from this "
	  "data\n"
	  "                      directory (TREATY_DATA_DIR)\n"
	  "  --json              print the coordinator's JSON response\n"
	  "  --no-color          disable colour (NO_COLOR; always off in "
	  "pipes)\n"
	  "  -h, --help          show help for a command\n"
	  "\n"
	  "Exit status: 0 success, 1 failure or outcome unknown, 2 usage "
	  "error,\n"
	  "3 not found, 4 unreachable, 5 refused, 6 bulk action partly "
	  "refused.\n"
	  "See treaty(1).\n" },
	{ "tx list",
	  "usage: treaty tx list [OPTION …]\n"
	  "\n"
	  "List active transactions. Those that need attention come "
	  "first, then the\n"
	  "others, oldest first.\n"
	  "\n" FILTER_HELP PAGE_HELP "\n"
	  "The columns are xid, status, age, time to the next event, branches, global\n"
	  "locks, name, application, business key and last error. The last line gives the\n"
	  "number of matches and the cursor. --count counts up to 100,000.\n"
	  "\n"
	  "Filters ignore case, and a slash at the end of a resource. --text with a full\n"
	  "xid also finds a completed transaction. A TIME without a zone is local, such as\n"
	  "today or 2026-03-01 14:30; a time of day that is still ahead means yesterday's.\n"
	  "With --finished the age is the duration, and --hung, --late, --stopped,\n"
	  "--in-doubt and --incident are not available.\n" },
	{ "tx show",
	  "usage: treaty tx show XID [OPTION …]\n"
	  "\n"
	  "Show a transaction: its branches, attempts, errors, dirty rows, "
	  "history and\n"
	  "suggested actions. XID may be just the transaction number.\n"
	  "\n"
	  "  --undo DSN|@FILE    also show its undo records in this database, "
	  "written\n"
	  "                      by agents or Seata clients; put a DSN that "
	  "contains\n"
	  "                      a password in a file\n" SEATA_RECORD_HELP "\n"
	  "The output also says why the transaction waits, and lists its global locks. For\n"
	  "a dirty row it has the before image, after image and current value of each\n"
	  "column that differs.\n"
	  "\n"
	  "--undo takes an agent's DSN, such as mysql://USER:PASSWORD@HOST/DATABASE, and\n"
	  "reads undo_log, treaty_undo_log or seata_undo_log. A Seata client's record\n"
	  "needs the jackson, fastjson or json serializer; if its undo has failed, the\n"
	  "dirty rows are shown too. ZONE is a name or an offset, such as +08:00; in\n"
	  "ZONE,ZONE the second is that of the service's MySQL connections.\n" },
	{ "tx watch",
	  "usage: treaty tx watch XID [OPTION …]\n"
	  "       treaty tx watch [OPTION …]\n"
	  "\n"
	  "Follow a transaction until it completes. Exits with 0 "
	  "if it commits, 7 if it\n"
	  "rolls back and 8 if it needs attention. Without an XID, "
	  "prints status changes\n"
	  "of all active transactions.\n"
	  "\n"
	  "  --timeout SPAN      stop watching after this time, "
	  "with exit status 1\n"
	  "  --keep              keep watching when it needs "
	  "attention\n" FILTER_HELP "\n"
	  "The exit status is 1 if the transaction is force-completed or deleted.\n"
	  "Without an XID, the command watches the oldest 1000 that match. If the\n"
	  "coordinator goes down, it retries until that is back. With --json, each change\n"
	  "is one line with the whole transaction.\n" },
	{ "tx retry",
	  "usage: treaty tx retry XID [OPTION …]\n"
	  "       treaty tx retry --all-matching [OPTION …]\n"
	  "\n"
	  "Retry phase two immediately. This also restarts the retries of a "
	  "hung\n"
	  "transaction.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx stop",
	  "usage: treaty tx stop XID [OPTION …]\n"
	  "       treaty tx stop --all-matching [OPTION …]\n"
	  "\n"
	  "Pause a transaction. Nothing is sent to its participants until it "
	  "is resumed;\n"
	  "responses to requests in flight are still applied.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx resume",
	  "usage: treaty tx resume XID [OPTION …]\n"
	  "       treaty tx resume --all-matching [OPTION …]\n"
	  "\n"
	  "Resume a paused transaction.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx commit", "usage: treaty tx commit XID [OPTION …]\n"
		       "       treaty tx commit --all-matching [OPTION …]\n"
		       "\n"
		       "Commit an undecided transaction. Acts for the "
		       "application that began it,\n"
		       "which may have done only part of its work.\n"
		       "\n" ORDER_HELP MANY_HELP "\n"
		       "A decision cannot be changed.\n" },
	{ "tx rollback", "usage: treaty tx rollback XID [OPTION …]\n"
			 "       treaty tx rollback --all-matching [OPTION …]\n"
			 "\n"
			 "Roll back an undecided transaction. Acts for the "
			 "application that began it.\n"
			 "\n" ORDER_HELP MANY_HELP },
	{ "tx give-up",
	  "usage: treaty tx give-up XID [OPTION …]\n"
	  "       treaty tx give-up --all-matching [OPTION …]\n"
	  "\n"
	  "Force-complete a transaction. Its remaining branches count as done "
	  "without\n"
	  "confirmation, and its locks in the coordinator are released. Read the warnings\n"
	  "of --dry-run before you do any work by hand: it may be done already, or later.\n"
	  "An XA branch stays prepared and keeps its locks in the database, until an agent\n"
	  "or the statement that the preview shows ends it.\n"
	  "Rows under capture stay locked until an agent applies the decision. If one is\n"
	  "dirty, they stay changed and locked until `treaty at resolve` ends them, so use\n"
	  "`treaty tx resolve` instead.\n"
	  "\n"
	  "  -b, --branch BRANCH  only this branch\n" ORDER_HELP MANY_HELP },
	{ "tx delete",
	  "usage: treaty tx delete XID [OPTION …]\n"
	  "       treaty tx delete --all-matching [OPTION …]\n"
	  "\n"
	  "Delete a hung or paused transaction. Its locks are "
	  "released, and its\n"
	  "participants are not notified.\n"
	  "\n" ORDER_HELP MANY_HELP "\n"
	  "The participants keep whatever they hold. Rows under capture and prepared XA\n"
	  "branches still follow the decision when an agent finds them, so do not redo or\n"
	  "undo their work by hand. If a captured row is dirty, the rows in its database\n"
	  "stay changed and locked, so use `treaty tx resolve` instead.\n" },
	{ "tx resolve",
	  "usage: treaty tx resolve XID BRANCH RESOLUTION [OPTION …]\n"
	  "       treaty tx resolve --all-matching --incident ID RESOLUTION [OPTION …]\n"
	  "\n"
	  "Resolve dirty rows or a heuristic XA outcome. Shows what else is rolled back in\n"
	  "any case, then the rows that changed outside Treaty with the NEW VALUE that the\n"
	  "resolution will write, and asks for confirmation, unless --yes is given. A value\n"
	  "that its column would not hold as typed is refused.\n"
	  "\n"
	  "RESOLUTION is one of\n"
	  "  --give-back         revert only the branch's own change\n"
	  "  --give-back=COL,…   the same for these columns; the others are kept\n"
	  "  --use-undo          restore the before image\n"
	  "  --revert            same as --give-back\n"
	  "  --restore           same as --use-undo\n"
	  "  --keep-current      keep the dirty rows as they are, and restore the others\n"
	  "                      (the only choice for XA)\n"
	  "  --values FILE       write the values in this JSON file (- for "
	  "stdin)\n"
	  "\n"
	  "  --all-matching      every dirty branch of one incident; not with --values\n"
	  "  --incident ID       that incident, as treaty incidents prints it\n"
	  "  --wait SPAN         for the agent's result (default: 30s); 0 does not wait\n"
	  "\n"
	  "A Seata client's AT branch is repaired directly in its database:\n"
	  "  --undo DSN|@FILE    the service's database\n" SEATA_RECORD_HELP
	  "  --seen ID           only if the rows are as tx show --undo printed them\n"
	  "\n" ORDER_HELP "\n"
	  "The exit status is 0 if the branch has completed, 8 if it needs attention again,\n"
	  "and 1 if the result is not known yet. For an incident, 6 means that some\n"
	  "branches are not resolved.\n"
	  "\n"
	  "--give-back computes from the row as it is under its lock. Any other resolution\n"
	  "applies only to the values shown: a row that changes again stays dirty. If there\n"
	  "are too many dirty rows to list, it applies to all of them. --values makes that\n"
	  "check only where the file gives \"seen\".\n"
	  "\n"
	  "--give-back keeps later writes: with before image 10000, after image 9940 and\n"
	  "current value 77, it writes 137, shown as NEW VALUE. COL may be TABLE.COLUMN.\n"
	  "Without a list it computes every numeric column, even a status or a version,\n"
	  "restores other columns that only the branch wrote, and keeps those that were\n"
	  "written again, such as updated_at. It refuses floating-point and NULL values,\n"
	  "and a result that does not fit the column.\n"
	  "\n"
	  "For XA, --keep-current marks the branch as done, so repair the data first. The\n"
	  "format of --values is in treaty(1); reading stdin requires --yes. With --undo,\n"
	  "the command repairs the rows and deletes the undo record in one local\n"
	  "transaction, and then retries the branch.\n" },
	{ "saga list",
	  "usage: treaty saga list [OPTION …]\n"
	  "\n"
	  "List active sagas. Those that need attention come "
	  "first, then the others,\n"
	  "oldest first.\n"
	  "\n" FILTER_HELP PAGE_HELP "\n"
	  "The list also shows each saga's machine, version and business key.\n" },
	{ "saga show",
	  "usage: treaty saga show XID\n"
	  "\n"
	  "Show a saga: its tasks, data, history and suggested actions.\n" },
	{ "saga start",
	  "usage: treaty saga start MACHINE [OPTION …]\n"
	  "       treaty saga start --definition FILE [OPTION …]\n"
	  "\n"
	  "Start a saga. It runs a deployed state machine or an inline "
	  "definition.\n"
	  "\n"
	  "  --definition FILE   inline definition, in JSON (- for stdin)\n"
	  "  --version V         version of the machine (default: the newest)\n"
	  "  -k, --key TEXT      business key; repeating a key returns the "
	  "same saga\n"
	  "  -i, --input FILE    initial data, a JSON object\n"
	  "  --deadline SPAN     compensate after this time: 500ms, 30s, 5m, "
	  "2h, 1d\n"
	  "  -w, --wait SPAN     wait up to this long for the saga to end (at "
	  "most 60s)\n" },
	{ "saga forward",
	  "usage: treaty saga forward XID [--task N --input JSON] [OPTION …]\n"
	  "\n"
	  "Retry a saga's failing steps or compensations now.\n"
	  "\n"
	  "  -t, --task N        the task whose input is replaced\n"
	  "  --input JSON        its new input; @FILE reads a "
	  "file\n" ORDER_HELP },
	{ "saga compensate", "usage: treaty saga compensate XID [OPTION …]\n"
			     "\n"
			     "Roll back a saga by compensating its steps.\n"
			     "\n" ORDER_HELP },
	{ "saga skip",
	  "usage: treaty saga skip XID [--task N] [--result JSON] [OPTION …]\n"
	  "\n"
	  "Mark a saga's failing tasks as done and continue.\n"
	  "\n"
	  "  -t, --task N        only this task\n"
	  "  --result JSON       use this as the task's result; @FILE reads a "
	  "file\n" ORDER_HELP },
	{ "saga complete",
	  "usage: treaty saga complete XID STEP [--result JSON] [OPTION …]\n"
	  "       treaty saga complete XID --task N …\n"
	  "       treaty saga complete --business-key KEY STEP …\n"
	  "\n"
	  "Complete a waiting step, such as an approval. The first answer "
	  "stands;\n"
	  "repeating it is harmless.\n"
	  "\n"
	  "  -t, --task N        the step's task number, as in saga show\n"
	  "  --business-key KEY  find the saga by its key, in place of XID\n"
	  "  --machine NAME      the saga's machine, if several have that key\n"
	  "  --result JSON       the step's output; @FILE reads a "
	  "file\n" ORDER_HELP "\n"
	  "A different second answer is refused. An answer to a step that the saga has not\n"
	  "reached yet is kept until it does.\n" },
	{ "saga refuse",
	  "usage: treaty saga refuse XID STEP [--error NAME] [OPTION …]\n"
	  "       treaty saga refuse XID --task N …\n"
	  "       treaty saga refuse --business-key KEY STEP …\n"
	  "\n"
	  "Refuse a waiting step, such as an approval. The saga compensates,\n"
	  "unless its machine catches the error.\n"
	  "\n"
	  "  -t, --task N        the step's task number, as in saga show\n"
	  "  --business-key KEY  find the saga by its key, in place of XID\n"
	  "  --machine NAME      the saga's machine, if several have that key\n"
	  "  --error NAME        error name for the machine to catch (default: "
	  "refused)\n" ORDER_HELP },
	{ "machine list", "usage: treaty machine list\n"
			  "\n"
			  "List state machines. Shows each version and its "
			  "number of active sagas.\n" },
	{ "machine show",
	  "usage: treaty machine show NAME [--version V]\n"
	  "\n"
	  "Print a state machine's definition.\n"
	  "\n"
	  "  --version V         version to print (default: the newest)\n" },
	{ "machine put",
	  "usage: treaty machine put FILE\n"
	  "\n"
	  "Validate and deploy a state machine. FILE may be - for stdin.\n"
	  "\n"
	  "Deploying an identical definition again is harmless; a different one with the\n"
	  "same version is refused.\n" },
	{ "machine drop",
	  "usage: treaty machine drop NAME --version V\n"
	  "\n"
	  "Delete a version of a state machine. No active saga may be using "
	  "it.\n"
	  "\n"
	  "  --version V         version to delete (required)\n" },
	{ "message list", "usage: treaty message list [OPTION …]\n"
			  "\n"
			  "List active messages. Those that need attention "
			  "come first, then the others,\n"
			  "oldest first.\n"
			  "\n" FILTER_HELP PAGE_HELP },
	{ "message show", "usage: treaty message show XID\n"
			  "\n"
			  "Show a message with its deliveries and history.\n" },
	{ "message dead",
	  "usage: treaty message dead [--limit N] [--after CURSOR]\n"
	  "\n"
	  "List dead letters: deliveries that were refused or ran out of "
	  "attempts.\n"
	  "\n"
	  "  -n, --limit N       approximate page size, up to 1000 (default: "
	  "50)\n"
	  "  --after CURSOR      show the next page\n"
	  "\n"
	  "The list includes the deliveries of plain transactions.\n" },
	{ "message cancel",
	  "usage: treaty message cancel XID [OPTION …]\n"
	  "\n"
	  "Cancel a message before any of its deliveries is due.\n"
	  "\n"
	  "  --remaining         cancel only the deliveries that are not due yet\n"
	  "  --reason TEXT       why, for the history\n"
	  "\n"
	  "--remaining also cancels the deliveries behind those. The audit log records the\n"
	  "reason too.\n" },
	{ "message replay",
	  "usage: treaty message replay XID BRANCH [OPTION …]\n"
	  "\n"
	  "Redeliver a dead letter now.\n"
	  "\n" ORDER_HELP },
	{ "message give-up",
	  "usage: treaty message give-up XID BRANCH [OPTION …]\n"
	  "\n"
	  "Force-complete a dead letter without delivering it.\n"
	  "\n" ORDER_HELP },
	{ "lock list",
	  "usage: treaty lock list [OPTION …]\n"
	  "\n"
	  "List global locks, oldest transaction first.\n"
	  "\n"
	  "  --resource ID       only locks on this resource\n"
	  "  --key TEXT          only keys that contain this text\n"
	  "  --waited-for        only locks that have waiters\n"
	  "  -n, --limit N       approximate page size, up to 1000 (default: "
	  "50)\n"
	  "  --after CURSOR      show the next page\n"
	  "\n"
	  "A shared lock has one line per holder.\n" },
	{ "lock blockers",
	  "usage: treaty lock blockers [OPTION …]\n"
	  "\n"
	  "List the lock holders that block other transactions, or have done so, by how\n"
	  "many they have blocked.\n"
	  "\n"
	  "  -n, --limit N       at most N (default 50)\n"
	  "\n"
	  "`treaty tx show` prints the same for one holder.\n" },
	{ "lock waits",
	  "usage: treaty lock waits\n"
	  "\n"
	  "List lock waits: the edges of the wait-for graph.\n"
	  "\n"
	  "Each line has the waiter, its blocker, the row, the time waited and the time\n"
	  "left. A second table has the sessions that wait in a database under capture.\n"
	  "A third has the transactions that wait for a database's own locks.\n" },
	{ "lock release",
	  "usage: treaty lock release XID BRANCH KEY [OPTION …]\n"
	  "\n"
	  "Release a lock of a hung or paused transaction. Other transactions "
	  "can then\n"
	  "change the row. Write KEY as tx show or lock list prints it.\n"
	  "A lock under capture is refused; `treaty at resolve` frees those.\n"
	  "\n" ORDER_HELP },
	{ "agent list",
	  "usage: treaty agent list\n"
	  "\n"
	  "List connected programs and HTTP participants. The list calls each program an\n"
	  "agent: treaty agent, a proxy, a relay, or a service with libtreaty.\n"
	  "\n"
	  "The state is healthy, unknown (it has not answered a command yet), failing (the\n"
	  "last error is shown) or unresponsive. WAITING counts the transactions that wait\n"
	  "for the agent's resources. Further tables list the resources without an agent,\n"
	  "and the agents that disconnected in the last 24 hours.\n" },
	{ "agent show",
	  "usage: treaty agent show NAME\n"
	  "\n"
	  "Show an agent's details. NAME is a peer, application, "
	  "instance, address or\n"
	  "resource. Exits with 3 if none is connected, and then shows those that were.\n" },
	{ "agent run",
	  "usage: treaty agent [run] --database URL --coordinator ADDRESS [OPTION …]\n"
	  "\n"
	  "Run phase two, which unlocks rows after a commit and restores them after a\n"
	  "rollback. The agent serves all services of its databases, and their SQL does not\n"
	  "pass through it. Run two for availability. Under capture, its role must be in\n"
	  "`treaty at install --grant`. It takes the settings of treaty-proxy(8), and\n"
	  "ignores those of listeners.\n"
	  "\n"
	  "  --database URL      postgresql://USER@HOST:PORT/NAME or mysql://…; repeatable\n"
	  "  --password-file FILE  password for each URL that has none\n"
	  "  --coordinator ADDRESS  treatyd's address for agents: tcp://127.0.0.1:7090\n"
	  "  --application NAME  name towards treatyd (default: treaty-agent)\n"
	  "  --key-file FILE     that application's key, if treatyd requires one\n"
	  "  --metrics-listen ADDRESS  serve /metrics, /healthz and /readyz there\n"
	  "  -c, --config FILE   read settings from a file; options override it\n"
	  "  --check-config      validate the settings and exit\n"
	  "\n"
	  "Exit status: 0 after SIGTERM or SIGINT; 2 if the settings are wrong.\n" },
	{ "audit",
	  "usage: treaty audit [OPTION …]\n"
	  "\n"
	  "Show the audit log, newest entry first.\n"
	  "\n" AUDIT_HELP "  --changes           show each change in full\n"
	  "  -n, --limit N       page size, up to 1000 (default: 50)\n"
	  "  --before ID         show the next page\n" },
	{ "find",
	  "usage: treaty find TEXT [OPTION …]\n"
	  "\n"
	  "Search active and completed transactions. TEXT is an xid, at least three of its\n"
	  "last digits, a business key or its last word, a name, a branch id or part of an\n"
	  "error, in any case. Exits with 3 if nothing matches.\n"
	  "\n"
	  "  -n, --limit N       page size, up to 1000 (default: 50)\n"
	  "  --after CURSOR      show the next page\n"
	  "  -q, --quiet         print only xids, one per line\n"
	  "\n"
	  "TEXT may also be part of a key, name or application. If nothing matches, the\n"
	  "command says how far back the archive reaches. The table also lists the holders\n"
	  "of locks whose key contains TEXT; with --quiet or --json, use `treaty lock list`.\n" },
	{ "export transactions",
	  "usage: treaty export transactions [OPTION …]\n"
	  "\n"
	  "Export active and completed transactions, newest first. Exits with 1 if the\n"
	  "export is incomplete.\n"
	  "\n" EXPORT_HELP "  --active            only active ones\n"
	  "  --finished          only completed ones\n" FILTER_HELP "\n"
	  "The default output is stdout, which must not be a terminal. The formats are in\n"
	  "docs/operate/console.md.\n" },
	{ "export audit",
	  "usage: treaty export audit [OPTION …]\n"
	  "\n"
	  "Export the audit log, newest entry first. Exits with 1 if the export is\n"
	  "incomplete.\n"
	  "\n" EXPORT_HELP AUDIT_HELP "\n"
	  "The default output is stdout, which must not be a terminal.\n" },
	{ "topic list", "usage: treaty topic list [TOPIC]\n"
			"\n"
			"List the subscribers of one topic or all topics.\n" },
	{ "topic subscribe",
	  "usage: treaty topic subscribe TOPIC SUBSCRIBER TO\n"
	  "\n"
	  "Subscribe to a topic. TO is a URL, or msg:NAME for an agent's "
	  "consumer; it\n"
	  "replaces the subscriber's previous destination.\n" },
	{ "topic unsubscribe",
	  "usage: treaty topic unsubscribe TOPIC SUBSCRIBER\n"
	  "\n"
	  "Unsubscribe from a topic. Pending deliveries are still made.\n" },
	{ "login",
	  "usage: treaty login USER\n"
	  "\n"
	  "Log in. Prompts for the password, or reads it from the "
	  "first line of stdin.\n"
	  "A one-time password must be changed: the new one is "
	  "prompted for, or read\n"
	  "from the second line. The session is kept in "
	  "~/.config/treaty/token until it\n"
	  "expires or you run treaty logout.\n"
	  "\n"
	  "That file has mode 600, and one session per coordinator. A session ends after\n"
	  "30 idle minutes or after 12 hours; it survives a restart and a failover.\n" },
	{ "password",
	  "usage: treaty password\n"
	  "\n"
	  "Change your password and end your other sessions. Prompts for the "
	  "current and\n"
	  "the new password, or reads them as lines from stdin.\n" },
	{ "logout", "usage: treaty logout\n"
		    "\n"
		    "End the session that treaty login started.\n" },
	{ "whoami", "usage: treaty whoami\n"
		    "\n"
		    "Show the current identity and its permissions.\n" },
	{ "user list", "usage: treaty user list\n"
		       "\n"
		       "List users.\n" },
	{ "user add",
	  "usage: treaty user add NAME [OPTION …]\n"
	  "\n"
	  "Create a user. Without --password, prints a one-time password that "
	  "must be\n"
	  "changed at the first login.\n"
	  "\n"
	  "  --role ROLE         viewer, operator or admin (default: viewer)\n"
	  "  -p, --password      prompt for a password, or read it from "
	  "stdin\n"
	  "  -r, --reason TEXT   reason for the audit log\n" },
	{ "user set",
	  "usage: treaty user set NAME [OPTION …]\n"
	  "\n"
	  "Change a user, with immediate effect.\n"
	  "\n"
	  "  --role ROLE         viewer, operator or admin\n"
	  "  --disable           block logins and end the user's sessions\n"
	  "  --enable            allow logins again\n"
	  "  --reset-password    issue a one-time password and end the user's "
	  "sessions\n"
	  "  -r, --reason TEXT   reason for the audit log\n" },
	{ "user remove",
	  "usage: treaty user remove NAME [--reason TEXT]\n"
	  "\n"
	  "Remove a user and end their sessions. Tokens that "
	  "they created stay valid.\n"
	  "\n"
	  "  -r, --reason TEXT   reason for the audit log\n"
	  "\n"
	  "For a single sign-on user, oidc:NAME, this only ends the sessions. The last\n"
	  "admin cannot be removed, disabled or given another role.\n" },
	{ "token list", "usage: treaty token list\n"
			"\n"
			"List API tokens, without their secrets.\n" },
	{ "token create",
	  "usage: treaty token create LABEL --scope SCOPE[,SCOPE] [OPTION …]\n"
	  "\n"
	  "Create an API token. It is shown only once.\n"
	  "\n"
	  "  --scope SCOPES      service, backoffice, metrics, read, operate or admin\n"
	  "  --expires SPAN      lifetime, such as 30d; at most a year "
	  "(default: never)\n"
	  "  -o, --out FILE      write the token to this file (mode 600)\n"
	  "  -r, --reason TEXT   reason for the audit log\n"
	  "\n"
	  "The token is alone on stdout. --out replaces the file's contents.\n"
	  "\n"
	  "A token of scope service reads and steers only the work that was begun under\n"
	  "its LABEL, so give each service its own, and keep it when you rotate the token.\n"
	  "backoffice reaches the work of all services, and metrics reads only /metrics.\n" },
	{ "token set",
	  "usage: treaty token set ID --scope SCOPE[,SCOPE] [--reason TEXT]\n"
	  "\n"
	  "Replace the scopes of an API token, with immediate effect.\n"
	  "\n"
	  "  --scope SCOPES      as for token create\n"
	  "  -r, --reason TEXT   reason for the audit log\n" },
	{ "token revoke", "usage: treaty token revoke ID [--reason TEXT]\n"
			  "\n"
			  "Revoke an API token, with immediate effect.\n"
			  "\n"
			  "  -r, --reason TEXT   reason for the audit log\n" },
	{ "webhook test", "usage: treaty webhook test\n"
			  "\n"
			  "Send a test alert to webhook_url. Prints the "
			  "response, and exits with 1 unless\n"
			  "its status is 2xx.\n" },
	{ "group list",
	  "usage: treaty group [list]\n"
	  "\n"
	  "List the cluster's nodes. Also shows the leader, and "
	  "whether the store commits\n"
	  "to a replica.\n"
	  "\n"
	  "The list says when each node was last seen. A standby answers this command\n"
	  "itself, without authentication; other commands follow its redirect to the\n"
	  "leader. See docs/operate/high-availability.md.\n" },
	{ "group move",
	  "usage: treaty group move NODE\n"
	  "\n"
	  "Transfer leadership to another node. Waits until that "
	  "node is the leader.\n"
	  "\n"
	  "Active transactions continue there, and agents reconnect automatically.\n" },
	{ "job list", "usage: treaty job list\n"
		      "\n"
		      "List the jobs of bulk actions, newest first.\n" },
	{ "job show", "usage: treaty job show ID\n"
		      "\n"
		      "Show a job's action, filter and progress.\n" },
	{ "job results",
	  "usage: treaty job results ID [OPTION …]\n"
	  "\n"
	  "List a job's result for each transaction.\n"
	  "\n"
	  "  --outcome done|refused|skipped|pending|cancelled\n"
	  "  -n, --limit N       page size, up to 1000 (default: 50)\n"
	  "  --after CURSOR      show the next page\n"
	  "  --all               show all pages\n" },
	{ "job watch",
	  "usage: treaty job watch ID\n"
	  "\n"
	  "Follow a job until it ends. Exits with 6 if it was cancelled or a\n"
	  "transaction was refused. Control-C leaves the job running.\n"
	  "\n"
	  "The command waits up to 30 seconds for a coordinator that restarts.\n" },
	{ "job cancel", "usage: treaty job cancel ID [OPTION …]\n"
			"\n"
			"Cancel a job. What it has done stays done.\n"
			"\n"
			"  -r, --reason TEXT   audit log reason\n"
			"\n"
			"Exits with 5 if the job has already completed.\n" },
	{ "hold show",
	  "usage: treaty hold [show]\n"
	  "\n"
	  "Show the hold after a restore, and list the transactions in doubt.\n"
	  "\n"
	  "During a hold no transaction begins or times out, and no saga makes a call.\n"
	  "`treaty tx commit` and `treaty tx rollback` decide a transaction or saga in\n"
	  "doubt. See docs/operate/backup.md.\n" },
	{ "hold release",
	  "usage: treaty hold release [OPTION …]\n"
	  "\n"
	  "Release the hold after a restore. Transactions begin and time out again, and\n"
	  "sagas continue, so first decide those that are in doubt.\n"
	  "\n"
	  "  -r, --reason TEXT   audit log reason (required, or prompted for)\n"
	  "  --dry-run           show what would change, and do nothing\n"
	  "  -y, --yes           do not ask for confirmation\n" },
	{ "key list", "usage: treaty key list [APPLICATION]\n"
		      "\n"
		      "List an application's keys, without their secrets. "
		      "Without APPLICATION, lists\n"
		      "the applications that have a key or are connected.\n" },
	{ "key create",
	  "usage: treaty key create APPLICATION [OPTION …]\n"
	  "\n"
	  "Create an application key. Once any key exists, a program without one is\n"
	  "refused when it next connects. So the first key lists the connected programs,\n"
	  "and asks for confirmation; key revoke --allow-unsigned takes it back. The\n"
	  "secret is shown only once. An application has at most two keys; to rotate,\n"
	  "create the second, deploy it to every process, then revoke the first.\n"
	  "\n"
	  "  -o, --out FILE      write the key to this file (mode 600)\n"
	  "  --resources LIST    allow only these resources: db1,msg:*\n"
	  "  --backoffice        let it read and steer the work of all services\n"
	  "  --own-transactions  let it report only its own branches\n"
	  "  --expires SPAN      lifetime: 12h, 30d\n"
	  "  -r, --reason TEXT   reason for the audit log\n"
	  "  -y, --yes           do not ask for confirmation\n"
	  "\n"
	  "Rotation needs no restart if processes read the key from key_file or\n"
	  "TREATY_KEY_FILE. The file of --out must not exist: write a new one and rename\n"
	  "it into place. The lifetime is at most a year.\n"
	  "\n"
	  "--resources lists the names, or prefixes that end in *, which the application\n"
	  "may offer, register, subscribe to and lock (default: all). With\n"
	  "--resources or --own-transactions, it cannot deploy or delete saga definitions.\n"
	  "\n"
	  "Without --backoffice, a key reads and steers only the work that was begun by\n"
	  "its APPLICATION, or by a token with that label.\n" },
	{ "key revoke",
	  "usage: treaty key revoke APPLICATION KEY [OPTION …]\n"
	  "\n"
	  "Revoke an application key. Agents that use it are disconnected "
	  "immediately.\n"
	  "Create a replacement before you revoke the last key.\n"
	  "\n"
	  "  --allow-unsigned    if it is the application's last key, let any agent\n"
	  "                      act as this application\n"
	  "  -r, --reason TEXT   reason for the audit log\n"
	  "\n"
	  "While agents_auth is optional, the last key of all applications needs\n"
	  "--allow-unsigned, because every program is admitted again without it.\n" },
	{ "store backup",
	  "usage: treaty store backup FROM TO [--password-file FILE]\n"
	  "\n"
	  "Back up a store while its treatyd runs. FROM is a data directory or a database\n"
	  "URL. TO is a new or empty directory; it will hold credentials, so only its\n"
	  "owner can read it.\n"
	  "\n"
	  "  --password-file FILE  password of the database user\n"
	  "\n"
	  "FROM is only read, and its treatyd may also be stopped. The backup has all that\n"
	  "was acknowledged before the command began, and is verified as at a start.\n" },
	{ "store restore",
	  "usage: treaty store restore FROM TO [--password-file FILE]\n"
	  "\n"
	  "Restore a backup into an empty store. FROM is the backup, and TO a data\n"
	  "directory or a database URL. Stop every treatyd of the old store first. The\n"
	  "restored coordinator starts on hold; see treaty hold.\n"
	  "\n"
	  "  --password-file FILE  password of the database user\n"
	  "\n"
	  "The backup is only read. A restore into a database needs room for a copy in\n"
	  "TMPDIR (default: /var/tmp). See docs/operate/backup.md.\n" },
	{ "database init",
	  "usage: treaty database init DSN|@FILE\n"
	  "\n"
	  "Store a database's resource id in it, unless it has one, and print the id.\n"
	  "Agents do this themselves if they may create tables.\n"
	  "\n"
	  "See docs/operate/failover.md.\n" },
	{ "database rename",
	  "usage: treaty database rename DSN|@FILE\n"
	  "\n"
	  "Give a copy of a database a resource id of its own, and print it. Never rename\n"
	  "a database with open branches: their locks and rollbacks keep the old id.\n" },
	{ "database adopt",
	  "usage: treaty database adopt DSN|@FILE [--resource NAME]\n"
	  "\n"
	  "Declare that this server has replaced the database's former servers for good.\n"
	  "It accepts writes, and a branch that it lacks counts as rolled back.\n"
	  "\n"
	  "  --resource NAME     the agents' setting resource, if they have one\n" },
	{ "database purge",
	  "usage: treaty database purge DSN|@FILE --older-than TIME [OPTION …]\n"
	  "\n"
	  "Delete the old rows of the barrier and of Once, in small portions.\n"
	  "A purged operation can run again. So the command exits with 5 if TIME is under\n"
	  "7d, if it reaches an unfinished transaction or a dead letter, or if the\n"
	  "coordinator cannot be asked or is on hold.\n"
	  "\n"
	  "  --older-than TIME   the age of the rows, such as 30d; at most 365d\n"
	  "  --tables LIST       NAME or SCHEMA.NAME, separated by commas (default:\n"
	  "                      barrier,treaty_calls); a barrier includes its results\n"
	  "  --dry-run           check TIME and count the rows, but delete nothing\n"
	  "  --force             accept any TIME, and do not ask the coordinator\n"
	  "\n"
	  "See docs/reference/barrier.md.\n" },
	{ "doctor",
	  "usage: treaty doctor [DSN|@FILE …] [--ignore LIST]\n"
	  "\n"
	  "Check that a service's setup is safe: its environment, the coordinator and\n"
	  "each database of AT mode. Run it in the service's environment, with the\n"
	  "service's own URLs, also through a pooler or treaty-proxy. It changes no data.\n"
	  "\n"
	  "Each line is ok, a warning, a problem with its fix, or not checked with the\n"
	  "reason. Exits with 9 on a problem. To check treatyd's settings too, add\n"
	  "--data-dir, or --token-file with a token of scope admin.\n"
	  "\n"
	  "  --ignore LIST       codes that do not count, separated by commas\n"
	  "\n"
	  "See docs/operate/doctor.md.\n" },
	{ "at check",
	  "usage: treaty at check DSN|@FILE [OPTION …]\n"
	  "\n"
	  "Report which writes AT mode protects on each table of a service's database,\n"
	  "and which privileges the DSN's user lacks. Only reads, and needs no\n"
	  "coordinator. Exits with 9 if a write is refused or a privilege is missing.\n"
	  "Under capture, it lists each table that is not covered, and the transactions\n"
	  "that hold rows. The findings of treaty doctor are only warnings here.\n"
	  "\n"
	  "On MySQL and MariaDB, a table that `treaty at install --tables` has left out is\n"
	  "unlisted: global transactions cannot write it. That changes the exit status\n"
	  "only if --tables names it here.\n"
	  "\n"
	  "  --tables LIST       only these tables, separated by commas\n"
	  "  --trust-tables LIST  those passed to treaty_at_trust_table()\n"
	  "  --trust-functions LIST  those passed to treaty_at_trust_function()\n"
	  "  --undo-table NAME   the service's option undo_table\n"
	  "  --strict            also exit with 9 if a write is only partly protected\n"
	  "\n"
	  "See docs/operate/doctor.md.\n" },
	{ "at install",
	  "usage: treaty at install DSN|@FILE [OPTION …]\n"
	  "       treaty at install --sql [OPTION …]\n"
	  "\n"
	  "Set up capture in a live PostgreSQL database. Triggers then record the rows\n"
	  "of global transactions, and make every other writer wait for them. The DSN\n"
	  "names the admin role. Run it again to upgrade or repair the installation,\n"
	  "or to change a list; a list that is not given stays.\n"
	  "\n"
	  "Reads in a global transaction wait for undecided rows, so old rows are kept\n"
	  "for up to two minutes. Give --service-role for each service that connects\n"
	  "directly.\n"
	  "\n"
	  "MySQL and MariaDB take only --service-role, --tables and --wait. Each login's\n"
	  "write privileges in the database move into a role that only Treaty's\n"
	  "connections activate. A login with open sessions is refused, with exit\n"
	  "status 5.\n"
	  "\n"
	  "  --service-role LIST  login roles that become strict in this database: it\n"
	  "                      refuses their writes without a hook. Implies --wait-reads.\n"
	  "                      Earlier roles stay. If the admin may not alter a role,\n"
	  "                      capture enforces that itself\n"
	  "  --tables LIST       MySQL and MariaDB: all tables that global transactions\n"
	  "                      write or lock, or * for every table. The proxy writes\n"
	  "                      the others without treatyd\n"
	  "  --grant LIST        roles that run phase two: the users of the agents and\n"
	  "                      proxies. They can read every saved row\n"
	  "  --exclude LIST      tables that are neither undone nor locked: NAME,\n"
	  "                      SCHEMA.NAME or SCHEMA.*\n"
	  "  --version-columns LIST  further counters and times that a rollback\n"
	  "                      advances, if the write has raised them: TABLE.COLUMN\n"
	  "                      or *.COLUMN\n"
	  "  --data-columns LIST  columns named version or version_id that a rollback\n"
	  "                      restores, likewise. A write that adds 1 to such a\n"
	  "                      column is refused until one of the two lists has it\n"
	  "  --safe-tables LIST  outboxes, job tables and tables with a trigger that\n"
	  "                      notifies, whose readers do not act before the decision.\n"
	  "                      Other such writes are refused\n"
	  "  --safe-functions LIST  functions that may notify before the decision\n"
	  "  --accept-refusals   upgrade old functions although those lists leave writes\n"
	  "                      that will be refused\n"
	  "  --no-wait-reads     let reads return values that are then rolled back\n"
	  "  --wait-reads        end that; without either option, the choice stays\n"
	  "  --native            run capture's usual cases in C, by the server's library\n"
	  "                      treaty_native. Needs a superuser\n"
	  "  --native-library FILE  the same, with the library's absolute path on the\n"
	  "                      server\n"
	  "  --no-native         return to PL/pgSQL, which needs no library; without\n"
	  "                      these options, the choice stays\n"
	  "  --allow-publication  let a publication include the saved rows, from now on\n"
	  "  --wait TIME         for a busy table or an undecided transaction (default:\n"
	  "                      30s); on MySQL for running statements (30s), and for\n"
	  "                      sessions to end (2s); then exit with 5\n"
	  "  --sql               print PostgreSQL's script for a migration tool instead\n"
	  "\n"
	  "See docs/guides/capture.md, and for MySQL docs/operate/databases.md.\n" },
	{ "at uninstall",
	  "usage: treaty at uninstall DSN|@FILE [--wait TIME]\n"
	  "\n"
	  "Remove capture from a live database, which returns to the parser. Refuses,\n"
	  "with exit status 5, while rows are undecided. Resets what --service-role set.\n"
	  "On MySQL and MariaDB, it only gives the logins their privileges back.\n"
	  "\n"
	  "First connect direct services through treaty-proxy, because they fail without\n"
	  "capture. To remove Treaty altogether, see docs/operate/install.md.\n"
	  "\n"
	  "  --wait TIME         for a busy table or an undecided transaction (default:\n"
	  "                      10s)\n" },
	{ "at drain",
	  "usage: treaty at drain DSN|@FILE [--timeout TIME] -- COMMAND …\n"
	  "\n"
	  "Run a command, such as a migration, while a database has no undecided row. It\n"
	  "needs capture, MySQL or MariaDB. Global transactions that hold rows there finish\n"
	  "first. New ones get SQLSTATE 40001 until the command ends, and on MySQL so does\n"
	  "a holder's next write. Other sessions are unaffected. The DSN's role is the\n"
	  "admin, or one that may run phase two. If treaty is killed, the pause ends within\n"
	  "5 s.\n"
	  "\n"
	  "  --timeout TIME      wait this long for undecided rows, then name their holders\n"
	  "                      and resume without the command (default: 4s)\n"
	  "\n"
	  "Exit status: COMMAND's, including 128 plus a signal, 126 (not executable) and\n"
	  "127 (not found); 125 not started. SIGINT, SIGTERM, SIGHUP and SIGQUIT are passed\n"
	  "on. See docs/operate/migrations.md.\n" },
	{ "at resolve",
	  "usage: treaty at resolve DSN|@FILE XID --keep|--undo [--overwrite]\n"
	  "       treaty at resolve DSN|@FILE --orphans --keep|--undo [--overwrite] [--yes]\n"
	  "\n"
	  "End a transaction's captured rows in one database, without the coordinator.\n"
	  "Use it for an orphaned branch. If the coordinator later sends the other\n"
	  "outcome, the transaction hangs. treaty at check lists the xids.\n"
	  "\n"
	  "  --keep              keep the rows as they are, and release their locks\n"
	  "  --undo              restore the rows; exits with 5 if one is dirty\n"
	  "  --overwrite         with --undo: restore dirty rows too\n"
	  "  --orphans           end all that the coordinator lists as orphans of this\n"
	  "                      database; exits with 6 if dirty rows leave some. Another\n"
	  "                      coordinator's open transactions are listed too\n"
	  "  -y, --yes           with --orphans: do not ask for confirmation\n" },
	{ "dev",
	  "usage: treaty dev [--database URL …] [OPTION …] [-- COMMAND …]\n"
	  "\n"
	  "Run a coordinator, its console and a strict proxy for each database, on\n"
	  "loopback. It installs capture in each PostgreSQL database that lacks it; that\n"
	  "stays until `treaty at uninstall`. COMMAND gets $TREATY_COORDINATOR_URL,\n"
	  "$TREATY_TOKEN and $TREATY_DATABASE_n. For a database with capture,\n"
	  "$TREATY_DIRECT_n needs no proxy, and treaty dev is its agent. When COMMAND\n"
	  "ends, or on Ctrl-C, treaty dev rolls back undecided transactions and finishes\n"
	  "phase two. The AT settings of treaty-proxy(8) are options, too.\n"
	  "\n"
	  "  --database URL      postgresql://USER@HOST:PORT/NAME or mysql://…; repeatable\n"
	  "  --password-file FILE  password for each URL that has none\n"
	  "  --capture=no        do not install capture, which needs an admin's rights\n"
	  "  --wait-reads=no     with capture: let reads return undecided rows\n"
	  "  --wait-keys=no      without capture: let a read return an undecided row\n"
	  "  --data-dir DIR      keep the store there (default: a throw-away directory)\n"
	  "  --port N            agents on port N, HTTP on N+1, and the database servers\n"
	  "                      from N+2 on (default: free ports)\n"
	  "  --application NAME  whose key $TREATY_KEY_FILE is (default: treaty-dev)\n"
	  "  --finish-timeout TIME  wait this long for phase two (default: 30s)\n"
	  "\n"
	  "Exit status: COMMAND's, or 0 without one. 122 replaces 0 if phase two is\n"
	  "incomplete; 123 the coordinator died; 125 not started.\n" },
	{ "proxy",
	  "usage: treaty proxy --listen URL --database URL --coordinator ADDRESS [OPTION …]\n"
	  "\n"
	  "Run treaty-proxy(8) for a service, with the same settings. A connection must\n"
	  "set an xid before it writes, or '' for none. In a global transaction, reads\n"
	  "wait for undecided rows.\n"
	  "\n"
	  "  --listen URL        postgresql://127.0.0.1:PORT or mysql://127.0.0.1:PORT\n"
	  "  --database URL      postgresql://USER@HOST:PORT/NAME or mysql://…; repeatable\n"
	  "  --password-file FILE  password for each URL that has none\n"
	  "  --coordinator ADDRESS  treatyd's address for agents: tcp://127.0.0.1:7090\n"
	  "  --application NAME  name towards treatyd; required\n"
	  "  --key-file FILE     that application's key, if treatyd requires one\n"
	  "  --metrics-listen ADDRESS  serve /metrics, /healthz and /readyz there\n"
	  "  -c, --config FILE   read settings from a file; options override it\n"
	  "  --check-config      validate the settings, list the writes that need a\n"
	  "                      declaration, and exit\n"
	  "\n"
	  "Exit status: 0 after SIGTERM or SIGINT; 2 if the settings are wrong.\n" },
	{ "run",
	  "usage: treaty run --database URL --coordinator ADDRESS [OPTION …] -- COMMAND …\n"
	  "\n"
	  "Run a command in one global transaction over several databases. If it exits\n"
	  "with 0 its changes are committed, otherwise they are undone. psql and mariadb\n"
	  "reach the first database of their kind without options, and $TREATY_DATABASE_n\n"
	  "is the URL of the n-th. Any setting of treaty-proxy(8) is an option, too.\n"
	  "\n"
	  "  --database URL      postgresql://USER@HOST:PORT/NAME or mysql://…; repeatable\n"
	  "  --password-file FILE  password for each URL that has none\n"
	  "  --coordinator ADDRESS  treatyd's address for agents: tcp://127.0.0.1:7090\n"
	  "  --application NAME  name towards treatyd (default: treaty-run)\n"
	  "  --key-file FILE     that application's key, if treatyd requires one\n"
	  "  --name NAME         name of the transaction (default: the command's)\n"
	  "  --business-key KEY  by which operators find the transaction\n"
	  "  --timeout TIME      end the command and undo it after this (default: 10min)\n"
	  "  --finish-timeout TIME  wait this long for phase two (default: 5min)\n"
	  "  --config FILE       read settings from a file of treaty-proxy\n"
	  "\n"
	  "Exit status: 0 committed; 121 the command succeeded but is undone; 122 the undo\n"
	  "is incomplete; 123 outcome unknown; 124 timed out and undone; 125 not started.\n"
	  "Any other status is the command's, and its changes are undone.\n"
	  "That includes 128 plus a signal, 126 (not executable) and 127 (not found).\n"
	  "\n"
	  "The command reaches its databases through a private proxy, which ignores the\n"
	  "listeners of --config. The global options do not apply. At the timeout the\n"
	  "command gets SIGTERM, and SIGKILL five seconds later. SIGINT, SIGTERM, SIGHUP\n"
	  "and SIGQUIT are passed on, and undo its changes whatever it exits with. Its\n"
	  "environment is described in docs/guides/proxy.md.\n" },
	{ "store check",
	  "usage: treaty store check [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Check that treatyd can start with a store. Verifies every page and "
	  "row, and\n"
	  "that the rows are consistent. Changes nothing; exits with 1 on any "
	  "problem.\n"
	  "\n"
	  "  --data-dir DIR      data directory of a stopped treatyd\n"
	  "\n"
	  "Here and for dump and compact, FILE is treaty.db or its directory (default:\n"
	  "--data-dir, then TREATY_DATA_DIR). To inspect a live or a remote store, take a\n"
	  "backup.\n" },
	{ "store dump",
	  "usage: treaty store dump [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Print a store as JSON lines. Passwords, tokens, keys, participants' "
	  "URLs and\n"
	  "headers, and business data are omitted.\n"
	  "\n"
	  "  --data-dir DIR      data directory of a stopped treatyd\n"
	  "  --xid XID           only this transaction\n"
	  "\n"
	  "Each line has its type in the member \"is\". Omitted values are replaced by their\n"
	  "lengths. Names, errors, lock keys, business keys and operators' reasons are\n"
	  "included.\n" },
	{ "store compact",
	  "usage: treaty store compact [FILE] [--data-dir DIR]\n"
	  "\n"
	  "Rewrite a store to reclaim free space. Needs disk space for both "
	  "copies.\n"
	  "\n"
	  "  --data-dir DIR      data directory of a stopped treatyd\n"
	  "\n"
	  "The new file is compared with the old one row by row, fsynced and renamed, so a\n"
	  "crash leaves one of them intact. A store with problems is left unchanged.\n" },
	{ "store copy",
	  "usage: treaty store copy FROM TO [--password-file FILE]\n"
	  "\n"
	  "Copy a store into a new one: active transactions, users, keys, the "
	  "archive and\n"
	  "the audit log. FROM and TO are data directories or database URLs\n"
	  "(postgresql://USER@HOST/DATABASE or mysql://…). No treatyd may be "
	  "running on\n"
	  "either. FROM is then sealed, and treatyd starts only with TO.\n"
	  "\n"
	  "  --password-file FILE  password of the database user\n"
	  "\n"
	  "The copy includes the ranges of issued numbers. FROM keeps its data. If the\n"
	  "command is interrupted, repeat it.\n" },
	{ "store unseal",
	  "usage: treaty store unseal FROM [TO] [OPTION …]\n"
	  "\n"
	  "Revert `treaty store copy FROM TO`: disable TO, and let treatyd start with FROM\n"
	  "again. Refused if a coordinator has run on TO.\n"
	  "\n"
	  "  --password-file FILE  password of the database user\n"
	  "  --force               in place of TO, if it was never used and no longer exists\n"
	  "\n"
	  "--force verifies nothing.\n" },
	{ "top",
	  "usage: treaty top [OPTION …]\n"
	  "\n"
	  "Show a live view of active transactions. Those that need attention "
	  "come first,\n"
	  "and the bottom line lists the keys. Without a terminal, prints "
	  "once.\n"
	  "\n"
	  "  --hung              show only transactions that need attention\n"
	  "  --text TEXT         show only transactions that match this text\n"
	  "  --interval SPAN     refresh interval: 500ms, 2s (default: 1s)\n"
	  "  --once              print once and exit\n"
	  "\n"
	  "Keys:\n"
	  "  arrows, Enter  select a transaction, show its details\n"
	  "  r, t, c        retry, pause or resume it; prompts for a reason\n"
	  "  s              change the sort order\n"
	  "  h              show only transactions that need attention\n"
	  "  /              filter by name or application\n"
	  "  q              go back, or quit\n"
	  "  Control-Z      suspend\n" },
	{ "bench",
	  "usage: treaty bench [OPTION …]\n"
	  "\n"
	  "Measure a coordinator's throughput and latency. This process begins "
	  "the\n"
	  "transactions and acts as their participants, all named "
	  "treaty-bench. At the\n"
	  "end it verifies that no transaction is active and no lock is held. "
	  "It refuses\n"
	  "to run against a coordinator that is in use.\n"
	  "\n"
	  "  -m, --mode LIST     empty, at, tcc, xa, message, saga, rollback, "
	  "hot-row;\n"
	  "                      a comma-separated list, or all (default: at)\n"
	  "  -c, --clients N     connections (default: 64)\n"
	  "  --in-flight N       concurrent transactions per connection "
	  "(default: 8;\n"
	  "                      1 over HTTP)\n"
	  "  -b, --branches N    branches per transaction, or saga steps "
	  "(default: 1)\n"
	  "  --rate N            open loop: begin N transactions per second "
	  "(default:\n"
	  "                      closed loop, as fast as they complete)\n"
	  "  -d, --duration SPAN  time per mode: 500ms, 30s, 5m (default: 5s)\n"
	  "  --deferred          send the begin together with the first "
	  "branch\n"
	  "  --unfinished N      keep N undecided transactions open during the "
	  "run\n"
	  "  --door agents|http|seata  protocol to measure (default: agents)\n"
	  "  --listen ADDRESS    HTTP: address on which to serve the "
	  "participants\n"
	  "                      (default: 127.0.0.1:7099); http_targets must "
	  "allow it\n"
	  "  --agents ADDRESS    agent listener, tcp://host:port or "
	  "ipc:///path\n"
	  "                      (default: from the data directory, then port "
	  "7090)\n"
	  "  --seata ADDRESS     Seata listener, tcp://host:port (default: "
	  "from the\n"
	  "                      data directory)\n"
	  "  --agent-key FILE    key of the application treaty-bench, if "
	  "required:\n"
	  "                      treaty key create treaty-bench --out FILE\n"
	  "  --in-use            run even if the coordinator is in use\n"
	  "  --html FILE         also write an HTML report with plots\n"
	  "\n"
	  "Latency runs from the begin, or with --rate from the scheduled start, to the\n"
	  "acknowledged decision. The first fifth of a run, at most one second, is\n"
	  "warm-up. Control-C ends the run and reports the results so far. If a run is\n"
	  "killed, the next one completes its transactions. The exit status is 1 if a\n"
	  "transaction or a lock remains.\n"
	  "\n"
	  "The mode empty has no branches, rollback is AT rolled back, and hot-row is AT\n"
	  "on one row. Over HTTP there is no AT, the default is tcc, and each transaction\n"
	  "in flight has its own connection. Seata's protocol has no message or saga.\n"
	  "--deferred needs the agent protocol, and a mode that registers branches of a\n"
	  "plain transaction. --unfinished also reports memory use.\n" },
	{ "status",
	  "usage: treaty status\n"
	  "\n"
	  "Show the coordinator's state, incidents, counters and latency. Also counts\n"
	  "active transactions by status and age.\n"
	  "\n"
	  "Latencies are p50, p95 and p99 since startup. The output also lists orphaned\n"
	  "branches: prepared XA branches and captured rows whose outcome is unknown.\n" },
	{ "incidents",
	  "usage: treaty incidents\n"
	  "\n"
	  "List the causes for which transactions are stuck, each with its last error and\n"
	  "the command that suits it, and those that were resolved in the last hour.\n"
	  "\n"
	  "Each incident has a count, an age and a trend.\n" },
	{ "ping", "usage: treaty ping\n"
		  "\n"
		  "Check that the coordinator is ready. Exits with 0 if it is, "
		  "1 if it is starting\n"
		  "or stopping, and 4 if it is unreachable.\n" },
	{ "completion",
	  "usage: treaty completion bash|zsh|fish\n"
	  "\n"
	  "Print shell completions.\n"
	  "  in ~/.bashrc:  source <(treaty completion bash)\n"
	  "  in ~/.zshrc, after compinit:  source <(treaty completion zsh)\n"
	  "  in ~/.config/fish/config.fish:  treaty completion fish | "
	  "source\n"
	  "\n"
	  "The shells also complete xids and branches, by querying the coordinator.\n" },
};

static const struct {
	const char *command, *line;
} examples[] = {
	{ "find", "find order-4711" },
	{ "tx list",
	  "tx list --completed --status rolled-back --since 22:00 --count" },
	{ "tx show", "tx show 4096000000001" },
	{ "tx watch", "tx watch 4096000000001 --timeout 5m" },
	{ "tx retry",
	  "tx retry --all-matching --resource http://pay -r \"it is back\"" },
	{ "tx stop",
	  "tx pause --all-matching --resource http://pay -r maintenance" },
	{ "tx resume",
	  "tx resume --all-matching --paused -r \"maintenance is over\"" },
	{ "tx commit", "tx commit 4096000000001 -r \"the order was shipped\"" },
	{ "tx rollback",
	  "tx rollback --all-matching --name import --older-than 1h --dry-run" },
	{ "tx give-up",
	  "tx force-complete 4096000000001 -r \"refunded by hand\"" },
	{ "tx delete", "tx delete 4096000000001 -r \"test data\"" },
	{ "tx resolve",
	  "tx resolve 4096000000001 4096000000002 --revert -r refund" },
	{ "saga list", "saga list --needs-attention" },
	{ "saga show", "saga show 4096000000001" },
	{ "saga start", "saga start trip --key trip-17 --wait 30s" },
	{ "saga forward",
	  "saga resume 4096000000001 -r \"the hotel is back\"" },
	{ "saga compensate",
	  "saga compensate 4096000000001 -r \"the customer cancelled\"" },
	{ "saga skip",
	  "saga skip 4096000000001 --task 2 -r \"booked by phone\"" },
	{ "saga complete",
	  "saga complete --business-key trip-17 approval -r approved" },
	{ "saga refuse",
	  "saga reject --business-key trip-17 approval -r \"over budget\"" },
	{ "message list", "message list --error 503" },
	{ "message replay",
	  "message replay 4096000000001 4096000000002 -r \"consumer fixed\"" },
	{ "lock list", "lock list --key accounts --waited-for" },
	{ "audit", "audit --since 22:00 --until 06:00" },
	{ "export transactions",
	  "export transactions --since yesterday --until today -o day.csv" },
	{ "export audit", "export audit --actor alice -o alice.json" },
	{ "user add", "user add alice --role operator" },
	{ "token create",
	  "token create checkout --scope service -o checkout.token" },
	{ "key create", "key create checkout -o checkout.key" },
	{ "at check", "at check @shop.dsn --tables orders,stock" },
	{ "doctor", "doctor --token-file admin.token @shop.dsn" },
	{ "at install",
	  "at install @shop-admin.dsn --service-role shop --grant agent\n"
	  "  treaty at install @mysql-admin.dsn --service-role shop --tables orders,stock" },
	{ "at drain", "at drain @shop-agent.dsn -- python manage.py migrate" },
	{ "at resolve",
	  "at resolve @shop-admin.dsn tc.example:7090:42 --undo" },
	{ "store backup",
	  "store backup /var/lib/treaty /backup/treaty-monday" },
	{ "agent run",
	  "agent --database postgresql://agent@db/shop --password-file db.password \\\n"
	  "    --coordinator tcp://tc:7090 --application checkout --key-file checkout.key" },
	{ "dev", "dev --database postgresql://me@localhost/shop -- pytest" },
	{ "proxy",
	  "proxy --listen mysql://127.0.0.1:6306 \\\n"
	  "    --database mysql://shop@db/shop --password-file db.password \\\n"
	  "    --coordinator tcp://tc:7090 --application checkout --key-file checkout.key" },
	{ "run",
	  "run --config proxy.conf -- psql -v ON_ERROR_STOP=1 -f fix.sql" },
};

/* Options that a command accepts although its page has no row for them. */
static const struct {
	const char *command, *rows;
} unlisted[] = {
	{ "", "\n  --key FILE  shares the row of --cert" },
	{ "tx watch", "\n  -n, --limit N  comes with the filters" },
	{ "export transactions", "\n  -n, --limit N  is refused with advice" },
	{ "user remove",
	  "\n  -y, --yes  it never asks, but scripts pass this to any destructive command" },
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

const char *help_unlisted(const char *command)
{
	for (size_t i = 0; i < ARRAY_LEN(unlisted); i++)
		if (strcmp(unlisted[i].command, command) == 0)
			return unlisted[i].rows;
	return NULL;
}

struct bytes help_until(const char *text, const char *stop)
{
	return (struct bytes){ (const uint8_t *)text, strcspn(text, stop) };
}

bool help_next_option(const char **at, struct help_option *out)
{
	const char *p = *at;

	while (p && (p = strstr(p, "\n  -")) != NULL) {
		const char *word = p + 3;

		*out = (struct help_option){ .letter = 0 };
		p = word;
		if (word[1] != '-' && word[2] == ',') {
			out->letter = word[1];
			word += strlen("-x, ");
		}
		if (strncmp(word, "--", 2) != 0)
			continue;
		out->name = help_until(word, " \n");
		word += out->name.len;
		if (word[0] == ' ' && word[1] != ' ') {
			out->value = help_until(word + 1, " \n");
			word += 1 + out->value.len;
		}
		word += strspn(word, " ");
		out->about = help_until(word, "\n");
		*at = word;
		return true;
	}
	return false;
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
		if (terms_alias_of(command))
			buf_printf(&c->out, " (also: %s)",
				   terms_alias_of(command) + len + 1);
		buf_put_char(&c->out, '\n');
	}
	if (any)
		buf_printf(&c->out, "\nMore: treaty %s COMMAND --help\n",
			   group);
}

void print_help(struct cli *c, const char *command)
{
	const char *text = help_text(command), *alias = terms_alias_of(command);

	if (text)
		buf_put_text(&c->out, text);
	else
		print_group(c, command);
	if (alias)
		buf_printf(&c->out, "\ntreaty %s is the same command.\n",
			   alias);
	for (size_t i = 0; i < ARRAY_LEN(examples); i++)
		if (strcmp(examples[i].command, command) == 0)
			buf_printf(&c->out, "\nExample:\n  treaty %s\n",
				   examples[i].line);
}
