#include "tc/core/sagas/saga_say.h"

#include "base/json.h"
#include "tc/core/rows.h"
#include "tc/core/sagas/saga_call.h"

#include <inttypes.h>

/*
 * What people read: the story of a run, line by line, and its state as JSON.
 */

static const char *const words[SAGA_STATUSES] = {
	[SAGA_RUNNING] = "running", [SAGA_COMPENSATING] = "compensating",
	[SAGA_HUNG] = "hung",       [SAGA_SUCCEEDED] = "succeeded",
	[SAGA_FAILED] = "failed",   [SAGA_COMPENSATED] = "compensated",
};

static const char *const moves[] = {
	[MOVE_FORWARD] = "forward", [MOVE_COMPENSATE] = "compensate",
	[MOVE_SKIP] = "skip",       [MOVE_COMPLETE] = "complete",
	[MOVE_REFUSE] = "refuse",
};

/* ---- the story ---- */

/* For "%.*s". */
#define TEXT(b) (int)(b).len, (const char *)(b).data

static struct bytes label_of(struct core *c, const struct call *call)
{
	if (call->compensation)
		return fx_printf(
			&c->fx,
			"task %" PRIu32 " \"%.*s\" (compensates task %" PRIu32
			") attempt %" PRIu32,
			call->task, TEXT(call->step), call->of, call->attempt);
	return FX_LINE(&c->fx, BYTES("task "), fx_number(&c->fx, call->task),
		       BYTES(" \""), call->step, BYTES("\" attempt "),
		       fx_number(&c->fx, call->attempt));
}

void saga_say_call(struct core *c, const struct call *call)
{
	struct bytes label = label_of(c, call);

	row_history(c, &(struct history){
			       .gtx = call->gtx->party.number,
			       .kind = HISTORY_SENT,
			       .task = call->task + 1,
			       .attempt = call->attempt,
			       .text = FX_LINE(
				       &c->fx, label, BYTES(": call "),
				       call->service,
				       bytes_of(call->method.len ? "." : ""),
				       call->method),
		       });
}

void saga_say_answer(struct core *c, const struct call *call,
		     const struct saga_event *e)
{
	static const char *const says[SAGA_ANSWERS] = {
		[SAGA_REFUSED] = "refused",
		[SAGA_IN_PROGRESS] = "in progress",
		[SAGA_UNKNOWN] = "outcome unknown",
		[SAGA_UNSENT] = "not delivered",
	};
	static const enum history_kind kinds[SAGA_ANSWERS] = {
		[SAGA_DONE] = HISTORY_DONE,
		[SAGA_REFUSED] = HISTORY_FAILED,
		[SAGA_IN_PROGRESS] = HISTORY_BUSY,
		[SAGA_UNKNOWN] = HISTORY_FAILED,
		[SAGA_UNSENT] = HISTORY_FAILED,
	};
	struct history line = {
		.gtx = call->gtx->party.number,
		.kind = kinds[e->answer],
		.task = call->task + 1,
		.attempt = call->attempt,
	};

	if (e->answer == SAGA_DONE) {
		line.says =
			call->compensation ? SAYS_TASK_UNDONE : SAYS_TASK_DONE;
		line.number = call->of;
		line.text = call->step;
	} else {
		struct bytes label = label_of(c, call);
		bool both = e->error.len > 0 && e->message.len > 0;

		line.text = fx_printf(
			&c->fx, "%.*s: %s%s%.*s%s%.*s", TEXT(label),
			says[e->answer],
			e->error.len + e->message.len > 0 ? ": " : "",
			TEXT(e->error), both ? ": " : "", TEXT(e->message));
	}
	row_history(c, &line);
}

void saga_say_silence(struct core *c, const struct gtx *g)
{
	LIST_EACH(node, &g->saga->calls) {
		const struct call *call =
			CONTAINER_OF(node, struct call, of_run);
		struct bytes label;

		if (!call_is_silent(c, call))
			continue;
		label = label_of(c, call);
		row_history(
			c,
			&(struct history){
				.gtx = g->party.number,
				.kind = HISTORY_FAILED,
				.task = call->task + 1,
				.attempt = call->attempt,
				.text = fx_printf(
					&c->fx, "%.*s: %s", TEXT(label),
					call_is_unsent(call)
						? "no participant was available"
						: "timed out"),
			});
	}
}

void saga_say_notes(struct core *c, const struct gtx *g)
{
	const struct saga_turn *turn = &c->sagas->turn;

	for (size_t i = 0; i < turn->n_notes; i++)
		row_history(
			c, &(struct history){
				   .gtx = g->party.number,
				   .kind = HISTORY_NOTE,
				   .task = turn->notes[i].task + 1,
				   .text = fx_copy(&c->fx, turn->notes[i].text),
			   });
}

#define LEFTOVERS_SHOWN 100 /* in the history; the run's JSON has all */

static void say_uncompensated(struct core *c, const struct gtx *g)
{
	const struct saga_turn *turn = &c->sagas->turn;

	for (size_t i = 0; i < turn->n_uncompensated && i < LEFTOVERS_SHOWN;
	     i++) {
		const struct saga_leftover *left = &turn->uncompensated[i];
		struct history line = { .gtx = g->party.number,
					.kind = HISTORY_NOTE,
					.task = left->task + 1 };

		line.text = fx_printf(
			&c->fx, "step \"%.*s\" %s and was not compensated",
			TEXT(left->step),
			left->certain ? "ran" : "may have run");
		row_history(c, &line);
	}
}

void saga_say_status(struct core *c, const struct gtx *g)
{
	static const enum history_kind kinds[SAGA_STATUSES] = {
		[SAGA_RUNNING] = HISTORY_NOTE,
		[SAGA_COMPENSATING] = HISTORY_DECIDED,
		[SAGA_HUNG] = HISTORY_HUNG,
		[SAGA_SUCCEEDED] = HISTORY_ENDED,
		[SAGA_FAILED] = HISTORY_ENDED,
		[SAGA_COMPENSATED] = HISTORY_ENDED,
	};
	const struct saga_turn *turn = &c->sagas->turn;

	say_uncompensated(c, g);
	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = kinds[turn->status],
			       .text = FX_LINE(
				       &c->fx, BYTES("saga "),
				       bytes_of(words[turn->status]),
				       bytes_of(turn->error.len ? ": " : ""),
				       turn->error,
				       bytes_of(turn->message.len ? ": " : ""),
				       turn->message),
		       });
	if (turn->status == SAGA_HUNG && turn->pivot.len > 0)
		row_history(
			c,
			&(struct history){
				.gtx = g->party.number,
				.kind = HISTORY_NOTE,
				.text = FX_LINE(
					&c->fx, BYTES("step \""), turn->pivot,
					BYTES("\" is a point of no return and may have run, so nothing is compensated")),
			});
}

void saga_say_start(struct core *c, const struct gtx *g)
{
	const struct saga_def *def = g->saga->machine->def;
	struct bytes version = saga_def_version(def);
	const struct saga_key *key = g->saga->key;

	row_history(
		c,
		&(struct history){
			.gtx = g->party.number,
			.kind = HISTORY_BEGUN,
			.text = fx_printf(
				&c->fx,
				"saga begun: machine %.*s%s%.*s%s%s%.*s",
				TEXT(saga_def_name(def)),
				version.len ? " version " : "", TEXT(version),
				g->saga->machine->owner ? ", inline definition"
							: "",
				key ? ", business key " : "",
				key ? (int)key->key.len : 0,
				key ? (const char *)key->key.data : ""),
		});
}

void saga_say_move(struct core *c, const struct gtx *g, enum saga_move move,
		   struct bytes reason)
{
	row_history(c, &(struct history){
			       .gtx = g->party.number,
			       .kind = HISTORY_OPERATOR,
			       .text = fx_printf(&c->fx, "operator: %s%s%.*s",
						 moves[move],
						 reason.len ? ": " : "",
						 TEXT(reason)),
		       });
}

#define GIVEN_SHOWN 200 /* bytes */

void saga_say_given(struct core *c, const struct gtx *g, uint32_t task,
		    enum saga_move move, struct bytes json)
{
	struct bytes shown = model_cut(json, GIVEN_SHOWN);

	row_history(
		c,
		&(struct history){
			.gtx = g->party.number,
			.kind = HISTORY_OPERATOR,
			.task = task == TASK_ALL ? 0 : task + 1,
			.text = fx_printf(
				&c->fx, "%s supplied by the operator: %.*s%s",
				move == MOVE_SKIP ? "result" : "input",
				TEXT(shown), shown.len < json.len ? "…" : ""),
		});
}

/* ---- as JSON ---- */

static const char *place_of(const struct call *call)
{
	switch (call->job.place) {
	case PLACE_HELD:
		return "being stored";
	case PLACE_QUEUED:
		return "waits for a participant";
	default:
		return "under way";
	}
}

static void put_call(struct json *j, const struct call *call)
{
	json_object(j, NULL);
	json_number(j, "task", call->task);
	json_text(j, "step", call->step);
	if (call->compensation)
		json_number(j, "of", call->of);
	json_number(j, "attempt", call->attempt);
	json_text(j, "service", call->service);
	if (call->method.len)
		json_text(j, "method", call->method);
	json_text(j, "is", bytes_of(place_of(call)));
	json_end(j);
}

/* Those of a run that has ended now still stand there until it is gone. */
static void put_calls(struct json *j, const struct saga_run *run,
		      enum saga_status status)
{
	json_array(j, "calls");
	LIST_EACH(node, &run->calls) {
		const struct call *call =
			CONTAINER_OF(node, struct call, of_run);

		if (status < SAGA_SUCCEEDED && call->job.place != PLACE_NONE &&
		    !call->given_up)
			put_call(j, call);
	}
	json_end(j);
}

static void put_uncompensated(struct json *j, const struct saga_turn *turn)
{
	json_array(j, "uncompensated");
	for (size_t i = 0; i < turn->n_uncompensated; i++) {
		const struct saga_leftover *left = &turn->uncompensated[i];

		json_object(j, NULL);
		json_text(j, "step", left->step);
		json_number(j, "task", left->task);
		json_text(j, "is",
			  bytes_of(left->certain ? "done" : "unknown"));
		json_end(j);
	}
	json_end(j);
}

static int json_of(struct core *c, struct saga_live *live,
		   int (*put)(struct saga_live *live, struct buf *out),
		   struct bytes *out)
{
	struct buf b;
	int rc;

	buf_init(&b, &c->fx.arena.as_mem);
	rc = put(live, &b);
	*out = buf_bytes(&b); /* stays in the arena */
	return rc;
}

int saga_detail(struct core *c, const struct gtx *g,
		const struct saga_turn *turn, bool with_inputs,
		struct bytes *out)
{
	const struct saga_run *run = g->saga;
	const struct saga_def *def = run->machine->def;
	struct bytes path, early, data, journal = { 0 }, inputs = { 0 };
	struct buf b;
	struct json j;
	int rc = json_of(c, run->live, saga_live_path, &path);

	if (rc == OK)
		rc = json_of(c, run->live, saga_live_early, &early);
	if (rc == OK && saga_def_is_code(def))
		rc = json_of(c, run->live, saga_live_journal, &journal);
	if (rc == OK && with_inputs && !saga_def_is_code(def))
		rc = json_of(c, run->live, saga_live_inputs, &inputs);
	if (rc == OK)
		rc = saga_live_data(run->live, &data);

	if (rc != OK)
		return rc;
	buf_init(&b, &c->fx.arena.as_mem);
	json_init(&j, &b);
	json_object(&j, NULL);
	json_text(&j, "status", bytes_of(words[turn->status]));
	json_text(&j, "machine", saga_def_name(def));
	json_text_or_null(&j, "version", saga_def_version(def));
	json_text_or_null(&j, "business_key",
			  run->key ? run->key->key : BYTES(""));
	json_raw(&j, "data", data);
	json_text_or_null(&j, "error", turn->error);
	json_text_or_null(&j, "message", turn->message);
	if (turn->pivot.len > 0)
		json_text(&j, "point_of_no_return", turn->pivot);
	if (!bytes_equal(early, BYTES("[]")))
		json_raw(&j, "early_answers", early);
	if (turn->n_uncompensated > 0)
		put_uncompensated(&j, turn);
	if (turn->code_version)
		json_number(&j, "code_version", turn->code_version);
	if (journal.len > 0)
		json_raw(&j, "journal", journal);
	json_raw(&j, "path", path);
	if (inputs.len > 0)
		json_raw(&j, "inputs", inputs);
	put_calls(&j, run, turn->status);
	/* One that was put can be asked for by its name. */
	if (run->machine->owner)
		json_raw(&j, "definition", run->machine->document);
	json_end(&j);
	*out = fx_take(&c->fx, &b);
	return fx_ok(&c->fx) ? OK : E_NOMEM;
}
