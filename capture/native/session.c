#include "capture/native/session.h"

#include <access/parallel.h>
#include <catalog/namespace.h>
#include <catalog/pg_collation.h>
#include <catalog/pg_proc.h>
#include <common/hashfn.h>

enum { ARGUMENTS_MAX = 8 };

/* Starts at 1, so that a zeroed cache entry is never current. */
static uint64 generation = 1;
static int sql_depth;

/* The last result of session_facts(), and the state in which it was read. */
static struct {
	struct facts facts;
	uint64 generation;
	Oid login;
} cache;

/*
 * The last error of sql_call(). It counts only during the client's statement that began
 * at `statement`.
 */
static struct {
	MemoryContext memory;
	ErrorData *error;
	TimestampTz statement;
} failure;

/*
 * The syscache callback for pg_proc and pg_namespace. Capture stores its settings in the
 * body of the function treaty_at.settings(), so each change of a setting arrives here
 * too.
 */
static void on_catalog_change(Datum unused, int catalog, uint32 hash)
{
	generation++;
}

void session_init(void)
{
	failure.memory = AllocSetContextCreate(TopMemoryContext, "treaty error",
					       ALLOCSET_SMALL_SIZES);
	CacheRegisterSyscacheCallback(PROCOID, on_catalog_change, 0);
	CacheRegisterSyscacheCallback(NAMESPACEOID, on_catalog_change, 0);
}

uint64 session_generation(void)
{
	return generation;
}

bool sql_is_running(void)
{
	return sql_depth > 0;
}

bool session_is_hooked(void)
{
	const char *xid;

	if (sql_is_running() || IsParallelWorker())
		return false;
	xid = setting_value("treaty.xid");
	return *xid ? setting_is("treaty.hooked", xid)
		    : setting_is("treaty.hooked", "outside") &&
			       !setting_is("treaty.outside", "off");
}

struct function {
	Oid oid, owner, result_type;
};

/*
 * Looks up a plain function by its schema, name and exact argument types, without the
 * search_path. All members are 0 if there is none.
 */
static struct function find_function(Oid schema, const char *name, int n,
				     const struct sql_argument *arguments)
{
	struct function found = { 0 };
	Oid types[ARGUMENTS_MAX];
	HeapTuple row;

	for (int i = 0; i < n; i++)
		types[i] = arguments[i].type;
	row = SearchSysCache3(PROCNAMEARGSNSP, CStringGetDatum(name),
			      PointerGetDatum(buildoidvector(types, n)),
			      ObjectIdGetDatum(schema));
	if (row) {
		Form_pg_proc p = (Form_pg_proc)GETSTRUCT(row);

		if (p->prokind == PROKIND_FUNCTION && !p->proretset)
			found = (struct function){ p->oid, p->proowner,
						   p->prorettype };
		ReleaseSysCache(row);
	}
	return found;
}

/*
 * Calls a function under `snapshot`. While it runs, sql_is_running() keeps the hooks away
 * from its statements, which would otherwise recurse into them.
 */
static NullableDatum invoke(Oid function, Snapshot snapshot, int n,
			    const struct sql_argument *arguments)
{
	LOCAL_FCINFO(call, ARGUMENTS_MAX);
	NullableDatum result;
	FmgrInfo info;

	fmgr_info(function, &info);
	InitFunctionCallInfoData(*call, &info, (short)n, DEFAULT_COLLATION_OID,
				 NULL, NULL);
	for (int i = 0; i < n; i++)
		call->args[i] = (NullableDatum){ arguments[i].value,
						 arguments[i].is_null };
	PushActiveSnapshot(snapshot);
	sql_depth++;
	PG_TRY();
	{
		result.value = FunctionCallInvoke(call);
		result.isnull = call->isnull;
	}
	PG_FINALLY();
	{
		sql_depth--;
	}
	PG_END_TRY();
	PopActiveSnapshot();
	return result;
}

void sql_note_failure(void)
{
	MemoryContext previous = MemoryContextSwitchTo(failure.memory);

	failure.error = NULL;
	MemoryContextReset(failure.memory);
	failure.error = CopyErrorData();
	failure.statement = GetCurrentStatementStartTimestamp();
	/*
	 * The application may catch the error of NOWAIT, and any conflict of a session
	 * that has neither an xid nor a barrier. So those are not raised again. Keep this
	 * rule equal to treaty_at.note_conflict().
	 */
	if (setting_only_writes_wait() ||
	    (failure.error->hint &&
	     !strncmp(failure.error->hint, "NOWAIT ", 7)))
		failure.error = NULL;
	MemoryContextSwitchTo(previous);
}

const char *sql_call(const char *name, Snapshot snapshot, int n_arguments,
		     const struct sql_argument *arguments)
{
	struct function f = find_function(get_namespace_oid("treaty_at", true),
					  name, n_arguments, arguments);
	MemoryContext scratch, previous;
	NullableDatum result;
	const char *answer;

	if (!f.oid)
		ereport(ERROR, errcode(ERRCODE_T_R_SERIALIZATION_FAILURE),
			errmsg("capture has lost its function %s() during a local transaction of %s; roll back and try again",
			       name, setting_value("treaty.xid")));
	/* A statement may make a call for each row, so each call frees its own memory. */
	scratch = AllocSetContextCreate(CurrentMemoryContext, "treaty call",
					ALLOCSET_DEFAULT_SIZES);
	previous = MemoryContextSwitchTo(scratch);
	PG_TRY();
	{
		result = invoke(f.oid, snapshot, n_arguments, arguments);
	}
	PG_CATCH();
	{
		MemoryContextSwitchTo(previous);
		sql_note_failure();
		PG_RE_THROW();
	}
	PG_END_TRY();
	MemoryContextSwitchTo(previous);
	answer = f.result_type == TEXTOID && !result.isnull
			 ? TextDatumGetCString(result.value)
			 : "";
	MemoryContextDelete(scratch);
	return answer;
}

void sql_raise_swallowed(bool is_failing)
{
	if (!failure.error || sql_is_running() ||
	    failure.statement != GetCurrentStatementStartTimestamp())
		return;
	if (is_failing) {
		if (geterrcode() == failure.error->sqlerrcode ||
		    geterrcode() == ERRCODE_QUERY_CANCELED)
			return;
		FlushErrorState();
	}
	ReThrowError(failure.error);
}

/*
 * Returns the text of treaty_at.native_facts(), or "". Every writer of a captured table
 * gets here, also a superuser. So the function runs as its owner, and capture's admin
 * cannot gain the writer's rights by replacing it.
 */
static char *read_facts(Oid schema)
{
	struct function f = find_function(schema, "native_facts", 0, NULL);
	NullableDatum result;
	int context;
	Oid user;

	if (f.result_type != TEXTOID)
		return "";
	GetUserIdAndSecContext(&user, &context);
	SetUserIdAndSecContext(f.owner, context | SECURITY_LOCAL_USERID_CHANGE |
						SECURITY_RESTRICTED_OPERATION);
	result = invoke(f.oid, GetActiveSnapshot(), 0, NULL);
	SetUserIdAndSecContext(user, context);
	return result.isnull ? "" : TextDatumGetCString(result.value);
}

const struct facts *session_facts(void)
{
	uint64 before = generation;
	struct facts f = { 0 };
	const char *words;
	char *id;

	if (cache.generation == generation && cache.login == GetSessionUserId())
		return &cache.facts;
	f.schema = get_namespace_oid("treaty_at", true);
	words = read_facts(f.schema);
	f.is_native = strtol(words, &id, 10) == NATIVE_VERSION &&
		      strstr(words, " native ");
	f.is_steady = strstr(words, " steady ") != NULL;
	f.keeps_former_rows = strstr(words, " waits ") != NULL;
	f.is_service_role = strstr(words, " service ") != NULL;
	f.is_enforced = strstr(words, " enforced ") != NULL;
	id += strspn(id, " ");
	strlcpy(f.id, id, Min(sizeof(f.id), strcspn(id, " ") + 1));

	cache.facts = f;
	/* If an invalidation has arrived during read_facts(), the next call reads again. */
	cache.generation = before;
	cache.login = GetSessionUserId();
	return &cache.facts;
}

const char *setting_value(const char *name)
{
	const char *value = GetConfigOption(name, true, false);

	return value ? value : "";
}

bool setting_is(const char *name, const char *value)
{
	return strcmp(setting_value(name), value) == 0;
}

void setting_set_local(const char *name, const char *value)
{
	set_config_option(name, value, PGC_USERSET, PGC_S_SESSION,
			  GUC_ACTION_LOCAL, true, 0, false);
}

const char *setting_reads(void)
{
	const char *reads = setting_value("treaty.reads");

	if (*reads)
		return reads;
	if (!*setting_value("treaty.xid") &&
	    (setting_is("treaty.outside", "writes") ||
	     setting_is("treaty.outside", "reads")))
		return "wait";
	return setting_value("treaty.default_reads");
}

const char *setting_own_xid(void)
{
	const char *xid = setting_value("treaty.xid");

	return *xid ? xid : setting_value("treaty.outside_of");
}

bool setting_only_writes_wait(void)
{
	return !*setting_value("treaty.xid") &&
	       !setting_is("treaty.outside", "reads");
}

bool setting_reads_are_valid(const struct facts *facts)
{
	const char *reads = setting_reads();

	if (strcmp(reads, "wait") == 0)
		return facts->keeps_former_rows &&
		       setting_is("treaty.probes", "on");
	return !*reads || strcmp(reads, "undecided") == 0;
}

bool text_is(Datum value, const char *wanted)
{
	const text *t = DatumGetTextPP(value);
	size_t size = strlen(wanted);

	return VARSIZE_ANY_EXHDR(t) == size &&
	       memcmp(VARDATA_ANY(t), wanted, size) == 0;
}

int32 text_hash(const char *bytes, size_t size)
{
	return (int32)hash_bytes((const unsigned char *)bytes, (int)size);
}
