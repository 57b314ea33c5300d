#ifndef TC_CLI_COMMAND_ACCOUNT_EXPIRY_H
#define TC_CLI_COMMAND_ACCOUNT_EXPIRY_H

#include "tc/cli/client.h"
#include "tc/cli/table.h"

/* The cell that says when a token or key expires, or that it has. */
static inline void cell_expiry(struct table *t, const cJSON *credential,
			       const char *member)
{
	const struct bytes at = json_string(credential, member);

	if (json_flag(credential, "expired"))
		table_noted(t, BYTES("expired"), at);
	else
		table_cell(t, at.len > 0 ? at : BYTES("never"));
}

#endif
