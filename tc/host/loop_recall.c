/* Passes the core's questions to the store, one batch at a time, and the answers back
 * (tc/core/recall.h). */
#include "tc/host/loop_impl.h"

#include "base/log.h"

#define WARN_EVERY_MS 10000

static void answer_questions(struct loop *l)
{
	struct event ev = { .type = EV_RECALLED };
	struct bytes error;

	if (store_lookup_end(l->store, &ev.recalled, &error) != OK &&
	    l->now_ms >= l->recall_warn_ms) {
		l->recall_warn_ms = l->now_ms + WARN_EVERY_MS;
		LOG_WARN("a lookup in the store failed; its requests are told "
			 "to ask again",
			 LOG_U("requests", l->n_questions),
			 LOG_B("error", error));
	}
	/* After E_NOMEM the question stays, and is asked again. */
	for (size_t i = 0; i < l->n_questions; i++) {
		ev.recalled.id = l->questions[i].id;
		(void)loop_step(l, &ev);
	}
	l->n_questions = 0;
}

void loop_take_answers(struct loop *l)
{
	if (l->n_questions > 0 && !l->parting.on && store_lookup_done(l->store))
		answer_questions(l);
}

bool loop_ask_store(struct loop *l)
{
	if (l->n_questions > 0 || l->parting.on)
		return false;
	l->n_questions =
		core_recalls(l->core, l->questions, ARRAY_LEN(l->questions));
	if (l->n_questions == 0)
		return false;
	store_lookup_begin(l->store, l->questions, l->n_questions);
	return store_answers_fd(l->store) < 0;
}
