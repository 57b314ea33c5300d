#include "tc/auth/audit_limit.h"

#include "base/bytes.h"

#define FIRST_PERIOD_MS   UINT64_C(60000)
#define LONGEST_PERIOD_MS UINT64_C(3600000)

static void note_period_end(struct audit_limit *l, const struct audit_period *p)
{
	if (p->end_ms && (l->due_ms == 0 || p->end_ms < l->due_ms))
		l->due_ms = p->end_ms;
}

struct audit_period *audit_limit_period(struct audit_limit *l,
					enum audit_refusal kind,
					struct bytes actor, uint64_t now_ms)
{
	struct audit_period *slot = NULL;

	for (size_t i = 0; i < AUDIT_LIMIT_ACTORS; i++) {
		struct audit_period *p = &l->periods[i];

		if (p->end_ms == 0)
			slot = p;
		else if (p->kind == kind &&
			 bytes_equal(bytes_of(p->actor), actor))
			return p;
	}
	if (!slot || actor.len >= sizeof slot->actor) {
		slot = &l->periods[AUDIT_LIMIT_ACTORS + kind];
		actor = BYTES(AUDIT_LIMIT_OTHERS);
	}
	if (slot->end_ms == 0) {
		*slot = (struct audit_period){ .kind = kind,
					       .end_ms =
						       now_ms + FIRST_PERIOD_MS,
					       .length_ms = FIRST_PERIOD_MS };
		memcpy(slot->actor, actor.data, actor.len);
		note_period_end(l, slot);
	}
	return slot;
}

void audit_limit_expire(struct audit_limit *l, uint64_t now_ms, bool all,
			bool (*report)(void *ctx, const struct audit_period *),
			void *ctx)
{
	l->due_ms = 0;
	for (size_t i = 0; i < ARRAY_LEN(l->periods); i++) {
		struct audit_period *p = &l->periods[i];

		if (p->end_ms && (all || p->end_ms <= now_ms)) {
			const bool goes_on = p->entered + p->omitted > 0;

			if (p->omitted > 0 && report(ctx, p))
				p->omitted = 0;
			p->entered = 0;
			p->length_ms *= 2;
			if (p->length_ms > LONGEST_PERIOD_MS)
				p->length_ms = LONGEST_PERIOD_MS;
			p->end_ms = goes_on && !all ? now_ms + p->length_ms : 0;
		}
		note_period_end(l, p);
	}
}
