/*
 * Fills a new store with completed transactions and audit entries for search.py, through the
 * store's own write path:
 *
 *   archive_fill FILE-OR-URL TRANSACTIONS
 *
 * They are spread over the last eight hours. Transaction N has two branches and six history
 * lines, as a checkout has. Its business key is order-N, or a UUID for every other one. Only the
 * first has the name "opening", one in a thousand is rolled back, and as many end late.
 */
#include "base/arena.h"
#include "base/hash.h"
#include "base/os/clock.h"
#include "tc/store/remote/store_remote.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#define FIRST_NUMBER UINT64_C(1000000000000)
#define SPAN_MS      (UINT64_C(8) * 3600 * 1000)
#define BATCH        1000 /* transactions */
#define LINES        6
#define LATE_BY      50000 /* transactions */

static void check_store(struct store *s, int rc)
{
	if (rc == OK)
		return;
	(void)fprintf(stderr, "%s\n",
		      s ? store_error(s) : "cannot open the store");
	exit(1);
}

static int refuse_rows(void *ctx, const struct row *row)
{
	(void)ctx;
	(void)row;
	return E_STATE;
}

static struct store *open_store(const char *where, uint64_t *epoch)
{
	struct store_sqlite_options o;
	struct store *s = NULL;
	struct buf error;

	store_sqlite_defaults(&o);
	o.path = where;
	buf_init(&error, &mem_heap);
	if (strstr(where, "://")) {
		const struct store_remote_options remote = {
			.place = { .url = where,
				   .password = "treaty",
				   .timeout_ms = 600000 },
			.node = "fill",
			.coordinator = "",
			.window_ms = o.window_ms,
			.archive_max = o.archive_max,
			.archive_keep_ms = o.archive_keep_ms,
			.history_max = o.history_max,
			.history_per_gtx_max = o.history_per_gtx_max,
			.history_keep_ms = o.history_keep_ms,
			.audit_max = o.audit_max,
			.audit_keep_ms = o.audit_keep_ms,
		};

		check_store(NULL,
			    store_remote_new(&s, &mem_heap, &remote, &error));
	} else {
		check_store(NULL, store_sqlite_new(&s, &mem_heap, &o));
	}
	buf_fini(&error);
	check_store(s, store_load(s, refuse_rows, NULL, epoch));
	return s;
}

static struct archive checkout(uint64_t n, struct arena *arena)
{
	static const char *const names[] = { "checkout", "refund", "restock",
					     "payout" };
	unsigned long long a = hash_u64(1, n), b = hash_u64(2, n);
	struct buf summary;

	buf_init(&summary, &arena->as_mem);
	buf_put_text(&summary,
		     "[[[1,0,5,\"postgresql://db/stock\",\"stock\",1],"
		     "[2,1,5,\"http://wallet\",\"shop\",1]],");
	if (n % 2)
		buf_printf(&summary, "\"order-%llu\"]", (unsigned long long)n);
	else
		buf_printf(&summary, "\"%08llx-%04llx-%04llx-%04llx-%012llx\"]",
			   a >> 32, a >> 16 & 0xffff, a & 0xffff, b >> 48,
			   b & 0xffffffffffff);
	return (struct archive){
		.gtx = FIRST_NUMBER + 3 * n,
		.status = n % 1000 == 500 ? GTX_ROLLBACKED : GTX_COMMITTED,
		.name = bytes_of(n == 1 ? "opening"
					: names[n % ARRAY_LEN(names)]),
		.application = bytes_of(n % 3 ? "shop" : "billing"),
		.n_branches = 2,
		.summary = buf_bytes(&summary),
	};
}

/* Writes the effects of the transaction that ends in this place, and returns how many. */
static size_t put_checkout(struct effect *fx, uint64_t place, uint64_t total,
			   uint64_t start_ms, struct arena *arena)
{
	bool late = place % 1000 == 0;
	uint64_t n = !late             ? place
		     : place > LATE_BY ? place - LATE_BY
				       : total + place;
	struct archive a = checkout(n, arena);

	a.ended_wall_ms = start_ms + SPAN_MS * place / total + 20;
	a.began_wall_ms = start_ms + SPAN_MS * (n < place ? n : place) / total;
	for (size_t i = 0; i < LINES; i++)
		fx[i] = (struct effect){
			.type = FX_HISTORY,
			.history = { .gtx = a.gtx,
				     .wall_ms = a.began_wall_ms + i,
				     .kind = HISTORY_NOTE,
				     .text = BYTES("http://wallet") }
		};
	fx[LINES] = (struct effect){ .type = FX_ARCHIVE, .archive = a };
	fx[LINES + 1] = (struct effect){
		.type = FX_AUDIT,
		.audit = { .wall_ms = a.ended_wall_ms,
			   .actor = BYTES("user admin"),
			   .action = BYTES("retry"),
			   .xid = BYTES("tc:7090:1000000000030"),
			   .reason = BYTES("the wallet is back") }
	};
	return LINES + 1 + (place % 10 == 0);
}

int main(int argc, char **argv)
{
	static struct effect fx[BATCH * (LINES + 2)];
	uint64_t total = argc == 3 ? strtoull(argv[2], NULL, 10) : 0;
	uint64_t epoch, start_ms = clock_wall_ms() - SPAN_MS - 1000;
	struct arena arena;
	struct store *s;

	if (total == 0) {
		(void)fputs("usage: archive_fill FILE-OR-URL TRANSACTIONS\n",
			    stderr);
		return 2;
	}
	s = open_store(argv[1], &epoch);
	arena_init(&arena, &mem_heap, 1u << 20);
	for (uint64_t place = 1, batches = 1; place <= total; batches++) {
		size_t n = 0;

		for (size_t i = 0; i < BATCH && place <= total; i++)
			n += put_checkout(&fx[n], place++, total, start_ms,
					  &arena);
		check_store(s, store_apply(s, fx, n, epoch, false));
		arena_reset(&arena);
		while ((batches % 10 == 0 || place > total) && store_idle(s, 1))
			(void)poll(NULL, 0, 2);
	}
	arena_fini(&arena);
	store_close(s);
	return 0;
}
