#include "tests/random/schema/ddl.h"
#include "tests/random/schema/dml.h"

/* Creating a schema costs as much as many cases, so cases share it. */
#define CASES_PER_SCHEMA 20

static struct case_step *add_step(struct random_case *c,
				  const struct case_step *block,
				  const char *sql)
{
	struct case_step *step = &c->steps[c->n_steps++];

	REQUIRE(c->n_steps <= CASE_STEPS);
	*step = *block;
	step->sql = sql;
	if (sql)
		step->traits = 0;
	return step;
}

static void draw_local_transaction(struct random_case *c, struct arena *arena,
				   struct dml *w, const struct case_step *block)
{
	add_step(c, block, "BEGIN")->frame = true;
	for (unsigned left = 1 + dice_of_n(w->d, 3); left > 0; left--) {
		bool savepoint = dice_one_in(w->d, 5);

		if (savepoint)
			add_step(c, block, "SAVEPOINT s");
		dml_draw(w, arena, add_step(c, block, NULL));
		if (savepoint && dice_one_in(w->d, 2))
			add_step(c, block, "ROLLBACK TO SAVEPOINT s");
	}
	add_step(c, block, dice_one_in(w->d, 10) ? "ROLLBACK" : "COMMIT")
		->frame = true;
}

static void draw_block(struct random_case *c, struct arena *arena,
		       struct dml *w, unsigned number)
{
	enum trait stranger = c->dialect == DIALECT_MYSQL ? TRAIT_OTHER_DATABASE
							  : TRAIT_NO_TEMP;
	struct case_step block = { .block = number };
	bool duel = w->duel && number < 2;

	if (number > 0 && (duel || model_wants(w->m, w->d, TRAIT_OVERLAP, 2))) {
		block.global = 1;
		block.who = CASE_OTHER;
		block.traits |= TRAIT_BIT(TRAIT_OVERLAP);
	}
	if (model_wants(w->m, w->d, stranger, 5)) {
		block.who = CASE_STRANGER;
		block.traits |= TRAIT_BIT(stranger);
	}
	if (c->one_trip)
		block.traits |= TRAIT_BIT(TRAIT_ONE_TRIP);
	if (dice_one_in(w->d, 2))
		block.call = dice_one_in(w->d, 2) ? CALL_NATIVE : CALL_PREPARED;
	if (!duel && dice_one_in(w->d, 4))
		draw_local_transaction(c, arena, w, &block);
	else
		dml_draw(w, arena, add_step(c, &block, NULL));
}

void schema_case_draw(struct random_case *c, struct arena *arena,
		      const struct case_source *source, uint64_t number)
{
	struct dice d = dice_of(source->seed, number);
	struct model m;
	struct dml w;

	case_init(c, arena, source, number);
	c->masks_keys = true;
	model_draw(&m, source, number / CASES_PER_SCHEMA);
	ddl_write(c, arena, &m);
	seed_write(c, arena, &m, &d);
	c->n_globals = 2;
	c->globals[0].commit = dice_one_in(&d, 4);
	c->globals[1].commit = dice_one_in(&d, c->globals[0].commit ? 3 : 2);
	c->globals[1].early = c->globals[1].commit && dice_one_in(&d, 4);
	c->last_first = dice_one_in(&d, 2);
	c->one_trip = model_wants(&m, &d, TRAIT_ONE_TRIP, 2);
	dml_init(&w, &m, &d);
	for (unsigned b = 0, n = 4 + dice_of_n(&d, CASE_BLOCKS - 3); b < n; b++)
		draw_block(c, arena, &w, b);
	dml_fini(&w);
}
