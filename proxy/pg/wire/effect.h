#ifndef PROXY_PG_WIRE_EFFECT_H
#define PROXY_PG_WIRE_EFFECT_H

/*
 * What an SQL text does to the state that the proxy tracks, if it succeeds. Whether
 * it may run is the AT engine's decision.
 *
 * Pure.
 */

#include "proxy/pg/wire/message.h"

enum pg_block_change {
	PG_BLOCK_SAME,
	PG_BLOCK_OPENS, /* BEGIN; also COMMIT AND CHAIN */
	PG_BLOCK_ENDS,
};

struct pg_effect {
	enum pg_block_change block; /* of the last statement that has one */
	bool chains;   /* it ends a transaction and opens another */
	bool fetches;  /* FETCH or MOVE */
	bool resets;   /* RESET ALL or DISCARD ALL */
	bool discards; /* the text is one DISCARD ALL */
	/* The name in a text that is one DEALLOCATE, if it is spelled plainly. */
	char deallocates[PG_NAME_MAX + 1];
};

/* `backslashes`: standard_conforming_strings is off. E_NOMEM. */
MUST_CHECK int pg_effect_of(const struct mem *mem, struct bytes sql,
			    bool backslashes, struct pg_effect *out);

#endif
