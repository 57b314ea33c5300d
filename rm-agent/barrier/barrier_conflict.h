#ifndef RM_AGENT_BARRIER_BARRIER_CONFLICT_H
#define RM_AGENT_BARRIER_BARRIER_CONFLICT_H

/*
 * Remembers for each thread that a lock conflict has ended its work behind a barrier. The callback
 * is then repeated, whatever it answers: it may have ignored the error, or taken it for a refusal.
 */

void barrier_conflict_note(const char *why);
/* Returns the reason, or NULL, and forgets it. Call it before and after a callback. A new barrier
 * call forgets it too, because the callback then repeats its work by itself. */
const char *barrier_conflict_take(void);

#endif
