#include "tests/fakes/sim_bank.h"

#include <stdlib.h>

void bank_init(struct bank *b)
{
	*b = (struct bank){ 0 };
	for (int d = 0; d < BANK_DBS; d++)
		for (int a = 0; a < BANK_ACCOUNTS; a++)
			b->value[d][a] = 1000;
}

void bank_fini(struct bank *b)
{
	while (b->works) {
		struct work *w = b->works;

		b->works = w->next;
		free(w);
	}
}

int64_t bank_total(const struct bank *b)
{
	int64_t total = 0;

	for (int d = 0; d < BANK_DBS; d++)
		for (int a = 0; a < BANK_ACCOUNTS; a++)
			total += b->value[d][a];
	return total;
}

struct work *bank_find(struct bank *b, uint64_t branch)
{
	struct work *w = b->works;

	while (w && w->branch != branch)
		w = w->next;
	return w;
}

static struct work *get(struct bank *b, uint64_t gtx, uint64_t branch, bool tcc,
			int db)
{
	struct work *w = bank_find(b, branch);

	if (!w) {
		w = calloc(1, sizeof *w);
		REQUIRE(w);
		w->branch = branch;
		w->gtx = gtx;
		w->tcc = tcc;
		w->db = db;
		w->next = b->works;
		b->works = w;
	}
	REQUIRE(w->gtx == gtx && w->tcc == tcc && w->db == db);
	return w;
}

bool bank_do(struct bank *b, uint64_t gtx, uint64_t branch, bool tcc, int db,
	     int account, int64_t delta)
{
	struct work *w = get(b, gtx, branch, tcc, db);

	if (w->state == WORK_ROLLBACKED)
		return false;
	REQUIRE(w->state == WORK_NONE); /* the branch's number is its own */
	w->account = account;
	w->delta = delta;
	w->before = b->value[db][account];
	w->after = w->before + delta;
	b->value[db][account] = w->after;
	w->state = WORK_DONE;
	return true;
}

void bank_fail(struct bank *b, uint64_t gtx, uint64_t branch, bool tcc, int db)
{
	struct work *w = get(b, gtx, branch, tcc, db);

	if (w->state == WORK_NONE)
		w->state = WORK_FAILED;
}

static enum branch_status commit(struct work *w)
{
	REQUIRE(w->state != WORK_ROLLBACKED); /* never both */
	if (w->tcc)
		REQUIRE(w->state == WORK_DONE || w->state == WORK_COMMITTED);
	w->state = WORK_COMMITTED;
	return BRANCH_COMMITTED;
}

/* Once a transaction has nothing left on a row, that is as before its first work
 * there, however often it was changed. */
static void check_row(const struct bank *b, const struct work *undone)
{
	const struct work *first = undone;

	for (const struct work *w = b->works; w; w = w->next) {
		if (w->gtx != undone->gtx || w->tcc || w->delta == 0 ||
		    w->db != undone->db || w->account != undone->account)
			continue;
		if (w->state == WORK_DONE)
			return;
		if (w->branch < first->branch)
			first = w;
	}
	REQUIRE(b->value[first->db][first->account] == first->before ||
		b->loose[first->db][first->account]);
}

/* Within one database, no newer work of the transaction is still in place, unless that
 * is TCC or an operator has intervened. */
static void check_order(const struct bank *b, const struct work *undone)
{
	for (const struct work *w = b->works; w; w = w->next)
		if (w->gtx == undone->gtx && w->db == undone->db &&
		    w->branch > undone->branch && w->state == WORK_DONE)
			REQUIRE(w->tcc || b->loose[w->db][w->account]);
}

/* Whether `w` has to wait for other work of its transaction, because of b->trouble. */
static bool is_obstructed(const struct bank *b, const struct work *w)
{
	for (const struct work *k = b->works; k; k = k->next) {
		if (k->gtx != w->gtx || k->state != WORK_DONE ||
		    k->tcc == w->tcc)
			continue;
		if (w->tcc ? b->trouble == BANK_PROVIDER_DOWN && !w->ordered &&
				     k->branch < w->branch
			   : b->trouble == BANK_TRY_REFERS &&
				     k->branch > w->branch && k->db == w->db)
			return true;
	}
	return false;
}

static enum branch_status rollback(struct bank *b, struct work *w)
{
	int64_t *value = &b->value[w->db][w->account];

	REQUIRE(w->state != WORK_COMMITTED); /* never both */
	if (w->state == WORK_DONE && is_obstructed(b, w))
		return w->tcc ? BRANCH_ROLLBACK_RETRYABLE
			      : BRANCH_ROLLBACK_UNRETRYABLE;
	if (w->state == WORK_DONE)
		check_order(b, w);
	if (w->state == WORK_DONE && w->tcc) {
		*value -= w->delta;
	} else if (w->state == WORK_DONE) {
		if (b->row_lock[w->db][w->account])
			return BRANCH_ROLLBACK_RETRYABLE;
		if (*value != w->after) { /* somebody wrote it meanwhile */
			REQUIRE(b->loose[w->db][w->account]);
			return BRANCH_ROLLBACK_UNRETRYABLE;
		}
		*value = w->before;
		w->state = WORK_ROLLBACKED;
		check_row(b, w);
	}
	w->state = WORK_ROLLBACKED;
	return BRANCH_ROLLBACKED;
}

enum branch_status bank_command(struct bank *b, uint64_t gtx, uint64_t branch,
				bool tcc, int db, bool commits)
{
	struct work *w = get(b, gtx, branch, tcc, db);

	return commits ? commit(w) : rollback(b, w);
}
