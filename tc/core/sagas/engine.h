#ifndef TC_CORE_SAGAS_ENGINE_H
#define TC_CORE_SAGAS_ENGINE_H

/*
 * Sagas that an engine in a service runs, as Apache Seata's does: it makes the
 * calls, keeps a log of them in a database of its own, and says in the end what
 * became of the saga. The coordinator sees to it that there is an end: when the
 * engine is silent for too long, or says that it got stuck, it tells the
 * application to take the saga up, again and again, until one of its processes
 * says how it ended.
 *
 *             time-out         [Timeout]Rollbacking, …Retrying
 *             rollback asked    told to undo it <-----+
 *   Begin --> "stuck, undo" -->                       | its strategy, which
 *        |                                            | only the engine knows
 *        +--> "stuck, go on" --> CommitRetrying <-----+
 *                                told to go on
 *   From everywhere: "done", "undone": decided, and at its end.
 *
 * Rules
 * -----
 *  - Until its engine says so nothing is decided: the transaction is in Begin,
 *    and inquiry.way is what people see. Then nothing is left to be carried out, so the
 *    decision is the end.
 *  - Nobody gives up by himself, as neither outcome may be guessed.
 *  - "Done" does not count while a command to undo it is without an answer: the
 *    saga may be undone at this moment. It is told to go on then, which does
 *    nothing to one that is done, and says what is true.
 *  - Its branches are steps that the engine tells of, for people, and the work of
 *    services in mode AT that the xid was passed on to: their rows are locked
 *    until the end, and undone by the engine's calls alone.
 *  - Commands leave when what they rest on is durable; so do answers.
 *
 * Pure.
 */

#include "tc/core/model.h"

extern const struct job_hooks engine_job;
extern const struct kind_hooks engine_kind;

MUST_CHECK int handle_outcome(struct core *c, const struct request *rq);

#endif
