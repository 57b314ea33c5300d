#include "tests/fakes/cli_server.h"
#include "tests/fakes/free_port.h"

/*
 * The treaty command as a process, against the real HTTP door in another
 * process; only the core and the store behind it are told what to say.
 */

/* ---- the world ---- */

static const char difference[] =
	"{\"dirty\":\"2\",\"rows\":[{\"table\":\"stock\",\"key\":{\"id\":\"1\","
	"\"shop\":\"b\\u001b[2Jx\"},\"before\":\"present\","
	"\"after\":\"present\",\"now\":\"present\",\"columns\":["
	"{\"name\":\"amount\",\"type\":\"int\",\"before\":\"10\","
	"\"after\":\"9\",\"now\":\"5\"},"
	"{\"name\":\"note\",\"type\":\"text\",\"before\":null,"
	"\"after\":\"\\u4f60\\u597d\",\"now\":{\"base64\":\"AAE=\"}}],"
	"\"statement\":\"update\",\"seen\":\"9f\","
	"\"reason\":\"somebody wrote it\"}]}";

static const char difference_printed[] =
	"  stock (id = 1, shop = b\\x1b[2Jx)\n"
	"    somebody wrote it\n"
	"    COLUMN  TYPE  BEFORE  AFTER  CURRENT\n"
	"    amount  int   10      9      5\n"
	"    note    text  NULL    \xe4\xbd\xa0\xe5\xa5\xbd   base64:AAE=\n"
	"  \xe2\x80\xa6 and 1 more dirty rows\n";

static void fill_world(void)
{
	static uint8_t key_bytes[64];
	static struct bytes key;
	struct buf b;

	world = (struct world){ .now_ms = 5000, .state = HOST_READY };
	world.gtx[0] = (struct gtx_view){
		.number = 10,
		.status = GTX_ROLLBACK_RETRYING,
		.name = BYTES("pay\033[31m"),
		.application = BYTES("shop"),
		.age_ms = 850,
		.timeout_ms = 60000,
		.n_branches = 2,
		.n_locks = 3,
		.next_due_ms = 4000,
		.last_error = BYTES("connection refused"),
	};
	world.gtx[1] = world.gtx[0];
	world.gtx[1].number = 11;
	world.gtx[1].status = GTX_ROLLBACK_FAILED;
	world.gtx[1].name = BYTES("checkout");
	world.gtx[1].age_ms = 192000;
	world.gtx[1].began_wall_ms = 1763728496789u;
	world.gtx[1].next_due_ms = UINT64_MAX;
	world.gtx[1].last_error = BYTES("dirty rows");
	world.n_gtx = 2;
	buf_init(&b, &mem_heap);
	lock_key_begin(&b, BYTES("goods"), BYTES("stock"));
	lock_key_value(&b, BYTES("1"));
	memcpy(key_bytes, b.data, b.len);
	key = (struct bytes){ key_bytes, b.len };
	buf_fini(&b);
	world.branches[0] = (struct branch_view){
		.id = 7,
		.mode = MODE_AT,
		.status = BRANCH_ROLLBACK_UNRETRYABLE,
		.resource = BYTES("goods"),
		.application = BYTES("shop"),
		.attempts = 3,
		.next_due_ms = UINT64_MAX,
		.last_error = BYTES("dirty"),
		.detail = bytes_of(difference),
		.lock_keys = &key,
		.n_lock_keys = 1,
	};
	world.n_branches = 1;
	world.lines[0] = (struct history){ .gtx = 11,
					   .wall_ms = 1763728496789u,
					   .text = BYTES("begun") };
	world.n_lines = 1;
	world.archived[0] = (struct archive){ .gtx = 9,
					      .status = GTX_COMMITTED,
					      .name = BYTES("done"),
					      .began_wall_ms = 1000,
					      .ended_wall_ms = 2000,
					      .n_branches = 1 };
	world.n_archived = 1;
	t.reply = (struct reply){ .err = OK, .status = GTX_ROLLBACK_RETRYING };
}

static int setup(void **state)
{
	(void)state;
	find_program();
	fill_world();
	start_server();
	return 0;
}

/* ---- tests ---- */

static void test_a_list_is_a_table_with_the_hung_first(void **state)
{
	(void)state;
	EXPECT(0, "tx list");
	assert_string_equal(
		t.out,
		"XID               STATUS            AGE    NEXT  BRANCHES  "
		"LOCKS  NAME         APPLICATION  KEY  LAST ERROR\n"
		"10.0.0.1:8091:11  RollbackFailed    3m12s  -     2         "
		"3      checkout     shop              dirty rows\n"
		"10.0.0.1:8091:10  RollbackRetrying  850ms  4s    2         "
		"3      pay\\x1b[31m  shop              connection refused\n");
	assert_string_equal(t.err, "");
}

static void test_a_time_out_is_no_next_attempt(void **state)
{
	(void)state;
	world.gtx[0].status = GTX_BEGIN;
	world.gtx[0].next = NEXT_ROLLBACK;
	restart();
	EXPECT(0, "tx list");
	EXPECT_IN(t.out, "rollback 4s");
	EXPECT(0, "tx show 10");
	EXPECT_IN(t.out, "rolls back    in 4s, unless it is decided first\n");
	world.gtx[0].next = NEXT_ATTEMPT;
	restart();
	EXPECT(0, "tx show 10");
	EXPECT_IN(t.out, "next attempt  in 4s\n");
}

static void test_what_is_no_transaction_is_said_with_how_one_looks(void **state)
{
	(void)state;
	EXPECT(3, "tx show 42");
	EXPECT_IN(t.err, "no such transaction: 42; an xid looks like "
			 "10.0.0.1:8091:2718281828000000001");
}

static void test_a_narrow_terminal_folds_what_does_not_fit(void **state)
{
	(void)state;
	world.gtx[0].name = BYTES("\xe8\xae\xa2\xe5\x8d\x95");
	world.gtx[0].last_error = BYTES("connection refused by the \xe4\xbb"
					"\x93\xe5\xba\x93 of the wallets");
	world.gtx[1].last_error = BYTES("");
	restart();
	assert_int_equal(run_at_terminal("tx list --no-color", ""), 0);
	assert_string_equal(
		t.out,
		"NAME      XID               STATUS            AGE    NEXT\r\n"
		"    BRANCHES  LOCKS  APPLICATION  KEY\r\n"
		"    LAST ERROR\r\n"
		"checkout  10.0.0.1:8091:11  RollbackFailed    3m12s  -\r\n"
		"    2         3      shop\r\n"
		"\xe8\xae\xa2\xe5\x8d\x95      10.0.0.1:8091:10  RollbackRetrying  850ms  4s\r\n"
		"    2         3      shop\r\n"
		"    connection refused by the \xe4\xbb\x93\xe5\xba\x93 of "
		"the wallets\r\n");
}

static void test_a_list_passes_filters_and_pages(void **state)
{
	(void)state;
	EXPECT(0, "tx list --hung --limit=1 -q");
	assert_string_equal(t.out, "10.0.0.1:8091:11\n");
	EXPECT(0, "tx list --after 0 -n 1");
	EXPECT_IN(t.out, "\n2 match; more: add --after 10\n");
	EXPECT(0, "tx list -n 1");
	EXPECT_IN(t.out, "\n10.0.0.1:8091:11  RollbackFailed ");
	assert_null(strstr(t.out, "8091:10 "));
	EXPECT_IN(t.out, "\n2 match; more: add --after 0\n");
	EXPECT(0, "tx list --after 0 -n 2 -q");
	assert_string_equal(t.out, "10.0.0.1:8091:10\n10.0.0.1:8091:11\n");
	EXPECT(0, "tx list --after 10 -q");
	assert_string_equal(t.out, "10.0.0.1:8091:11\n");
	EXPECT(0, "tx list --finished");
	EXPECT_IN(t.out, "10.0.0.1:8091:9  Committed  1s ");
	EXPECT(2, "tx list --min-age 5");
	EXPECT_IN(t.err, "treaty: the query parameter min_age=5 is not valid");
	world.n_gtx = 0;
	restart();
	EXPECT(0, "tx list");
	assert_string_equal(t.out, "no active transactions\n");
	EXPECT(0, "tx list -q");
	assert_string_equal(t.out, "");
}

static void test_json_is_passed_through(void **state)
{
	(void)state;
	EXPECT(0, "tx list --json --limit 1");
	EXPECT_IN(t.out, "{\"transactions\":[{\"xid\":\"10.0.0.1:8091:10\"");
	EXPECT_IN(t.out, "],\"next\":\"10\",\"cut_short\":false}\n");
	EXPECT(0, "--json tx show 11");
	EXPECT_IN(t.out, "\"detail\":{\"dirty\":\"2\"");
	EXPECT(3, "tx show 77 --json");
	EXPECT_IN(t.out, "\"code\":\"transaction_not_found\"");
	EXPECT(0, "status --json");
	EXPECT_IN(t.out, "{\"version\":\"1.2.3\"");
}

static void test_show_says_what_is_wrong_and_what_to_do(void **state)
{
	char want[8192];

	(void)state;
	EXPECT(0, "tx show 10.0.0.1:8091:11");
	(void)snprintf(
		want, sizeof want,
		"transaction   10.0.0.1:8091:11\nstatus        RollbackFailed "
		"(needs attention)\nname          checkout\napplication   "
		"shop\nstarted       2025-11-21T12:34:56.789Z\nage           "
		"3m12s\ntimeout       1m00s\nlast error    dirty "
		"rows\n\nBRANCH  MODE  STATUS                               "
		"RESOURCE  APPLICATION  ATTEMPTS  NEXT  LAST ERROR\n7       AT "
		"   PhaseTwo_RollbackFailed_Unretryable  goods     shop        "
		" 3         -     dirty\n\nbranch 7 locks: stock(1)\n\nbranch "
		"7 has dirty rows (changed outside Treaty); nothing was "
		"overwritten:\n%s\nhistory\n  2025-11-21T12:34:56.789Z  "
		"begun\n\nsuggested actions\n  restore the before image, "
		"overwriting the current values:\n    treaty tx resolve "
		"10.0.0.1:8091:11 7 --use-undo --reason TEXT\n  keep the "
		"current values:\n    treaty tx resolve 10.0.0.1:8091:11 7 "
		"--keep-current --reason TEXT\n  write custom values (a JSON "
		"file, see treaty(1)):\n    treaty tx resolve 10.0.0.1:8091:11 "
		"7 --values FILE --reason TEXT\n  retry, once the rows match "
		"the after image again:\n    treaty tx retry 10.0.0.1:8091:11 "
		"--reason TEXT\n",
		difference_printed);
	assert_string_equal(t.out, want);
}

static void test_show_of_a_finished_one_advises_nothing(void **state)
{
	(void)state;
	EXPECT(0, "tx show 9");
	assert_string_equal(t.out, "transaction   10.0.0.1:8091:9\n"
				   "status        Committed (completed)\n"
				   "name          done\n"
				   "started       1970-01-01T00:00:01.000Z\n"
				   "ended         1970-01-01T00:00:02.000Z\n"
				   "age           1s\n");
}

static void test_a_detail_of_another_make_is_shown_as_it_is(void **state)
{
	(void)state;
	world.branches[0].detail = BYTES("{\"strange\":\"\\u001b]0;x\"}");
	restart();
	EXPECT(0, "tx show 11");
	EXPECT_IN(t.out, "  {\"strange\":\"\\u001b]0;x\"}\n");
	world.branches[0].detail = BYTES("not JSON");
	restart();
	EXPECT(0, "tx show 11");
	EXPECT_IN(t.out, "  \"not JSON\"\n");
}

static void test_what_is_to_be_copied_reaches_the_same_one(void **state)
{
	char line[300], want[300];

	(void)state;
	(void)snprintf(line, sizeof line,
		       "--ca-file '/no such' --key k --server %s/ tx show 11",
		       t.url);
	(void)snprintf(want, sizeof want,
		       "    treaty --server %s --ca-file '/no such' --key k tx "
		       "retry 10.0.0.1:8091:11 --reason TEXT\n",
		       t.url);
	EXPECT(0, line);
	EXPECT_IN(t.out, want);
}

static void test_retry_asks_the_coordinator(void **state)
{
	struct world w;

	(void)state;
	EXPECT(0, "tx retry 11 --reason 'it\\is \"back\"'");
	assert_string_equal(t.out,
			    "10.0.0.1:8091:11 is now RollbackRetrying\n");
	assert_true(noted(&w));
	assert_int_equal(w.request.type, RQ_RETRY);
	assert_int_equal(w.request.branch, 0);
	assert_false(w.request.dry_run);
	assert_int_equal(w.request.revision, 0);
	assert_memory_equal(w.reason, "it\\is \"back\"", 12);
	EXPECT(0, "tx retry 10.0.0.1:8091:11 -b 7 -r r --revision 99");
	assert_true(noted(&w));
	assert_int_equal(w.request.revision, 99);
	EXPECT(2, "tx retry 11");
	EXPECT_IN(t.err, "--reason TEXT is required");
	EXPECT(2, "tx retry 11 --reason ''");
	EXPECT(2, "tx retry --reason r");
	EXPECT(2, "tx retry 11 --hung --reason r");
	EXPECT(2, "tx retry --all-matching --reason r --branch 3");
	EXPECT(2, "tx commit 11 --branch 7 -r r -y");
	assert_false(noted(&w));
	EXPECT(0, "tx retry 10.0.0.1:8091:11 -b 7 -r r");
	assert_true(noted(&w));
	assert_int_equal(w.request.branch, 7);
}

static const char change[] =
	"{\"before\":{\"status\":\"Begin\",\"revision\":\"5\"},"
	"\"after\":{\"status\":\"Rollbacking\"},"
	"\"changes\":[\"branch 7 of \\u001bgoods is rolled back\"]}";

static void test_a_dry_run_says_what_would_be_done(void **state)
{
	struct world w;

	(void)state;
	t.reply.status = GTX_BEGIN;
	t.reply.change = bytes_of(change);
	t.reply.revision = 5;
	restart();
	EXPECT(0, "tx rollback 10 --dry-run");
	assert_string_equal(
		t.out,
		"10.0.0.1:8091:10 is Begin; rollback would make it "
		"Rollbacking:\n  branch 7 of \\x1bgoods is rolled back\n");
	assert_true(noted(&w));
	assert_int_equal(w.request.type, RQ_ROLLBACK);
	assert_true(w.request.dry_run);
	EXPECT(0, "tx rollback 10 --dry-run --json");
	EXPECT_IN(t.out, "\"changes\":[");
	EXPECT(2, "tx rollback 10 --reason r");
	EXPECT_IN(t.err, "without a terminal: pass --yes");
	EXPECT(0, "tx rollback 10 --reason r --yes");
	EXPECT_IN(t.out, "  branch 7 of ");
}

static void test_what_was_shown_is_what_is_ordered(void **state)
{
	struct world w;

	(void)state;
	t.reply.status = GTX_BEGIN;
	t.reply.change = bytes_of(change);
	t.reply.revision = 5;
	restart();
	assert_int_equal(run_at_terminal("tx rollback 10", "no\n"), 1);
	EXPECT_IN(t.out, "would make it Rollbacking");
	EXPECT_IN(t.out, "Proceed with tx rollback? Type yes: ");
	EXPECT_IN(t.out, "nothing was done");
	assert_true(noted(&w));
	assert_true(w.request.dry_run);
	assert_int_equal(run_at_terminal("tx rollback 10", "yes\n\n"), 1);
	EXPECT_IN(t.out, "no reason given; nothing was done");
	assert_true(noted(&w));
	assert_true(w.request.dry_run);
	assert_int_equal(run_at_terminal("tx rollback 10", "yes\nold age\n"),
			 0);
	assert_true(noted(&w));
	assert_false(w.request.dry_run);
	assert_int_equal(w.request.revision, 5);
	assert_memory_equal(w.reason, "old age", 7);
}

static void test_a_limit_out_of_range_is_refused(void **state)
{
	struct world w;

	(void)state;
	EXPECT(2, "tx retry --all-matching -n 1001 -r r -y");
	EXPECT_IN(t.err, "--limit must be a number from 1 to 1000");
	assert_false(noted(&w));
}

static void test_refusals_have_their_exit_codes(void **state)
{
	(void)state;
	t.reply.status = GTX_ROLLBACKED;
	restart();
	EXPECT(0, "tx retry 11 -r r");
	EXPECT_IN(t.out, " has completed: Rollbacked\n");
	t.reply.status = GTX_ROLLBACK_FAILED;
	restart();
	EXPECT(0, "tx retry 11 -b 7 -r r");
	EXPECT_IN(t.out, " still needs attention: RollbackFailed\n");
	t.reply = (struct reply){ .err = E_STATE, .status = GTX_COMMITTING };
	restart();
	EXPECT(5, "tx retry 11 -r r");
	EXPECT_IN(t.err, "is Committing: refused (wrong state)");
	t.reply.err = E_NOTFOUND;
	restart();
	EXPECT(3, "tx retry 11 --branch 8 -r r");
	t.reply.err = E_CLOSED;
	restart();
	EXPECT(1, "tx retry 11 -r r");
	EXPECT(3, "tx show 77");
	EXPECT_IN(t.err, "no record of transaction 10.0.0.1:8091:77");
	EXPECT(2, "tx show nonsense/%%20");
	EXPECT_IN(t.err, "\"nonsense/%%20\" is not an xid");
}

static void test_nobody_there_is_said(void **state)
{
	char text[80];

	(void)state;
	(void)snprintf(text, sizeof text, "--server http://%s/ tx list",
		       nobody_there());
	EXPECT(4, text);
	(void)snprintf(text, sizeof text,
		       "treaty: cannot reach http://%s: ", nobody_there());
	EXPECT_IN(t.err, text);
	(void)snprintf(text, sizeof text, "ping -s http://%s", nobody_there());
	EXPECT(4, text);
	EXPECT(2, "ping -s 'not a url'");
	EXPECT(2, "ping -s file:///etc/passwd");
	EXPECT_IN(t.err, "is not a valid server URL");
}

#define VALUES(columns)                                                              \
	"{\"choice\":\"keep\",\"rows\":[{\"table\":\"stock\",\"key\":{\"id\":\"1\"," \
	"\"shop\":\"b\\u001b[2Jx\"},\"choice\":\"values\",\"values\":{" columns      \
	"}}]}"

static void test_resolve_sends_what_was_decided(void **state)
{
	char command[200];
	struct world w;
	FILE *f;

	(void)state;
	EXPECT(0, "tx resolve 11 7 --wait 0 --use-undo --reason r --yes");
	EXPECT_IN(t.out, "    amount  int   10      9      5            10\n");
	assert_true(noted(&w));
	assert_int_equal(w.request.type, RQ_RESOLVE);
	assert_int_equal(w.request.branch, 7);
	assert_int_equal(w.request.resolution, RESOLVE_USE_UNDO);
	assert_memory_equal(w.reason, "r", 1);
	/* One dirty row is not shown: so it is about all. */
	assert_int_equal(w.request.text.len, 0);
	world.branches[0].detail = BYTES("");
	restart();
	EXPECT(0, "tx resolve 11 7 --wait 0 --use-undo --reason r --yes");
	EXPECT_IN(t.err, "no report of dirty rows");
	assert_true(noted(&w));
	world.branches[0].detail =
		BYTES("{\"dirty\":\"2\",\"rows\":[{\"table\":\"t\",\"key\":"
		      "{\"id\":\"1\"},\"seen\":\"9f\"}],\"seen\":\"5c\"}");
	restart();
	EXPECT(0, "tx resolve 11 7 --wait 0 --use-undo --reason r --yes");
	assert_true(noted(&w));
	assert_int_equal(w.request.text.len, 29);
	assert_memory_equal(w.text, "{\"choice\":\"undo\",\"seen\":\"5c\"}",
			    29);
	world.branches[0].detail =
		BYTES("{\"dirty\":1,\"rows\":[{\"table\":\"t\",\"key\":"
		      "{\"id\":\"1\"},\"seen\":\"9f\"}]}");
	restart();
	EXPECT(0, "tx resolve 11 7 --wait 0 --use-undo --reason r --yes");
	assert_true(noted(&w));
	assert_memory_equal(w.text,
			    "{\"rows\":[{\"table\":\"t\",\"key\":{\"id\":"
			    "\"1\"},\"choice\":\"undo\",\"seen\":\"9f\"}]}",
			    w.request.text.len);
	assert_true(w.request.text.len > 60);
	EXPECT(0, "tx resolve 11 7 --wait 0 --keep-current -r r -y");
	assert_true(noted(&w));
	assert_int_equal(w.request.resolution, RESOLVE_KEEP_CURRENT);
	(void)snprintf(command, sizeof command, "/tmp/treaty-cli-%d.json",
		       (int)getpid());
	f = fopen(command, "w");
	assert_non_null(f);
	(void)fputs(" {\"choice\":\"keep\",\"n\":1.50}\n", f);
	(void)fclose(f);
	(void)snprintf(
		command, sizeof command,
		"tx resolve 11 7 --wait 0 --values /tmp/treaty-cli-%d.json "
		"--reason r --yes",
		(int)getpid());
	EXPECT(0, command);
	assert_true(noted(&w));
	assert_int_equal(w.request.resolution, RESOLVE_VALUES);
	assert_memory_equal(w.text, "{\"choice\":\"keep\",\"n\":1.50}", 26);
	EXPECT_IN(t.err, "a choice without \"seen\"");
	EXPECT(0,
	       "tx resolve 11 7 --wait 0 --values - -r r -y <<X\n{\"rows\":[{\"table\":\"t\","
	       "\"key\":{\"id\":\"1\"},\"choice\":\"keep\",\"seen\":\"9f\"}]}\nX\n");
	assert_null(strstr(t.err, "warning"));
	(void)snprintf(command, sizeof command, "/tmp/treaty-cli-%d.json",
		       (int)getpid());
	(void)unlink(command);
	EXPECT(5, "tx resolve 11 7 --wait 0 --values - -r r -y <<X\n{}\nX\n");
	EXPECT_IN(t.err, "no choice for 1 of the 1 dirty rows");
	/* This report is that of release 0.9.0, which would store anything. */
	world.branches[0].detail = bytes_of(difference);
	restart();
	EXPECT(5, "tx resolve 11 7 --values - -r r -y <<X\n" VALUES(
			  "\"amount\":\"9,940\"") "\nX\n");
	EXPECT_IN(t.err, "is int, and would not hold \"9,940\" as typed");
	EXPECT(5, "tx resolve 11 7 --values - -r r -y <<X\n" VALUES(
			  "\"unlisted\":\"1\"") "\nX\n");
	EXPECT_IN(t.err, "upgrade it");
	EXPECT(0, "tx resolve 11 7 --wait 0 --values - -r r -y <<X\n" VALUES(
			  "\"amount\":\"9940\"") "\nX\n");
	EXPECT_IN(t.out, "its agent has not listed them");
}

static void test_the_difference_is_given_back_where_it_can_be(void **state)
{
	struct world w;

	(void)state;
	EXPECT(5, "tx resolve 11 7 --give-back -r r -y"); /* an older agent */
	world.branches[0].detail =
		BYTES("{\"dirty\":1,\"rows\":[{\"table\":\"t\",\"key\":"
		      "{\"id\":\"1\"},\"seen\":\"9f\",\"back\":null,"
		      "\"back_why\":\"balance is NULL\"}]}");
	restart();
	EXPECT(5, "tx resolve 11 7 --give-back -r r -y");
	EXPECT_IN(t.err, "for every dirty row; t: balance is NULL");
	assert_null(strstr(t.err, "COLUMN"));
	assert_false(noted(&w));
	world.branches[0].detail = BYTES(
		"{\"dirty\":1,\"rows\":[{\"table\":\"t\",\"key\":"
		"{\"id\":\"1\"},\"seen\":\"9f\",\"back\":null,"
		"\"back_numeric\":{\"balance\":\"137\",\"rate\":false}}]}");
	restart();
	EXPECT(0, "tx show 11");
	EXPECT_IN(t.out, "7 --give-back=COLUMN,... --reason TEXT\n");
	EXPECT(5, "tx resolve 11 7 --give-back -r r -y");
	EXPECT_IN(t.err, "--give-back=COLUMN");
	assert_false(noted(&w));
	world.branches[0].detail =
		BYTES("{\"dirty\":1,\"rows\":[{\"table\":\"t\",\"key\":"
		      "{\"id\":\"1\"},\"seen\":\"9f\",\"columns\":[{\"name\":"
		      "\"balance\",\"before\":\"10000\",\"after\":\"9940\","
		      "\"now\":\"77\"}],\"back\":{\"balance\":\"137\"}}]}");
	restart();
	EXPECT(0, "tx show 11");
	EXPECT_IN(t.out, "7 --give-back --reason TEXT\n");
	EXPECT(0, "tx resolve 11 7 --wait 0 --give-back -r r -y");
	EXPECT_IN(t.out, "NEW VALUE\n");
	EXPECT_IN(t.out, "137\n");
	assert_true(noted(&w));
	assert_int_equal(w.request.resolution, RESOLVE_VALUES);
	assert_memory_equal(
		w.text,
		"{\"rows\":[{\"table\":\"t\",\"key\":{\"id\":"
		"\"1\"},\"seen\":\"9f\",\"choice\":\"values\","
		"\"values\":{\"balance\":\"137\"},\"recompute\":true}]}",
		w.request.text.len);
}

static void test_resolve_without_clear_orders_does_nothing(void **state)
{
	struct world w;

	(void)state;
	EXPECT(2, "tx resolve 11 7 --use-undo --reason r");
	EXPECT_IN(t.err, "without a terminal");
	EXPECT(2, "tx resolve 11 7 --use-undo --yes");
	EXPECT_IN(t.err, "--reason TEXT is required");
	EXPECT(2, "tx resolve 11 7 --reason r --yes");
	EXPECT(2, "tx resolve 11 7 --use-undo --keep-current -r r --yes");
	EXPECT(2, "tx resolve 11 --use-undo -r r --yes");
	EXPECT_IN(t.err, "missing argument");
	EXPECT(2, "tx resolve 11 7 --values /nowhere -r r --yes");
	EXPECT(2, "tx resolve 11 7 --values - -r r --yes <<X\n[1]\nX\n");
	EXPECT(3, "tx resolve 11 8 --use-undo -r r --yes");
	EXPECT(3, "tx resolve 77 8 --use-undo -r r --yes");
	assert_false(noted(&w));
}

static void test_resolve_asks_at_a_terminal(void **state)
{
	struct world w;

	(void)state;
	assert_int_equal(
		run_at_terminal("tx resolve 11 7 --use-undo -r r", "no\n"), 1);
	EXPECT_IN(t.out, "Type yes: ");
	EXPECT_IN(t.out, "nothing was done");
	assert_false(noted(&w));
	assert_int_equal(
		run_at_terminal("tx resolve 11 7 --use-undo -r r", "yes\n"), 8);
	EXPECT_IN(t.out,
		  "needs attention again"); /* as it does in this world */
	EXPECT_IN(t.out, "somebody wrote it");
	assert_true(noted(&w));
	assert_int_equal(w.request.resolution, RESOLVE_USE_UNDO);
}

static void test_colours_are_for_terminals_only(void **state)
{
	(void)state;
	assert_int_equal(run_at_terminal("tx list", ""), 0);
	EXPECT_IN(t.out, "\033[1;31mcheckout");
	EXPECT_IN(t.out, "\033[33mpay");
	assert_null(strstr(t.out, "pay\033"));
	assert_int_equal(run_at_terminal("tx list --no-color", ""), 0);
	assert_null(strchr(t.out, '\033'));
	EXPECT(0, "tx list");
	assert_null(strchr(t.out, '\033'));
}

static void test_status_lists_orphaned_branches(void **state)
{
	(void)state;
	EXPECT(0, "status");
	assert_null(strstr(t.out, "orphaned"));
	world.orphaned = true;
	restart();
	world.orphaned = false; /* the server has its own copy */
	EXPECT(0, "status");
	EXPECT_IN(t.out, "1 orphaned branch needs an operator");
	EXPECT_IN(t.out, "10.0.0.1:8091:81  82      xa:bank");
}

static void test_status_and_ping_tell_how_it_is(void **state)
{
	(void)state;
	EXPECT(0, "status");
	EXPECT_IN(t.out, "coordinator 10.0.0.1:8091, treatyd 1.2.3, ready, "
			 "up 0ms\n");
	EXPECT_IN(t.out, "  active                 3\n");
	EXPECT_IN(t.out, "  dead letters           2\n");
	EXPECT_IN(t.out, "OPERATION  COUNT  p50    p95   p99\nfsync      100   "
			 " 250us  10ms  >0.01s\n");
	EXPECT_IN(t.out,
		  "STATUS        ACTIVE  NOTE\nBegin         4\nCommitFailed  "
		  "3       needs attention\n\nOLDER THAN  ACTIVE  NEED "
		  "ATTENTION\n10s         5       2\n\n3 transactions need "
		  "attention: treaty tx list --needs-attention\n");
	EXPECT(0, "ping");
	EXPECT_IN(t.out, " is ready, ");
	world.state = HOST_DRAINING;
	restart();
	EXPECT(1, "ping");
	EXPECT_IN(t.err, "the coordinator is shutting down");
}

static void test_each_command_has_its_help(void **state)
{
	static const char *const commands[] = { "tx list",   "tx show",
						"tx retry",  "tx resolve",
						"status",    "ping",
						"completion" };
	char line[100];

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(commands); i++) {
		(void)snprintf(line, sizeof line, "%s --help", commands[i]);
		EXPECT(0, line);
		(void)snprintf(line, sizeof line, "usage: treaty %s",
			       commands[i]);
		EXPECT_IN(t.out, line);
		(void)snprintf(line, sizeof line, "help %s", commands[i]);
		EXPECT(0, line);
	}
	EXPECT(0, "--help");
	EXPECT_IN(t.out, "Exit status:");
	EXPECT(0, "--version");
	EXPECT_IN(t.out, "treaty 0.");
	EXPECT(2, "");
	EXPECT(2, "tx");
	EXPECT_IN(t.out,
		  "  treaty tx list              List active transactions\n");
	EXPECT(0, "tx -h");
	EXPECT(0, "help saga");
	EXPECT_IN(t.out, "usage: treaty saga COMMAND");
	EXPECT(2, "tx frobnicate");
	EXPECT_IN(t.err, "unknown command \"tx frobnicate\"; see treaty "
			 "tx --help");
	EXPECT(2, "help frobnicate");
	EXPECT(2, "tx list --frobnicate");
	EXPECT_IN(t.err, "unknown option --frobnicate; see treaty tx list");
	EXPECT(2, "tx list --hung=1");
	EXPECT(2, "tx list --limit");
	EXPECT(2, "tx show");
	EXPECT(2, "tx show 1 2");
}

static void test_bash_completes_commands_options_and_xids(void **state)
{
	static const struct {
		const char *line; /* half typed */
		const char *want;
	} cases[] = {
		{ "treaty to", "topic\ntoken\ntop\n" },
		{ "treaty --server $TREATY_COORDINATOR_URL saga sk", "skip\n" },
		{ "treaty saga start --de", "--definition\n--deadline\n" },
		{ "treaty message r", "replay\n" },
		{ "treaty tx list --hu", "--hung\n" },
		{ "treaty tx list --status TimeoutRollbackF",
		  "TimeoutRollbackFailed\n" },
		/* Bash replaces what is behind the last colon. */
		{ "treaty tx show 10.0.0.1:8091:11", "11\n" },
		{ "treaty tx show -s nowhere:1 10", "" },
		{ "treaty tx resolve 11 ", "7\n" },
		{ "treaty tx resolve 11 7 --k", "--keep-current\n" },
		{ "treaty completion f", "fish\n" },
		{ "treaty help ping", "ping\n" },
	};

	(void)state;
	for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
		char line[8192];

		(void)snprintf(
			line, sizeof line,
			"completion bash >/tmp/treaty-comp-%d; PATH=$(dirname "
			"'%s'):$PATH bash -c 'source /tmp/treaty-comp-%d; "
			"COMP_LINE=\"%s\"; COMP_POINT=${#COMP_LINE}; _treaty; "
			"[ ${#COMPREPLY[@]} = 0 ] || "
			"printf \"%%s\\n\" \"${COMPREPLY[@]}\"'; "
			"rm /tmp/treaty-comp-%d",
			(int)getpid(), t.program, (int)getpid(), cases[i].line,
			(int)getpid());
		EXPECT(0, line);
		if (strcmp(t.out, cases[i].want) != 0)
			fail_msg("%s: %s%s", cases[i].line, t.out, t.err);
	}
	EXPECT(2, "completion csh");
}

static void test_completion_says_what_the_words_are(void **state)
{
	(void)state;
	EXPECT(0, "__complete tx show ''");
	assert_string_equal(t.out, "10.0.0.1:8091:10\tRollbackRetrying\n"
				   "10.0.0.1:8091:11\tRollbackFailed\n");
	EXPECT(0, "__complete tx list --qu");
	assert_string_equal(t.out, "--quiet\tprint only xids, one per line\n");
	EXPECT(0, "__complete machine put ''");
	assert_string_equal(t.out, ":files\n");
	EXPECT(0, "__complete tx show 11 --limit ''");
	EXPECT(0, "__complete");
	EXPECT_IN(t.out, "\nping\tCheck that the coordinator is ready");
	EXPECT(0, "completion zsh");
	EXPECT(0, "completion fish");
}

/* Who asks for a file wants the token nowhere else, and one that cannot be written is lost. */
static void test_a_token_goes_where_it_belongs(void **state)
{
	static const char file[] = "/tmp/treaty-cli-token";
	char text[64] = "";
	FILE *f;

	(void)state;
	EXPECT(0,
	       "token create ci --scope read --json -o /tmp/treaty-cli-token");
	assert_null(strstr(t.out, "tty_"));
	f = fopen(file, "r");
	assert_non_null(f);
	assert_non_null(fgets(text, sizeof text, f));
	(void)fclose(f);
	(void)remove(file);
	assert_memory_equal(text, "tty_", 4);
	EXPECT(1, "token create cd --scope read -o /dev/null/token");
	assert_null(strstr(t.out, "tty_"));
	EXPECT_IN(t.err,
		  "created but not saved; revoke it: treaty token revoke ");
}

static void test_a_data_dir_without_a_server_says_why(void **state)
{
	char dir[] = "/tmp/treaty-cli-XXXXXX", path[64], line[96];
	FILE *f;

	(void)state;
	assert_non_null(mkdtemp(dir));
	(void)snprintf(line, sizeof line, "--data-dir %s status", dir);
	(void)snprintf(path, sizeof path, "%s/address", dir);
	EXPECT(4, line);
	EXPECT_IN(t.err, "/address: No such file or directory; this file "
			 "exists only while treatyd is running");
	f = fopen(path, "w");
	assert_non_null(f);
	(void)fputs("agents tcp://127.0.0.1:1\npid 1\n", f);
	(void)fclose(f);
	EXPECT(4, line);
	EXPECT_IN(t.err, "/address: this treatyd has no HTTP API "
			 "(http_listen is off)");
	(void)remove(path);
	(void)rmdir(dir);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CLI_TEST(test_a_list_is_a_table_with_the_hung_first),
		CLI_TEST(test_a_time_out_is_no_next_attempt),
		CLI_TEST(
			test_what_is_no_transaction_is_said_with_how_one_looks),
		CLI_TEST(test_a_narrow_terminal_folds_what_does_not_fit),
		CLI_TEST(test_a_list_passes_filters_and_pages),
		CLI_TEST(test_json_is_passed_through),
		CLI_TEST(test_show_says_what_is_wrong_and_what_to_do),
		CLI_TEST(test_show_of_a_finished_one_advises_nothing),
		CLI_TEST(test_a_detail_of_another_make_is_shown_as_it_is),
		CLI_TEST(test_what_is_to_be_copied_reaches_the_same_one),
		CLI_TEST(test_retry_asks_the_coordinator),
		CLI_TEST(test_a_dry_run_says_what_would_be_done),
		CLI_TEST(test_what_was_shown_is_what_is_ordered),
		CLI_TEST(test_a_limit_out_of_range_is_refused),
		CLI_TEST(test_refusals_have_their_exit_codes),
		CLI_TEST(test_nobody_there_is_said),
		CLI_TEST(test_resolve_sends_what_was_decided),
		CLI_TEST(test_the_difference_is_given_back_where_it_can_be),
		CLI_TEST(test_resolve_without_clear_orders_does_nothing),
		CLI_TEST(test_resolve_asks_at_a_terminal),
		CLI_TEST(test_colours_are_for_terminals_only),
		CLI_TEST(test_status_and_ping_tell_how_it_is),
		CLI_TEST(test_status_lists_orphaned_branches),
		CLI_TEST(test_each_command_has_its_help),
		CLI_TEST(test_bash_completes_commands_options_and_xids),
		CLI_TEST(test_a_token_goes_where_it_belongs),
		CLI_TEST(test_a_data_dir_without_a_server_says_why),
		CLI_TEST(test_completion_says_what_the_words_are),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
