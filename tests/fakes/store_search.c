#include "tests/fakes/store_search.h"

#include "base/arena.h"
#include "base/hash.h"

#include <poll.h>
#include <stdio.h>
#include <strings.h>

#define FIRST_NUMBER UINT64_C(7300000000999000)
#define NUMBER_STEP  3
#define FIRST_MS     1000000

static const char *const applications[] = { "shop", "Billing", "w\xc3\xa4ren",
					    "" };
static const char *const resources[] = { "http://wallet", "stock-db",
					 "http://Mail/send" };
static const enum branch_mode modes[] = { MODE_AT, MODE_TCC, MODE_XA,
					  MODE_MSG };
static const char *const actors[] = { "user admin", "user Sysadmin",
				      "user oidc:ci", "admin" };
static const char *const actions[] = { "retry", "login", "batch_retry" };
static const char *const xids[] = { "", "tc:1:7", "tc:1:17", "tc:7:1" };

static size_t draw(struct search_oracle *o, size_t n)
{
	return random_next(&o->random) % n;
}

#define PICK(o, list) (list)[draw(o, ARRAY_LEN(list))]

/* ---- filling a store ---- */

static void draw_texts(struct search_oracle *o, struct oracle_tx *t, size_t i)
{
	static const char *const names[] = { "Checkout", "refund", "pay" };
	size_t form = draw(o, 4);

	if (draw(o, 20) == 0)
		(void)snprintf(t->name, sizeof t->name, "Import %zu", i);
	else
		(void)snprintf(t->name, sizeof t->name, "%s", PICK(o, names));
	if (form == 0)
		(void)snprintf(t->key, sizeof t->key, "Order-%zu", i);
	else if (form == 1)
		(void)snprintf(t->key, sizeof t->key, "%llx",
			       (unsigned long long)random_next(&o->random));
	else if (form == 2)
		(void)snprintf(t->key, sizeof t->key, "a\"b\\%zu", i % 50);
}

static void draw_tx(struct search_oracle *o, size_t i)
{
	struct oracle_tx *t = &o->all[i];

	*t = (struct oracle_tx){
		.number = FIRST_NUMBER + NUMBER_STEP * i,
		.began_ms = FIRST_MS + 10 * i,
		.status = draw(o, 300) ? GTX_COMMITTED : GTX_ROLLBACKED,
		.kind = (enum gtx_kind)draw(o, 3),
		.application = PICK(o, applications),
		.n_branches = (unsigned)draw(o, 4),
		.is_kept = true,
	};
	t->ended_ms = FIRST_MS + 10 * o->n_ended + 1 + draw(o, 9);
	draw_texts(o, t, i);
	for (unsigned b = 0; b < t->n_branches; b++) {
		t->branches[b].mode = PICK(o, modes);
		t->branches[b].resource = PICK(o, resources);
	}
}

/* Stores have both forms of a summary. */
static void put_summary(struct buf *out, const struct oracle_tx *t,
			bool is_short)
{
	buf_put_text(out, is_short ? "[[" : "{\"branches\":[");
	for (unsigned b = 0; b < t->n_branches; b++) {
		buf_put_text(out, b > 0 ? "," : "");
		if (is_short)
			buf_printf(out, "[1,%d,5,\"%s\"]",
				   (int)t->branches[b].mode,
				   t->branches[b].resource);
		else
			buf_printf(out, "{\"resource\":\"%s\",\"mode\":\"%s\"}",
				   t->branches[b].resource,
				   branch_mode_name((int)t->branches[b].mode));
	}
	buf_put_char(out, ']');
	if (t->key[0]) {
		buf_put_text(out, is_short ? ",\"" : ",\"business_key\":\"");
		for (const char *c = t->key; *c; c++)
			buf_printf(out, "%s%c", strchr("\"\\", *c) ? "\\" : "",
				   *c);
		buf_put_char(out, '"');
	}
	buf_put_char(out, is_short ? ']' : '}');
}

/* Every 97th transaction ends after 1,455 later ones. */
static size_t next_to_end(const struct search_oracle *o)
{
	const size_t late = (size_t)97 * 15, turn = o->n_ended;

	if (turn % 97 != 0)
		return turn;
	return turn >= late ? turn - late : SIZE_MAX;
}

static struct effect draw_audit(struct search_oracle *o)
{
	struct audit *a = &o->audits[o->n_audits++];

	*a = (struct audit){ .id = o->n_audits,
			     .wall_ms = FIRST_MS + 10 * o->n_ended };
	a->actor = bytes_of(PICK(o, actors));
	a->action = bytes_of(PICK(o, actions));
	a->xid = bytes_of(PICK(o, xids));
	return (struct effect){ .type = FX_AUDIT, .audit = *a };
}

void oracle_archive(struct search_oracle *o, struct store *s, uint64_t epoch,
		    size_t n)
{
	struct effect *fx = mem_array(&mem_heap, 2 * n, sizeof *fx);
	struct arena arena;
	size_t n_fx = 0;

	arena_init(&arena, &mem_heap, 0);
	for (; n > 0; o->n_ended++) {
		size_t i = next_to_end(o);
		const struct oracle_tx *t;
		struct buf summary;

		assert_true(o->n_ended < ORACLE_MAX);
		if (i == SIZE_MAX)
			continue;
		draw_tx(o, i);
		t = &o->all[i];
		buf_init(&summary, &arena.as_mem);
		put_summary(&summary, t, draw(o, 10) > 0);
		fx[n_fx++] = (struct effect){
			.type = FX_ARCHIVE,
			.archive = { .gtx = t->number,
				     .status = t->status,
				     .kind = t->kind,
				     .name = bytes_of(t->name),
				     .application = bytes_of(t->application),
				     .began_wall_ms = t->began_ms,
				     .ended_wall_ms = t->ended_ms,
				     .summary = buf_bytes(&summary) }
		};
		if (n-- % 4 == 0)
			fx[n_fx++] = draw_audit(o);
	}
	assert_int_equal(store_apply(s, fx, n_fx, epoch, true), OK);
	arena_fini(&arena);
	mem_free(&mem_heap, fx);
}

static bool mark_kept(void *ctx, const struct archive *a)
{
	struct search_oracle *o = ctx;

	o->all[(a->gtx - FIRST_NUMBER) / NUMBER_STEP].is_kept = true;
	return true;
}

size_t oracle_note_pruned(struct search_oracle *o, struct store *s)
{
	size_t n = 0;

	for (size_t i = 0; i < ORACLE_MAX; i++)
		o->all[i].is_kept = false;
	assert_int_equal(store_archived(s, 0, ORACLE_MAX, mark_kept, o), OK);
	for (size_t i = 0; i < ORACLE_MAX; i++)
		n += o->all[i].is_kept;
	return n;
}

/* ---- what a filter means; its texts are C strings here ---- */

static const char *c_text(struct bytes b)
{
	return b.len > 0 ? (const char *)b.data : "";
}

static bool is_same(const struct gtx_filter *f, const char *text,
		    struct bytes wanted)
{
	return wanted.len == 0 ||
	       (f->verbatim ? strcmp : strcasecmp)(text, c_text(wanted)) == 0;
}

static bool has_suffix(const char *text, const char *end)
{
	return strlen(text) >= strlen(end) &&
	       strcasecmp(text + strlen(text) - strlen(end), end) == 0;
}

static bool passes_text(const struct gtx_filter *f, const struct oracle_tx *t,
			const char *number)
{
	const char *const texts[] = { t->name, t->application, t->key };
	const char *part = c_text(f->text);

	for (size_t i = 0; i < ARRAY_LEN(texts); i++)
		if (f->verbatim ? strstr(texts[i], part)
				: strcasestr(texts[i], part))
			return true;
	return f->verbatim ? strcmp(number, part) == 0
			   : f->text.len >= 3 && has_suffix(number, part);
}

static bool tx_passes(const struct gtx_filter *f, const struct oracle_tx *t)
{
	bool of_mode = f->modes == 0, on_resource = f->resource.len == 0;
	uint64_t age_ms = t->ended_ms - t->began_ms;
	char number[24];

	for (unsigned b = 0; b < t->n_branches; b++) {
		of_mode |= f->modes >> t->branches[b].mode & 1;
		on_resource |= is_same(f, t->branches[b].resource, f->resource);
	}
	(void)snprintf(number, sizeof number, "%llu",
		       (unsigned long long)t->number);
	return of_mode && on_resource && (!f->after || t->number < f->after) &&
	       (f->status < 0 || f->status == (int)t->status) &&
	       (!f->kinds || f->kinds >> t->kind & 1) &&
	       age_ms >= f->age_ms_min &&
	       (!f->age_ms_max || age_ms <= f->age_ms_max) &&
	       t->began_ms >= f->since_wall_ms &&
	       (!f->until_wall_ms || t->began_ms < f->until_wall_ms) &&
	       is_same(f, t->name, f->name) &&
	       is_same(f, t->application, f->application) &&
	       is_same(f, t->key, f->business_key) &&
	       has_suffix(t->key, c_text(f->key_end)) &&
	       has_suffix(number, c_text(f->digits)) &&
	       passes_text(f, t, number);
}

static bool audit_entry_passes(const struct audit_filter *f,
			       const struct audit *a)
{
	const char *name = strchr(c_text(a->actor), ' ');
	const char *subject = strchr(c_text(a->actor), ':');
	const char *action = bytes_equal(f->action, BYTES("batch-retry"))
				     ? "batch_retry"
				     : c_text(f->action);
	const char *number = strrchr(c_text(a->xid), ':');

	return (!f->before || a->id < f->before) &&
	       a->wall_ms >= f->since_wall_ms &&
	       (!f->until_wall_ms || a->wall_ms < f->until_wall_ms) &&
	       (!f->actor.len ||
		!strcasecmp(c_text(a->actor), c_text(f->actor)) ||
		(name && !strcasecmp(name + 1, c_text(f->actor))) ||
		(subject && !strcasecmp(subject + 1, c_text(f->actor)))) &&
	       (!f->action.len || !strcasecmp(c_text(a->action), action)) &&
	       (!f->xid.len || bytes_equal(a->xid, f->xid) ||
		(number && !strcmp(number + 1, c_text(f->xid))));
}

/* ---- drawing filters ---- */

/* A copy in which some letters have changed their case. */
static struct bytes as_typed(struct search_oracle *o, struct arena *arena,
			     const char *text, size_t len)
{
	char *copy =
		arena_text(arena, (struct bytes){ (const uint8_t *)text, len });

	for (char *c = copy; *c; c++)
		if ((*c | 0x20) >= 'a' && (*c | 0x20) <= 'z' && draw(o, 8) == 0)
			*c ^= 0x20;
	return bytes_of(copy);
}

static struct bytes part_of(struct search_oracle *o, struct arena *arena,
			    const char *text)
{
	size_t at = draw(o, strlen(text) + 1);

	return as_typed(o, arena, text + at, draw(o, strlen(text) - at + 1));
}

static struct bytes last_digits(struct search_oracle *o, struct arena *arena,
				uint64_t number)
{
	char text[24];
	size_t len = (size_t)snprintf(text, sizeof text, "%llu",
				      (unsigned long long)number);
	size_t n = draw(o, 8) ? 3 + draw(o, 5) : len;

	return as_typed(o, arena, text + len - n, n);
}

/* Most conditions come from a transaction, so that they match at least that one. */
static void add_condition(struct search_oracle *o, struct arena *arena,
			  const struct oracle_tx *t, struct gtx_filter *f)
{
	const char *dash = strchr(t->key, '-'), *resource = PICK(o, resources);

	switch (draw(o, 16)) {
	case 0:
		f->status = draw(o, 4) ? GTX_ROLLBACKED
				       : (int)draw(o, GTX_STATUSES);
		break;
	case 1:
		f->kinds = 1u << t->kind;
		break;
	case 2:
		f->modes = UINT64_C(1) << PICK(o, modes);
		break;
	case 3:
		f->name = as_typed(o, arena, t->name, strlen(t->name));
		break;
	case 4:
		f->application = as_typed(o, arena, t->application,
					  strlen(t->application));
		break;
	case 5:
		f->business_key = as_typed(o, arena, t->key, strlen(t->key));
		break;
	case 6:
		f->key_end = bytes_of(dash ? dash : "-0");
		break;
	case 7:
		f->digits = last_digits(o, arena, t->number);
		break;
	case 8:
		f->text = last_digits(o, arena, t->number);
		break;
	case 9:
		f->text = part_of(o, arena,
				  draw(o, 2) ? t->name : t->application);
		break;
	case 10:
		f->resource = as_typed(o, arena, resource, strlen(resource));
		break;
	case 11:
		f->since_wall_ms = t->began_ms;
		break;
	case 12:
		f->until_wall_ms = t->began_ms + draw(o, 2);
		break;
	case 13:
		*(draw(o, 2) ? &f->age_ms_min : &f->age_ms_max) =
			t->ended_ms - t->began_ms;
		break;
	default:
		f->text = draw(o, 8) ? part_of(o, arena, t->key)
				     : BYTES("nowhere");
	}
}

/* Perhaps the first, and perhaps one that was pruned. */
static const struct oracle_tx *any_tx(struct search_oracle *o)
{
	size_t i = draw(o, 8) ? draw(o, o->n_ended) : 1;

	return &o->all[o->all[i].number ? i : 1];
}

/* ---- comparing ---- */

static bool note_number(void *ctx, const struct archive *a)
{
	buf_printf(ctx, "%llu ", (unsigned long long)a->gtx);
	return true;
}

static bool note_audit_id(void *ctx, const struct audit *a)
{
	buf_printf(ctx, "%llu ", (unsigned long long)a->id);
	return true;
}

struct oracle_round {
	struct gtx_filter filters[2];
	struct audit_filter audit_filter;
	struct store_reach reach;
	struct buf found;
};

static int ask_store(struct store *s, struct oracle_round *r)
{
	int rc = store_reach(s, &r->reach);

	buf_clear(&r->found);
	for (size_t i = 0; i < ARRAY_LEN(r->filters) && rc == OK; i++) {
		rc = store_search(s, &r->filters[i], note_number, &r->found);
		buf_put_text(&r->found, "; ");
	}
	return rc == OK ? store_search_audits(s, &r->audit_filter,
					      note_audit_id, &r->found)
			: rc;
}

static int ask_in_inquiry(struct store *s, struct oracle_round *r)
{
	struct store_inquiry *mine = NULL;
	int rc;

	do {
		while (store_inquiry_waits(s, mine))
			(void)poll(NULL, 0, 1);
		store_inquire(s, &mine, false);
		rc = ask_store(s, r);
	} while (store_inquired(s));
	store_inquiry_end(s, &mine);
	return rc;
}

static void expect_results(const struct search_oracle *o,
			   const struct oracle_round *r, struct buf *want)
{
	for (size_t k = 0; k < ARRAY_LEN(r->filters); k++) {
		for (size_t i = ORACLE_MAX, n = 0;
		     i-- > 0 && n < r->filters[k].limit;)
			if (o->all[i].is_kept &&
			    tx_passes(&r->filters[k], &o->all[i]))
				n += note_number(
					want,
					&(struct archive){
						.gtx = o->all[i].number });
		buf_put_text(want, "; ");
	}
	for (size_t i = o->n_audits, n = 0;
	     i-- > 0 && n < r->audit_filter.limit;)
		if (audit_entry_passes(&r->audit_filter, &o->audits[i]))
			n += note_audit_id(want, &o->audits[i]);
}

static void draw_round(struct search_oracle *o, struct arena *arena,
		       struct oracle_round *r)
{
	static const size_t limits[] = { 1, 5, 51, 51, 1500 };
	static const char *const who[] = { "",    "",   "ADMIN", "user admin",
					   "min", "ci", "nobody" };
	static const char *const what[] = { "", "", "Retry", "batch-retry",
					    "try" };
	static const char *const which[] = { "", "", "7", "tc:1:17", "1" };

	for (size_t k = 0; k < ARRAY_LEN(r->filters); k++) {
		struct gtx_filter *f = &r->filters[k];
		const struct oracle_tx *t = any_tx(o);

		*f = (struct gtx_filter){ .status = -1,
					  .limit = PICK(o, limits) };
		f->verbatim = draw(o, 8) == 0;
		f->after = draw(o, 4) ? 0 : any_tx(o)->number;
		for (size_t n = 1 + draw(o, 3); n > 0; n--)
			add_condition(o, arena, t, f);
	}
	r->audit_filter = (struct audit_filter){ .limit = PICK(o, limits) };
	r->audit_filter.before = draw(o, 3) ? 0 : draw(o, o->n_audits);
	r->audit_filter.since_wall_ms = draw(o, 3) ? 0 : any_tx(o)->began_ms;
	r->audit_filter.until_wall_ms = draw(o, 3) ? 0 : any_tx(o)->began_ms;
	r->audit_filter.actor = bytes_of(PICK(o, who));
	r->audit_filter.action = bytes_of(PICK(o, what));
	r->audit_filter.xid = bytes_of(PICK(o, which));
}

void oracle_check(struct search_oracle *o, struct store *s, int searches)
{
	uint64_t oldest_ms = 0;

	for (size_t i = 0; i < ORACLE_MAX; i++)
		if (o->all[i].is_kept &&
		    (!oldest_ms || o->all[i].ended_ms < oldest_ms))
			oldest_ms = o->all[i].ended_ms;
	for (int i = 0; i < searches; i++) {
		struct oracle_round r;
		struct arena arena;
		struct buf want;

		arena_init(&arena, &mem_heap, 0);
		buf_init(&want, &arena.as_mem);
		buf_init(&r.found, &arena.as_mem);
		draw_round(o, &arena, &r);
		expect_results(o, &r, &want);
		if ((i % 2 ? ask_in_inquiry(s, &r) : ask_store(s, &r)) != OK)
			fail_msg("%s", store_error(s));
		assert_string_equal(buf_text(&r.found), buf_text(&want));
		assert_int_equal(r.reach.archive_wall_ms, oldest_ms);
		assert_int_equal(r.reach.audit_wall_ms, o->audits[0].wall_ms);
		arena_fini(&arena);
	}
}
