#include "tests/random/statement.h"

/* How many cases have their tables in common: to make tables is dear. */
#define CASES_A_TABLE 40

/* ---- transactions ---- */

static struct case_step *add(struct draw *w, unsigned global, unsigned block,
			     const char *sql)
{
	struct case_step *s = &w->c->steps[w->c->n_steps++];

	REQUIRE(w->c->n_steps <= CASE_STEPS);
	*s = (struct case_step){ .global = global,
				 .who = global ? CASE_OTHER : w->branch,
				 .block = block,
				 .call = w->call,
				 .sql = sql };
	return s;
}

static void draw_local(struct draw *w, unsigned global, unsigned block)
{
	unsigned n = 1 + dice_of_n(&w->dice, 5);
	/* SQLite's outermost savepoint is a transaction. */
	const bool by_savepoint = w->c->dialect == DIALECT_SQLITE && block % 2;
	const char *commit =
		by_savepoint ? "RELEASE SAVEPOINT whole" : "COMMIT";
	bool saved = false;

	add(w, global, block, by_savepoint ? "SAVEPOINT whole" : "BEGIN")
		->frame = true;
	for (unsigned i = 0; i < n; i++) {
		if (draw_one_in(w, 4)) {
			add(w, global, block, "SAVEPOINT s");
			saved = true;
		} else if (saved && w->c->dialect != DIALECT_SQLITE) {
			/* Neither ends the transaction, nor replaces s. */
			add(w, global, block,
			    w->c->dialect == DIALECT_MYSQL
				    ? "SET autocommit = 1"
				    : "SAVEPOINT \"S\"");
		}
		add(w, global, block, draw_statement(w));
		if (saved && draw_one_in(w, 3))
			add(w, global, block, "ROLLBACK TO SAVEPOINT s");
	}
	add(w, global, block, draw_one_in(w, 6) ? "ROLLBACK" : commit)->frame =
		true;
}

/* The one that is open beside the first, or one for this block alone. */
static unsigned draw_other(struct draw *w)
{
	struct random_case *c = w->c;

	if (draw_one_in(w, 2))
		return 1;
	c->globals[c->n_globals] =
		(struct case_global){ .commit = !draw_one_in(w, 3),
				      .early = true };
	return c->n_globals++;
}

static void draw_steps(struct draw *w)
{
	struct random_case *c = w->c;
	unsigned branches = 1 + dice_of_n(&w->dice, CASE_BRANCHES);
	unsigned blocks = 1 + dice_of_n(&w->dice, CASE_BLOCKS);

	for (unsigned i = 0; i < 2; i++)
		c->globals[i].commit = draw_one_in(w, 2);
	c->globals[1].early = c->globals[1].commit && draw_one_in(w, 2);
	c->last_first = draw_one_in(w, 2);
	c->n_globals = 2;
	for (unsigned b = 0; b < blocks; b++) {
		unsigned global = draw_one_in(w, 4) ? draw_other(w) : 0;

		w->branch = (int)dice_of_n(&w->dice, branches);
		/* Half by neutral calls. */
		w->call = (enum case_call)(draw_one_in(w, 2) *
					   (1 + dice_of_n(&w->dice, 2)));
		if (draw_one_in(w, 2))
			draw_local(w, global, b);
		else
			add(w, global, b, draw_statement(w));
	}
}

static void draw_rows(struct draw *w)
{
	struct case_list *rows = &w->c->rows;

	rows->at = arena_array(w->arena, 8 * (size_t)CASE_TABLES,
			       sizeof *rows->at);
	REQUIRE(rows->at);
	for (unsigned t = 0; t < w->shapes.n; t++) {
		unsigned n = 2 + dice_of_n(&w->dice, 5);

		for (unsigned i = 0; i < n; i++) {
			put_row(&w->text, &w->dice, &w->shapes,
				&w->shapes.at[t]);
			rows->at[rows->n++] = take_text(w->arena, &w->text);
		}
	}
}

void statement_case_draw(struct random_case *c, struct arena *arena,
			 const struct case_source *source, uint64_t number)
{
	struct draw w = { .c = c, .arena = arena };

	case_init(c, arena, source, number);
	buf_init(&w.text, &mem_heap);
	/* Tables and cases each have a row of numbers of their own. */
	w.dice = dice_of(~c->seed, number / CASES_A_TABLE);
	shapes_draw(&w.shapes, &w.dice, arena, c->dialect, &c->tables);
	w.dice = dice_of(c->seed, number);
	draw_rows(&w);
	draw_steps(&w);
	buf_fini(&w.text);
}
