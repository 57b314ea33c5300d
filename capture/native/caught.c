#include "capture/native/caught.h"

#include <utils/json.h>

/* One error, as the arguments of treaty_at.await_caught_error(). */
struct caught {
	char *json;
	Oid written;
};

/*
 * The errors must outlive the subtransactions that they abort, so they have their own
 * context.
 */
static MemoryContext memory;
static List *errors;

static void put_member(StringInfo json, const char *name, const char *value)
{
	if (!value)
		return;
	appendStringInfo(json, ",\"%s\":", name);
	escape_json(json, value);
}

static void remember(const ErrorData *error, Oid written)
{
	const struct caught *last = errors ? llast(errors) : NULL;
	struct caught *c;
	StringInfoData json;

	initStringInfo(&json);
	appendStringInfo(&json, "{\"state\":\"%s\"",
			 unpack_sql_state(error->sqlerrcode));
	put_member(&json, "schema", error->schema_name);
	put_member(&json, "table", error->table_name);
	put_member(&json, "constraint", error->constraint_name);
	put_member(&json, "detail", error->detail);
	appendStringInfoChar(&json, '}');
	/*
	 * An error passes through each statement that encloses its own, so skip a repeat
	 * of the last one.
	 */
	if (!last || strcmp(last->json, json.data) != 0 ||
	    (written && written != last->written)) {
		c = palloc(sizeof(*c));
		*c = (struct caught){ pstrdup(json.data), written };
		errors = lappend(errors, c);
	}
	pfree(json.data);
}

void caught_note(Oid written)
{
	const int class = ERRCODE_TO_CATEGORY(geterrcode());
	MemoryContext previous;
	ErrorData *error;

	if (!written && class != ERRCODE_INTEGRITY_CONSTRAINT_VIOLATION)
		return;
	if (!memory)
		memory = AllocSetContextCreate(TopMemoryContext,
					       "treaty caught errors",
					       ALLOCSET_SMALL_SIZES);
	previous = MemoryContextSwitchTo(memory);
	error = CopyErrorData();
	/* Capture's own functions catch the errors of their own tables. */
	if (!error->schema_name || strcmp(error->schema_name, "treaty_at") != 0)
		remember(error, written);
	FreeErrorData(error);
	MemoryContextSwitchTo(previous);
}

void caught_await(bool is_failing)
{
	const List *due = errors;

	if (!due || sql_is_running())
		return;
	/*
	 * Detach the list first, so that it is forgotten even if a wait raises a
	 * conflict.
	 */
	errors = NIL;
	PG_TRY();
	{
		for (int i = 0; i < list_length(due) && !is_failing; i++) {
			const struct caught *c = list_nth(due, i);
			text *json = cstring_to_text(c->json);

			sql_call("await_caught_error", GetTransactionSnapshot(),
				 2,
				 (struct sql_argument[]){
					 { TEXTOID, PointerGetDatum(json),
					   false },
					 { OIDOID, ObjectIdGetDatum(c->written),
					   !c->written } });
			pfree(json);
		}
	}
	PG_FINALLY();
	{
		MemoryContextReset(memory);
	}
	PG_END_TRY();
}
