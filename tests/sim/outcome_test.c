#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/xid.h"
#include "rm-agent/xa/resource.h"
#include "tc/core/core.h"
#include "tc/core/core_view.h"
#include "tc/core/parts/gtx.h"
#include "tests/fakes/sim_world.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

/*
 * Simulates a coordinator that forgets: tombstones, archive records and keys expire within
 * seconds, it crashes, and its store is restored to an earlier state. Clients, XA and TCC
 * participants, message producers and the agents' XA recovery talk to it over a bad network.
 *
 * The oracle sees only what leaves the coordinator. Its invariants:
 *
 *  O1  Nobody is told the opposite of what somebody else was told about a transaction,
 *      unless an operator ordered it. After a restore without the hold, the transactions
 *      that were undecided in the snapshot are exempt, as the manual says.
 *  O2  Without a restore, a commit is known for as long as the archive has it, and its key
 *      for as long as the store has that.
 *  O3  Every prepared branch is finished or is listed for the operator. Without a restore,
 *      only a branch that was prepared late can need an operator.
 *  O4  Without a restore, a registration, lock check or report of work is granted or
 *      refused, however many crashes it outlives. Its outcome is never unknown.
 *
 * SEEDS=n runs seeds 1 … n, SEED=s only that one (with its trace).
 */

#define DEALS       80
#define BRANCHES    2
#define TICK_MS     20
#define TROUBLE_MS  30000
#define END_MS      230000
#define RECOVER_MS  1000
#define KEEP_MS     20000
#define ARCHIVE_MAX 6
#define KEYS_MAX    6
#define PEER        1

enum world_kind { CRASHES, HELD_RESTORES, UNHELD_RESTORES, TROUBLES };
enum side { UNTOLD, COMMIT, ROLLBACK };

struct told {
	uint64_t gtx;
	enum side side;
	bool exempt;
};

struct deal_part {
	enum branch_mode mode;
	uint64_t id;
	bool prepared;
	bool late; /* its service died, or the decision came first */
	uint64_t
		prepare_ms; /* when an abandoned session prepares it; 0: never */
};

enum stage { BEGIN, REGISTER, END, ASK, REPEAT, OVER };

struct deal {
	enum stage stage;
	uint64_t due_ms, rq;
	bool keyed, message;
	bool commit;     /* what it asks for at its end */
	enum side local; /* a message's local transaction */
	uint64_t gtx;
	uint64_t began_ms, restores; /* at its first request */
	char xid[64], key[16];
	size_t n, at;
	struct deal_part parts[BRANCHES];
};

enum packet_kind { REQUEST, REPLY, COMMAND, DONE, RECALLED };

/* It has no pointers; an xid is a number. */
struct packet {
	enum packet_kind kind;
	uint64_t due_ms, life;
	uint64_t id, gtx, branch;
	int type, err, status;
	size_t deal; /* REQUEST */
	size_t upto; /* RECALLED: of the log */
};

/* The store is the log of all effects. A backup is a length of it. */
struct log_entry {
	struct effect fx; /* owns .row.body */
	uint64_t seq;     /* of its step, in its life */
	bool pruned;
};

struct counts {
	uint64_t commits, crashes, restores, forgotten, unknown;
	uint64_t recalled, repeats, presumed, orphaned, overruled;
};

static struct world {
	enum world_kind trouble;
	struct core *core;
	struct core_config config;
	struct mem mem;
	uint64_t life, next_rq, restores, hold_wall_ms, last_recall;
	uint64_t last_seq, store_due_ms;
	uint64_t recovery_due_ms; /* until then no agent scans */
	struct log_entry log[16384];
	size_t n_log, durable, backup;
	struct packet packets[4096];
	size_t n_packets;
	struct told verdicts[2048];
	size_t n_verdicts;
	struct deal deals[DEALS];
} w;

static struct counts counts;

/* ---- the oracle ---- */

static struct told *verdict_of(uint64_t gtx)
{
	for (size_t i = w.n_verdicts; i-- > 0;)
		if (w.verdicts[i].gtx == gtx)
			return &w.verdicts[i];
	REQUIRE(w.n_verdicts < ARRAY_LEN(w.verdicts));
	w.verdicts[w.n_verdicts] = (struct told){ .gtx = gtx };
	return &w.verdicts[w.n_verdicts++];
}

static void tell(uint64_t gtx, enum side side, const char *whom)
{
	struct told *v = verdict_of(gtx);

	if (v->side != side)
		sim_trace("%" PRIu64 ": %s for %s", gtx,
			  side == COMMIT ? "commit" : "rollback", whom);
	REQUIRE(v->side == UNTOLD || v->side == side || v->exempt); /* O1 */
	v->side = side;
}

static enum side side_of(int status)
{
	if (status == GTX_UNKNOWN || status == GTX_BEGIN)
		return UNTOLD;
	return status == GTX_COMMITTED ||
			       gtx_deciding_commit((enum gtx_status)status)
		       ? COMMIT
		       : ROLLBACK;
}

static bool was_pruned(uint64_t gtx, enum effect_type type)
{
	for (size_t i = 0; i < w.n_log; i++) {
		const struct effect *fx = &w.log[i].fx;

		if (w.log[i].pruned && fx->type == type &&
		    (type == FX_ARCHIVE ? fx->archive.gtx : fx->row.id) == gtx)
			return true;
	}
	return false;
}

static bool saw_no_restore(const struct deal *d)
{
	return d->restores == w.restores;
}

/* ---- the network ---- */

static uint64_t number_of(struct bytes xid)
{
	struct bytes coordinator;
	uint64_t number;

	return xid_parse(xid, &coordinator, &number) == OK ? number : 0;
}

static struct bytes xid_of(char text[64], uint64_t gtx)
{
	(void)snprintf(text, 64, "tc:1:%" PRIu64, gtx);
	return bytes_of(text);
}

/* Late, maybe twice, maybe never. */
static void post(struct packet p)
{
	int copies = sim_bad_luck(4) ? 0 : sim_bad_luck(4) ? 2 : 1;

	p.life = w.life;
	while (copies-- > 0) {
		REQUIRE(w.n_packets < ARRAY_LEN(w.packets));
		p.due_ms = sim.now + sim_dice(sim_bad_luck(5) ? 4000 : 40);
		w.packets[w.n_packets++] = p;
	}
}

/* ---- the store ---- */

static void append(const struct effect *fx, uint64_t seq)
{
	struct log_entry *e = &w.log[w.n_log++];

	REQUIRE(w.n_log < ARRAY_LEN(w.log));
	*e = (struct log_entry){ .fx = { .type = fx->type }, .seq = seq };
	if (fx->type == FX_ARCHIVE) {
		e->fx.archive = (struct archive){ .gtx = fx->archive.gtx,
						  .status = fx->archive.status,
						  .mark = fx->archive.mark };
		return;
	}
	e->fx.row = fx->row;
	e->fx.row.name = row_is_key(&fx->row) ? BYTES("key") : BYTES("");
	e->fx.row.body.data = (uint8_t *)mem_text(&mem_heap, fx->row.body);
}

static void truncate_log(size_t n)
{
	while (w.n_log > n) {
		const struct effect *fx = &w.log[--w.n_log].fx;

		if (fx->type != FX_ARCHIVE)
			mem_free(&mem_heap,
				 (void *)(uintptr_t)fx->row.body.data);
	}
	w.durable = n;
}

/* All that is durable, and any number of the steps after it. */
static size_t on_disk(void)
{
	size_t n = w.durable + (size_t)sim_dice(w.n_log - w.durable + 1);

	while (n > w.durable && n < w.n_log && w.log[n].seq == w.log[n - 1].seq)
		n--;
	return n;
}

static bool is_key(const struct effect *fx)
{
	return fx->type == FX_PUT && row_is_key(&fx->row);
}

static void prune(void)
{
	size_t archived = 0, keys = 0;

	for (size_t i = w.durable; i-- > 0;) {
		struct log_entry *e = &w.log[i];

		if (e->fx.type == FX_ARCHIVE)
			e->pruned |= ++archived > ARCHIVE_MAX;
		else if (is_key(&e->fx))
			e->pruned |= ++keys > KEYS_MAX;
	}
}

/* ---- the coordinator ---- */

/* Checked when it leaves: until it arrives, more may be pruned or restored. */
static void judge_reply(const struct reply *r)
{
	uint64_t gtx = number_of(r->xid);

	if (side_of((int)r->status) != UNTOLD)
		tell(gtx, side_of((int)r->status), "a client");
	if (w.restores == 0 && (r->type == RQ_REGISTER ||
				r->type == RQ_LOCK_CHECK || r->type == RQ_WORK))
		REQUIRE(r->err != E_UNKNOWN); /* O4 */
	counts.forgotten += r->err == E_NOTFOUND;
	counts.unknown += r->err == E_UNKNOWN;
	for (const struct deal *d = w.deals; d < w.deals + DEALS; d++) {
		if (!d->gtx || (d->gtx != gtx && d->rq != r->id) ||
		    !saw_no_restore(d) || verdict_of(d->gtx)->side != COMMIT)
			continue;
		if (r->err == E_NOTFOUND || r->err == E_UNKNOWN)
			REQUIRE(was_pruned(d->gtx, FX_ARCHIVE)); /* O2 */
		if (d->stage != REPEAT || r->type != RQ_BEGIN || r->err != OK)
			continue;
		counts.repeats += gtx == d->gtx;
		REQUIRE(gtx == d->gtx || was_pruned(d->gtx, FX_PUT) ||
			sim.now >= d->began_ms + KEEP_MS); /* O2 */
	}
}

static void take_effect(const struct effect *e, uint64_t seq)
{
	const struct command *co = &e->command;

	if (e->type == FX_PUT || e->type == FX_DELETE ||
	    e->type == FX_ARCHIVE) {
		append(e, seq);
	} else if (e->type == FX_REPLY) {
		judge_reply(&e->reply);
		post((struct packet){ .kind = REPLY,
				      .id = e->reply.id,
				      .gtx = number_of(e->reply.xid),
				      .branch = e->reply.branch,
				      .err = e->reply.err,
				      .status = (int)e->reply.status });
	} else if (e->type == FX_COMMAND) {
		if (co->type != COMMAND_CHECK)
			tell(number_of(co->xid),
			     co->type == COMMAND_COMMIT ? COMMIT : ROLLBACK,
			     "a participant");
		post((struct packet){ .kind = COMMAND,
				      .id = co->id,
				      .gtx = number_of(co->xid),
				      .branch = co->branch,
				      .type = (int)co->type });
	}
}

static void step(struct event event)
{
	struct effects fx;
	int rc;

	event.now_ms = sim.now;
	event.wall_ms = 1000000 + sim.now;
	do {
		sim.fail_memory = true;
		rc = core_step(w.core, &event, &fx);
		sim.fail_memory = false;
	} while (rc == E_NOMEM);
	REQUIRE(rc == OK);
	core_check(w.core);
	for (size_t i = 0; i < fx.n; i++)
		take_effect(&fx.items[i], fx.seq);
	if (fx.seq > w.last_seq)
		w.last_seq = fx.seq;
	if (fx.seq && !w.store_due_ms)
		w.store_due_ms =
			sim.now + 1 + sim_dice(sim_bad_luck(5) ? 1000 : 40);
}

static void store_all(void)
{
	w.durable = w.n_log;
	w.store_due_ms = 0;
	prune();
	step((struct event){ .type = EV_STORED, .seq = w.last_seq });
}

static void load_rows(void)
{
	const struct row *rows[1024];
	size_t n = 0;

	for (size_t i = 0; i < w.n_log; i++) {
		const struct effect *fx = &w.log[i].fx;
		size_t at = 0;

		if (fx->type == FX_ARCHIVE || is_key(fx))
			continue;
		while (at < n && (rows[at]->table != fx->row.table ||
				  rows[at]->id != fx->row.id))
			at++;
		if (at < n)
			rows[at] = rows[--n];
		REQUIRE(n < ARRAY_LEN(rows));
		if (fx->type == FX_PUT)
			rows[n++] = &fx->row;
	}
	for (size_t i = 0; i < n; i++)
		step((struct event){ .type = EV_LOADED, .row = *rows[i] });
}

static void start(void)
{
	const struct bytes resource = BYTES("db");
	struct core_start how = { .leap = 1 + sim_dice(UINT64_MAX - 1),
				  .hold_wall_ms = w.hold_wall_ms };

	for (size_t i = 0; i < w.n_log; i++)
		how.has_keys |= is_key(&w.log[i].fx);
	w.life++;
	w.last_seq = w.store_due_ms = w.last_recall = 0;
	REQUIRE(core_new(&w.core, &w.mem, &w.config) == OK);
	load_rows();
	step((struct event){ .type = EV_READY, .start = how });
	step((struct event){ .type = EV_PEER_UP,
			     .up = { .peer = PEER,
				     .application = BYTES("bank"),
				     .instance = BYTES("i"),
				     .resources = &resource,
				     .n_resources = 1 } });
}

static void crash(void)
{
	sim_trace("crash");
	counts.crashes++;
	core_free(w.core);
	truncate_log(on_disk());
	start();
}

static bool exempt(void *ctx, struct gtx_view v)
{
	(void)ctx;
	verdict_of(v.number)->exempt = true;
	return true;
}

static void restore(void)
{
	const struct gtx_filter undecided = { .status = GTX_BEGIN,
					      .limit = SIZE_MAX };

	sim_trace("restore, from %zu entries to %zu", w.n_log, w.backup);
	counts.restores++;
	w.restores++;
	w.recovery_due_ms = sim.now + sim_dice(2) * sim_dice(15000);
	core_free(w.core);
	truncate_log(w.backup);
	if (w.trouble == HELD_RESTORES)
		w.hold_wall_ms = 1000001 + sim.now;
	start();
	if (w.trouble == UNHELD_RESTORES)
		(void)core_list(w.core, &undecided, sim.now, exempt, NULL);
}

static void make_trouble(void)
{
	if (sim_dice(3000 / TICK_MS) == 0)
		crash();
	if (w.trouble == CRASHES)
		return;
	if (sim_dice(2000 / TICK_MS) == 0) {
		sim_trace("backup");
		w.backup = w.durable;
	}
	if (w.backup > 0 && sim_dice(6000 / TICK_MS) == 0)
		restore();
}

static void take_recalls(void)
{
	struct recall questions[64];
	size_t n = core_recalls(w.core, questions, ARRAY_LEN(questions));
	uint64_t asked = w.last_recall;

	for (size_t i = 0; i < n; i++) {
		if (questions[i].id <= asked)
			continue;
		if (questions[i].id > w.last_recall)
			w.last_recall = questions[i].id;
		post((struct packet){ .kind = RECALLED,
				      .id = questions[i].id,
				      .upto = w.durable });
	}
}

static void on_recalled(const struct packet *p)
{
	struct effect found[ARCHIVE_MAX + KEYS_MAX];
	struct recalled answer = { .id = p->id, .found = found };

	prune();
	for (size_t i = 0; i < p->upto; i++) {
		const struct effect *fx = &w.log[i].fx;

		if (!w.log[i].pruned && (fx->type == FX_ARCHIVE || is_key(fx)))
			found[answer.n_found++] = *fx;
	}
	answer.err = sim_bad_luck(5) ? E_IO : OK;
	counts.recalled++;
	step((struct event){ .type = EV_RECALLED, .recalled = answer });
}

/* ---- clients ---- */

static void go_on(struct deal *d, enum stage stage, uint64_t after_ms)
{
	d->stage = stage;
	d->rq = ++w.next_rq;
	d->due_ms = sim.now + after_ms;
}

/* Often it takes long, so that later transactions are stored first. */
static uint64_t think_ms(void)
{
	return sim_dice(sim_dice(3) ? 100 : 3000);
}

static void plan(struct deal *d, size_t i)
{
	*d = (struct deal){ .message = sim_dice(5) == 0,
			    .keyed = sim_dice(3) == 0,
			    .commit = sim_dice(4) != 0 };
	(void)snprintf(d->key, sizeof d->key, "key%zu", i);
	d->n = d->message ? 1 : BRANCHES;
	for (size_t k = 0; k < d->n; k++)
		d->parts[k].mode = d->message    ? MODE_MSG
				   : sim_dice(3) ? MODE_XA
						 : MODE_TCC;
	go_on(d, BEGIN, sim_dice(TROUBLE_MS));
}

static void send_request(struct deal *d)
{
	static const enum request_type types[] = { [BEGIN] = RQ_BEGIN,
						   [REGISTER] = RQ_REGISTER,
						   [ASK] = RQ_STATUS,
						   [REPEAT] = RQ_BEGIN };
	enum request_type type = types[d->stage];

	if (d->stage == END || (d->stage == ASK && d->commit && sim_dice(2)))
		type = d->commit ? RQ_COMMIT : RQ_ROLLBACK;
	if (d->began_ms == 0) {
		d->began_ms = sim.now;
		d->restores = w.restores;
	}
	d->due_ms = sim.now + RESEND_MS;
	if (d->stage == REGISTER && sim_dice(4) == 0)
		post((struct packet){ .kind = REQUEST,
				      .id = ++w.next_rq,
				      .type = sim_dice(2) ? RQ_LOCK_CHECK
							  : RQ_WORK,
				      .deal = (size_t)(d - w.deals) });
	post((struct packet){ .kind = REQUEST,
			      .id = d->rq,
			      .type = (int)type,
			      .deal = (size_t)(d - w.deals),
			      .branch = d->at });
}

/* The id of a recovery's request is the branch's number; other ids are far lower. */
static void on_request(const struct packet *p)
{
	const struct deal *d = &w.deals[p->deal];
	struct request rq = { .type = (enum request_type)p->type,
			      .peer = PEER,
			      .id = p->id };

	if (rq.type == RQ_BEGIN) {
		rq.timeout_ms = 5000;
		rq.business_key = bytes_of(d->keyed ? d->key : "");
		rq.kind = d->message ? KIND_MESSAGE : KIND_PLAIN;
		rq.check = bytes_of(d->message ? "db" : "");
	} else {
		rq.xid = bytes_of(d->xid);
	}
	if (rq.type == RQ_REGISTER) {
		rq.mode = d->parts[p->branch].mode;
		rq.resource = BYTES("db");
		rq.client_key = p->branch + 1;
	} else if (rq.type == RQ_WORK) {
		rq.client_key = p->id;
		rq.report = BRANCH_PHASE_ONE_DONE;
	} else if (p->gtx) {
		rq.mode = MODE_XA;
		rq.resource = BYTES("db");
		rq.branch = p->id;
		rq.timeout_ms = UINT64_C(3) * RECOVER_MS;
	}
	step((struct event){ .type = EV_REQUEST, .request = rq });
}

static void end_work(struct deal *d, bool commit)
{
	d->commit = commit && d->local != ROLLBACK;
	if (d->message) {
		d->local = d->commit ? COMMIT : ROLLBACK;
		tell(d->gtx, d->local, "the producer's database");
	}
	go_on(d, sim_bad_luck(8) ? OVER : END, think_ms());
}

static void on_registered(struct deal *d, const struct packet *p)
{
	struct deal_part *part = &d->parts[d->at];

	if (p->err != OK) {
		end_work(d, false);
		return;
	}
	part->id = p->branch;
	if (part->mode == MODE_XA && sim_bad_luck(10)) {
		part->late = true;
		part->prepare_ms = sim.now + 1 + sim_dice(8000);
		end_work(d, false);
		return;
	}
	part->prepared = true;
	part->late = verdict_of(d->gtx)->side != UNTOLD;
	if (++d->at < d->n)
		go_on(d, REGISTER, think_ms());
	else
		end_work(d, d->commit);
}

static void on_reply(struct deal *d, const struct packet *p)
{
	if (p->err == E_CLOSED)
		return; /* it asks again */
	switch (d->stage) {
	case BEGIN:
		REQUIRE(p->err == OK);
		d->gtx = p->gtx;
		(void)xid_of(d->xid, d->gtx);
		go_on(d, REGISTER, think_ms());
		break;
	case REGISTER:
		on_registered(d, p);
		break;
	case END:
		/* libtreaty presumes abort only where it has sent no commit. */
		if (!d->commit && (p->err == E_NOTFOUND ||
				   (p->err == E_UNKNOWN && !d->parts[0].id)))
			tell(d->gtx, ROLLBACK, "the client that asked for it");
		counts.commits += p->err == OK && d->commit;
		go_on(d, ASK, sim_dice(8000));
		break;
	case ASK:
		go_on(d, d->keyed ? REPEAT : OVER, sim_dice(8000));
		break;
	default:
		go_on(d, OVER, 0);
		break;
	}
}

/* ---- participants, and their recovery ---- */

static struct deal *deal_of(uint64_t gtx)
{
	for (struct deal *d = w.deals; d < w.deals + DEALS; d++)
		if (d->gtx == gtx)
			return d;
	return NULL;
}

static struct deal_part *part_of(struct deal *d, uint64_t branch)
{
	for (size_t k = 0; d && k < d->n; k++)
		if (d->parts[k].id == branch)
			return &d->parts[k];
	return NULL;
}

static void on_command(const struct packet *p)
{
	struct deal *d = deal_of(p->gtx);
	struct deal_part *part = part_of(d, p->branch);
	struct packet done = *p;
	bool commit = p->type == COMMAND_COMMIT;

	if (p->type == COMMAND_CHECK) {
		if (d && d->local == UNTOLD)
			d->local = ROLLBACK; /* the barrier */
		commit = d && d->local == COMMIT;
	} else if (part) {
		part->prepared = false;
	}
	done.kind = DONE;
	done.status = commit ? BRANCH_COMMITTED : BRANCH_ROLLBACKED;
	if (p->life == w.life)
		post(done);
}

static void on_done(const struct packet *p)
{
	char xid[64];

	step((struct event){
		.type = EV_BRANCH_DONE,
		.done = { .peer = PEER,
			  .command = p->id,
			  .type = (enum command_type)p->type,
			  .xid = xid_of(xid, p->gtx),
			  .branch = p->branch,
			  .status = (enum branch_status)p->status } });
}

/* How many XA branches are prepared, or will be. */
static size_t scan_prepared(void)
{
	size_t n = 0;

	for (struct deal *d = w.deals; d < w.deals + DEALS; d++)
		for (struct deal_part *part = d->parts; part < d->parts + d->n;
		     part++) {
			if (part->prepare_ms && part->prepare_ms <= sim.now) {
				part->prepare_ms = 0;
				part->prepared = true;
			}
			if (part->mode != MODE_XA)
				continue;
			n += part->prepared || part->prepare_ms;
			if (part->prepared)
				post((struct packet){
					.kind = REQUEST,
					.type = RQ_STATUS,
					.id = part->id,
					.gtx = d->gtx,
					.deal = (size_t)(d - w.deals) });
		}
	return n;
}

/* What to do is decided by the agent's own rule. */
static void on_verdict(struct deal_part *part, const struct packet *p)
{
	enum xa_duty duty = xa_duty_of(p->err, p->status);

	if (!part->prepared || duty == XA_LEAVE)
		return;
	tell(p->gtx, duty == XA_COMMIT ? COMMIT : ROLLBACK, "XA recovery");
	counts.presumed += p->err == E_NOTFOUND;
	part->prepared = false;
}

/* ---- the operator ---- */

static void order(enum request_type type, uint64_t gtx)
{
	char xid[64];
	const struct request rq = { .type = type,
				    .id = ++w.next_rq,
				    .xid = gtx ? xid_of(xid, gtx) : BYTES(""),
				    .actor = BYTES("user eve"),
				    .reason = BYTES("after the restore") };

	sim_trace("the operator asks %d of %" PRIu64, (int)type, gtx);
	step((struct event){ .type = EV_REQUEST, .request = rq });
}

static bool find_told(void *ctx, struct gtx_view v)
{
	uint64_t *gtx = ctx;

	if (verdict_of(v.number)->side != UNTOLD)
		*gtx = v.number;
	return *gtx == 0;
}

/* She decides what is in doubt as the databases show it, and sometimes errs. */
static void work_off_hold(void)
{
	const struct gtx_filter in_doubt = { .status = GTX_BEGIN,
					     .in_doubt = true,
					     .limit = SIZE_MAX };
	struct told *v;
	uint64_t gtx = 0;
	bool commit;

	(void)core_list(w.core, &in_doubt, sim.now, find_told, &gtx);
	if (gtx == 0) {
		order(RQ_END_HOLD, 0);
		return;
	}
	v = verdict_of(gtx);
	commit = v->side == COMMIT;
	if (sim_bad_luck(10)) {
		commit = !commit;
		v->exempt = true;
		counts.overruled++;
	}
	order(commit ? RQ_COMMIT : RQ_ROLLBACK, gtx);
}

/* She finishes it in its database. */
static void finish_orphaned(void *ctx, struct orphaned_view v)
{
	struct deal *d = deal_of(v.gtx);
	struct deal_part *part = part_of(d, v.branch);

	(void)ctx;
	REQUIRE(part);
	if (!part->prepared)
		return;
	REQUIRE(part->late || !saw_no_restore(d)); /* O3 */
	counts.orphaned++;
	part->prepared = false;
}

/* ---- the world ---- */

static void deliver(const struct packet *p)
{
	struct deal_part *part;

	switch (p->kind) {
	case REQUEST:
		on_request(p);
		break;
	case REPLY:
		part = part_of(deal_of(p->gtx), p->id);
		if (part)
			on_verdict(part, p);
		for (struct deal *d = w.deals; d < w.deals + DEALS; d++)
			if (d->rq == p->id && d->stage != OVER)
				on_reply(d, p);
		break;
	case COMMAND:
		on_command(p);
		break;
	case DONE:
		if (p->life == w.life)
			on_done(p);
		break;
	case RECALLED:
		if (p->life == w.life)
			on_recalled(p);
		break;
	}
}

/* False: all is over. */
static bool tick(void)
{
	bool busy = sim.chaos || core_stats(w.core).gtx_now > 0;

	if (sim.chaos)
		make_trouble();
	for (size_t i = w.n_packets; i-- > 0;) {
		struct packet p = w.packets[i];

		if (p.due_ms > sim.now)
			continue;
		w.packets[i] = w.packets[--w.n_packets];
		deliver(&p);
	}
	for (struct deal *d = w.deals; d < w.deals + DEALS; d++) {
		if (d->stage != OVER && d->due_ms <= sim.now)
			send_request(d);
		busy |= d->stage != OVER;
	}
	if (w.store_due_ms && w.store_due_ms <= sim.now)
		store_all();
	if (core_deadline(w.core) <= sim.now)
		step((struct event){ .type = EV_TIME });
	take_recalls();
	if (sim_dice(300 / TICK_MS) == 0 && core_hold(w.core).on)
		work_off_hold();
	if (sim.now % RECOVER_MS != 0 || sim.now < w.recovery_due_ms)
		return true;
	(void)core_orphaned(w.core, sim.now, finish_orphaned, NULL);
	return scan_prepared() > 0 || busy;
}

static void run_seed(uint64_t seed)
{
	memset(&sim, 0, sizeof sim);
	memset(&w, 0, sizeof w);
	sim.seed = seed;
	sim.rng = seed * 7919;
	sim.now = TICK_MS;
	w.trouble = (enum world_kind)(seed % TROUBLES);
	w.mem = (struct mem){ sim_alloc, sim_free, NULL };
	core_config_default(&w.config);
	w.config.coordinator = BYTES("tc:1");
	w.config.seed = seed;
	w.config.first_id = 1000000001;
	w.config.id_block = 64;
	w.config.command_timeout_ms = 1000;
	w.config.retry_ms_first = 50;
	w.config.retry_ms_max = 1000;
	w.config.tombstones_max = 1 + (size_t)sim_dice(4);
	w.config.tombstone_keep_ms = KEEP_MS;
	w.config.recall = true;
	for (size_t i = 0; i < DEALS; i++)
		plan(&w.deals[i], i);
	start();
	do {
		sim.now += TICK_MS;
		sim.chaos = sim.now < TROUBLE_MS;
		REQUIRE(sim.now < END_MS); /* O3 */
	} while (tick());
	core_free(w.core);
	truncate_log(0);
}

static uint64_t number(const char *name, uint64_t otherwise)
{
	const char *text = getenv(name);

	return text ? strtoull(text, NULL, 10) : otherwise;
}

static void test_nobody_is_told_the_opposite_of_another(void **state)
{
	const struct sigaction trace = { .sa_handler = sim_print };
	const struct counts *c = &counts;
	uint64_t one = number("SEED", 0), n = number("SEEDS", 300);

	(void)state;
	assert_int_equal(sigaction(SIGABRT, &trace, NULL), 0);
	for (uint64_t seed = one ? one : 1; seed <= (one ? one : n); seed++)
		run_seed(seed);
	print_message(
		"%" PRIu64 " commits, %" PRIu64 " crashes, %" PRIu64
		" restores, %" PRIu64 " lookups, %" PRIu64 " repeated keys\n",
		c->commits, c->crashes, c->restores, c->recalled, c->repeats);
	print_message("%" PRIu64 " not found, %" PRIu64 " unknown, %" PRIu64
		      " presumed aborts, %" PRIu64
		      " orphaned branches, %" PRIu64 " overruled\n",
		      c->forgotten, c->unknown, c->presumed, c->orphaned,
		      c->overruled);
	if (one) {
		sim_print(0);
		return;
	}
	/* A simulation in which nothing happens proves nothing. */
	assert_true(c->commits > 0 && c->crashes > 0 && c->restores > 0);
	assert_true(c->recalled > 0 && c->repeats > 0 && c->forgotten > 0);
	assert_true(c->unknown > 0 && c->presumed > 0 && c->orphaned > 0);
	assert_true(c->overruled > 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_nobody_is_told_the_opposite_of_another),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
