#ifndef TC_DOOR_AGENTS_IMPL_H
#define TC_DOOR_AGENTS_IMPL_H

/*
 * The agents' door's inside: agents.c is the door and who comes and goes,
 * agents/talk.c what is said on a connection, agents/standby.c what a standby
 * says.
 */

#include "base/list.h"
#include "base/wire/msg.h"
#include "base/wire/sp.h"
#include "tc/door/agents/agents.h"
#include "tc/door/agents/claims.h"
#include "tc/door/listener.h"

struct agents {
	struct listener base;
	struct agents_config config;
	struct claims claims;
	struct server_tls *tls; /* NULL: no certificate is configured */
	struct list withheld;   /* commands that were not sent; see agents.c */
	size_t held;            /* agents with a hello that waits */
	bool led;               /* we did when that was looked at last */
};

struct agent {
	struct connection conn;
	struct agents *door;
	struct sp sp;
	uint64_t level;
	struct buf
		held; /* its hello and what came behind, until it is known who
			  * leads */
};

/* ---- agents/talk.c ---- */

extern const char agents_key_is_gone[]; /* for people */

/* NULL: it did not sign its hello. */
const struct app_key_record *agent_key(const struct agent *a);
void agent_send(struct agent *a, const struct msg *m);
/* The last that it hears; the connection ends when that has left. */
void agent_bye(struct agent *a, int err, const char *why);
/* A message as it came. Errors end the connection, *why says it. */
MUST_CHECK int agent_hear(struct agent *a, struct bytes body, const char **why);
/* The stream's: what arrived. */
int agent_on_input(void *ctx, struct stream *s, struct bytes in, size_t *used);

/* ---- agents/standby.c ---- */

/* Where we do not lead: send who says hello to who does, or hold the hello until
 * that is known. E_NOMEM, E_LIMIT. */
MUST_CHECK int agent_refer(struct agent *a, uint64_t level, struct bytes hello);
/* Hold this, too. E_NOMEM, E_LIMIT. */
MUST_CHECK int agent_hold(struct agent *a, struct bytes body);
/* Once a turn: is it known now, or do we lead no more? */
void agents_look_who_leads(struct agents *d);
/* The time of one that is held has come; false: it is not. */
bool agent_hold_on(struct agent *a);
void agent_release(struct agent *a);

#endif
