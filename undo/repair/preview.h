#ifndef UNDO_REPAIR_PREVIEW_H
#define UNDO_REPAIR_PREVIEW_H

/*
 * Computes what an operator's resolution of dirty rows will write, and what else the rollback
 * restores. It needs only the agent's report, and no database. treatyd answers a dry run with
 * it, and refuses the resolutions that it refuses; the CLI prints it.
 *
 * The document is the schema ResolutionPreview of docs/openapi.json.
 *
 * Pure.
 */

#include "base/arena.h"
#include "base/buf.h"
#include "base/command.h"

#include <cjson/cJSON.h>

struct preview_input {
	const cJSON
		*branches; /* of the transaction, as the HTTP API shows them */
	struct bytes branch; /* the id of the one to resolve */
	const cJSON *
		report; /* see plan_check(); NULL or no object: there is none */
	enum resolution resolution;
	struct bytes
		values; /* see plan_resolve(); empty: the resolution is for all rows */
};

struct preview {
	struct buf document; /* JSON */
	struct buf why;      /* a refusal, as a sentence */
	struct buf refused;  /* E_INVALID: JSON that names the value */
};

/*
 * Initializes *out, which lives in the arena.
 *
 * OK          .document is the preview
 * E_INVALID   a column would not hold its value
 * E_STATE     a dirty row has no choice, so nothing would be written
 * E_CONFLICT  the resolution is for another report
 * E_NOMEM
 */
MUST_CHECK int preview_make(struct preview *out, struct arena *arena,
			    const struct preview_input *in);

#endif
