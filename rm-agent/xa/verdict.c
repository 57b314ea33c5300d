#include "rm-agent/xa/verdict.h"

#define DONE(s)        { BRANCH_##s, "", false }
#define LATER(s, text) { BRANCH_##s, text, false }
#define ALARM(s, text) { BRANCH_##s, text, true }

#define GHOST                                                                  \
	"the database reported success but did not end the branch: its "       \
	"storage engine holds the branch without a session; restart the "      \
	"database server, and the branch will complete"
#define ATTACHED                                                               \
	"the branch is prepared but still attached to an open database "       \
	"session"
#define CRASHED                                                                  \
	"heuristic outcome: the database crashed around the branch's one-phase " \
	"commit, which may be lost; check the data, then resolve the branch"
#define HELD "the branch is not listed as prepared, but still holds its locks"

/* clang-format off: one line a rule is what makes this a table. */
static const struct xa_verdict commits[XA_ANSWERS][XA_TRACES] = {
	[XA_ANSWER_DONE][XA_TRACE_NONE] = ALARM(COMMIT_RETRYABLE, GHOST),
	[XA_ANSWER_DONE][XA_TRACE_COMMITTED] = DONE(COMMITTED),
	[XA_ANSWER_DONE][XA_TRACE_ABORTED] = ALARM(COMMIT_RETRYABLE, GHOST),
	[XA_ANSWER_DONE][XA_TRACE_OPEN] = ALARM(COMMIT_RETRYABLE, GHOST),
	[XA_ANSWER_NOTA][XA_TRACE_NONE] =
		ALARM(COMMIT_UNRETRYABLE,
		      "heuristic outcome: the branch is not prepared and there "
		      "is no record of its commit; check the data, then "
		      "resolve the branch"),
	[XA_ANSWER_NOTA][XA_TRACE_COMMITTED] = DONE(COMMITTED),
	[XA_ANSWER_NOTA][XA_TRACE_ABORTED] =
		ALARM(COMMIT_UNRETRYABLE,
		      "heuristic outcome: the branch was rolled back outside "
		      "Treaty, but its transaction committed; repair the data, "
		      "then resolve the branch"),
	[XA_ANSWER_NOTA][XA_TRACE_OPEN] = ALARM(COMMIT_NOTA, HELD),
	[XA_ANSWER_DONE][XA_TRACE_AMBIGUOUS] =
		ALARM(COMMIT_UNRETRYABLE, CRASHED),
	[XA_ANSWER_NOTA][XA_TRACE_AMBIGUOUS] =
		ALARM(COMMIT_UNRETRYABLE, CRASHED),
};
static const struct xa_verdict rollbacks[XA_ANSWERS][XA_TRACES] = {
	[XA_ANSWER_DONE][XA_TRACE_NONE] = DONE(ROLLBACKED),
	[XA_ANSWER_DONE][XA_TRACE_COMMITTED] = ALARM(
		ROLLBACK_UNRETRYABLE, "the database reported a successful "
				      "rollback, but the branch is committed"),
	[XA_ANSWER_DONE][XA_TRACE_ABORTED] = DONE(ROLLBACKED),
	[XA_ANSWER_DONE][XA_TRACE_OPEN] = ALARM(ROLLBACK_RETRYABLE, GHOST),
	/* Never prepared, or not yet: recovery looks again and again. */
	[XA_ANSWER_NOTA][XA_TRACE_NONE] = DONE(ROLLBACKED),
	[XA_ANSWER_NOTA][XA_TRACE_COMMITTED] =
		ALARM(ROLLBACK_UNRETRYABLE,
		      "heuristic outcome: the branch was committed outside "
		      "Treaty, but its transaction rolled back; repair the "
		      "data, then resolve the branch"),
	[XA_ANSWER_NOTA][XA_TRACE_ABORTED] = DONE(ROLLBACKED),
	[XA_ANSWER_NOTA][XA_TRACE_OPEN] = LATER(ROLLBACK_NOTA, HELD),
	[XA_ANSWER_DONE][XA_TRACE_AMBIGUOUS] =
		ALARM(ROLLBACK_UNRETRYABLE, CRASHED),
	[XA_ANSWER_NOTA][XA_TRACE_AMBIGUOUS] =
		ALARM(ROLLBACK_UNRETRYABLE, CRASHED),
};
/* clang-format on */

struct xa_verdict xa_judge(bool commit, enum xa_answer answer, bool listed,
			   enum xa_trace trace)
{
	static const struct xa_verdict attached[2] = {
		LATER(ROLLBACK_NOTA, ATTACHED),
		LATER(COMMIT_NOTA, ATTACHED),
	};

	REQUIRE((int)answer >= 0 && answer < XA_ANSWERS);
	REQUIRE((int)trace >= 0 && trace < XA_TRACES);
	if (answer == XA_ANSWER_NOTA && listed)
		return attached[commit];
	return commit ? commits[answer][trace] : rollbacks[answer][trace];
}
