#include "base/buf.h"
#include "tc/core/core_view.h"
#include "tc/store/sqlite/store_sqlite.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/*
 * What a step of a saga costs the coordinator, with its store: the processor's
 * time, at the start of a saga, at its end, and for a start that calls very many
 * steps at once.
 *
 *   bench_saga [CASE]     from 0
 */

struct shape {
	const char *name;
	int steps;
	int wide;   /* all at once */
	int data;   /* bytes of input that no step takes */
	bool takes; /* each step has an input of its own */
};

static const struct shape shapes[] = {
	{ "a chain of 10 steps", 10, 0, 0, true },
	{ "a chain of 200 steps", 200, 0, 0, true },
	{ "a chain of 2,000 steps", 2000, 0, 0, true },
	{ "a chain of 2,000, each is given all data", 2000, 0, 0, false },
	{ "a chain of 25,000 steps", 25000, 0, 0, true },
	{ "200 steps beside 200 KB of data", 200, 0, 200000, true },
	{ "2,000 steps at once", 2000, 1, 0, true },
	{ "8,000 steps at once", 8000, 1, 0, true },
	{ "25,000 steps at once", 25000, 1, 0, true },
};

struct world {
	struct core *core;
	struct store *store;
	uint64_t epoch;
	uint64_t now_ms;
	struct command *calls; /* ring: owned are only the numbers */
	size_t n_calls, heard;
	char xid[64];
	bool ended;
	uint64_t bytes;
	double step_ms; /* the longest */
};

static double cpu_ms(void)
{
	struct timespec t;

	clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &t);
	return (double)t.tv_sec * 1e3 + (double)t.tv_nsec / 1e6;
}

static void take(struct world *w, const struct effects *fx)
{
	for (size_t i = 0; i < fx->n; i++) {
		const struct effect *e = &fx->items[i];

		w->bytes += e->type == FX_PUT ? e->row.body.len : 0;
		w->ended |= e->type == FX_ARCHIVE;
		if (e->type == FX_REPLY && e->reply.err != OK) {
			fprintf(stderr, "refused: %.*s\n",
				(int)e->reply.text.len,
				(const char *)e->reply.text.data);
			exit(1);
		}
		if (e->type == FX_COMMAND) {
			w->calls[w->n_calls++] = e->command;
			snprintf(w->xid, sizeof w->xid, "%.*s",
				 (int)e->command.xid.len,
				 (const char *)e->command.xid.data);
		}
	}
}

/* One thing happens, and is durable at once. */
static void happen(struct world *w, struct event e)
{
	double from = cpu_ms();
	struct effects fx;
	uint64_t seq;

	do {
		e.now_ms = e.wall_ms = w->now_ms;
		REQUIRE(core_step(w->core, &e, &fx) == OK);
		take(w, &fx);
		seq = fx.seq;
		if (fx.n > 0)
			REQUIRE(store_apply(w->store, fx.items, fx.n, w->epoch,
					    false) == OK);
		e = (struct event){ .type = EV_STORED, .seq = seq };
	} while (seq > 0);
	from = cpu_ms() - from;
	w->step_ms = from > w->step_ms ? from : w->step_ms;
}

static void answer(struct world *w)
{
	const struct command *co = &w->calls[w->heard++];

	happen(w,
	       (struct event){ .type = EV_BRANCH_DONE,
			       .done = { .peer = co->peer,
					 .command = co->id,
					 .type = co->type,
					 .xid = bytes_of(w->xid),
					 .branch = co->branch,
					 .status = BRANCH_COMMITTED,
					 .detail = BYTES("{\"ok\":true}") } });
}

static void put_graph(struct buf *out, const struct shape *s)
{
	buf_put_text(out, "{\"name\":\"g\",\"steps\":[");
	for (int i = 0; i < s->steps; i++)
		buf_printf(out, "%s{\"name\":\"step%d\",\"action\":\"a\"%s%s}",
			   i ? "," : "", i,
			   s->takes ? ",\"input\":{\"n\":\"$.[n]\"}" : "",
			   s->wide ? ",\"after\":[]" : "");
	buf_put_text(out, "]}");
}

static int ignore(void *ctx, const struct row *row)
{
	(void)ctx;
	(void)row;
	return OK;
}

static void begin(struct world *w, const char *path)
{
	const struct bytes offers = BYTES("saga:a");
	struct store_sqlite_options options;
	struct core_config config;

	core_config_default(&config);
	config.coordinator = BYTES("tc:1");
	config.seed = 42;
	config.saga_tasks_max = 100000;
	config.saga_data_max = (size_t)16 << 20;
	config.application_data_max = (size_t)16 << 20;
	config.in_flight_per_peer_max = 100000;
	store_sqlite_defaults(&options);
	options.path = path;
	REQUIRE(core_new(&w->core, &mem_heap, &config) == OK);
	REQUIRE(store_sqlite_new(&w->store, &mem_heap, &options) == OK);
	REQUIRE(store_load(w->store, ignore, NULL, &w->epoch) == OK);
	happen(w, (struct event){ .type = EV_READY });
	happen(w, (struct event){ .type = EV_PEER_UP,
				  .up = { .peer = 1,
					  .application = BYTES("shop"),
					  .instance = BYTES("i"),
					  .resources = &offers,
					  .n_resources = 1 } });
}

static void run_shape(const struct shape *s, const char *path)
{
	struct world w = { .now_ms = 1000 };
	struct buf graph, input;
	double from, start, first = 0, all, last;
	uint64_t bytes;

	w.calls = calloc((size_t)s->steps + 1, sizeof *w.calls);
	REQUIRE(w.calls);
	begin(&w, path);
	buf_init(&graph, &mem_heap);
	buf_init(&input, &mem_heap);
	put_graph(&graph, s);
	buf_put_text(&input, "{\"n\":1,\"data\":\"");
	for (int i = 0; i < s->data; i++)
		buf_put_char(&input, 'x');
	buf_put_text(&input, "\"}");
	w.step_ms = 0;
	from = cpu_ms();
	happen(&w, (struct event){ .type = EV_REQUEST,
				   .request = { .type = RQ_SAGA_START,
						.id = 1,
						.text = buf_bytes(&graph),
						.input = buf_bytes(&input) } });
	start = cpu_ms() - from;
	w.bytes = 0;
	w.step_ms = 0;
	from = cpu_ms();
	while (w.heard < (size_t)s->steps - 5) {
		if (w.heard == 5)
			first = cpu_ms() - from;
		answer(&w);
	}
	all = (cpu_ms() - from) / (double)w.heard;
	bytes = w.bytes / w.heard;
	from = cpu_ms();
	while (w.heard < (size_t)s->steps - 1)
		answer(&w);
	last = (cpu_ms() - from) / 4;
	from = cpu_ms();
	answer(&w);
	REQUIRE(w.ended);
	printf("%-42s start %7.2f ms; step %6.1f us (the first %6.1f, the "
	       "last %6.1f), %5llu bytes stored; end %6.2f ms\n",
	       s->name, start, all * 1e3, first * 200, last * 1e3,
	       (unsigned long long)bytes, cpu_ms() - from);
	buf_fini(&graph);
	buf_fini(&input);
	core_free(w.core);
	store_close(w.store);
	free(w.calls);
}

int main(int argc, char **argv)
{
	char dir[] = "/tmp/treaty-saga-XXXXXX", path[64], wal[64];

	setvbuf(stdout, NULL, _IOLBF, 0);
	REQUIRE(mkdtemp(dir));
	snprintf(path, sizeof path, "%s/treaty.db", dir);
	snprintf(wal, sizeof wal, "%s/treaty.db-wal", dir);
	for (size_t i = 0; i < ARRAY_LEN(shapes); i++) {
		if (argc > 1 && strtoul(argv[1], NULL, 10) != i)
			continue;
		run_shape(&shapes[i], path);
		(void)unlink(path);
		(void)unlink(wal);
	}
	(void)rmdir(dir);
	return 0;
}
