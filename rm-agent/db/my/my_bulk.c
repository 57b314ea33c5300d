#include "base/os/library_call.h"
#include "rm-agent/db/my/my.h"

#include <limits.h>

/*
 * One statement for many sets of parameters in one message (COM_STMT_BULK_EXECUTE
 * of MariaDB). The server runs it set by set, in order, and adds up the rows.
 *
 * All values of a place must have one type there, so the binding that each would
 * have by itself is made first, and then put into arrays.
 */

static bool is_fixed(enum enum_field_types type)
{
	return type == MYSQL_TYPE_LONGLONG || type == MYSQL_TYPE_DOUBLE;
}

/* One binding for `times` of them, `width` apart. E_UNSUPPORTED: the types
 * differ. */
static int make_array_binding(const MYSQL_BIND *each, size_t times,
			      size_t width, struct arena *arena,
			      MYSQL_BIND *out)
{
	char *null = arena_alloc(arena, times);
	unsigned long *len = arena_array(arena, times, sizeof(*len));
	void **text = arena_array(arena, times, sizeof(*text));
	uint64_t *fixed = arena_array(arena, times, sizeof(*fixed));

	if (!null || !len || !text || !fixed)
		return E_NOMEM;
	*out = (MYSQL_BIND){ .buffer_type = MYSQL_TYPE_NULL };
	for (size_t i = 0; i < times; i++, each += width) {
		if (each->buffer_type == MYSQL_TYPE_NULL) {
			null[i] = MYCLIENT_NULL;
			continue;
		}
		if (out->buffer_type == MYSQL_TYPE_NULL) {
			out->buffer_type = each->buffer_type;
			out->is_unsigned = each->is_unsigned;
		}
		if (each->buffer_type != out->buffer_type ||
		    each->is_unsigned != out->is_unsigned)
			return E_UNSUPPORTED;
		text[i] = each->buffer;
		len[i] = each->buffer_length;
		if (is_fixed(each->buffer_type))
			memcpy(&fixed[i], each->buffer, sizeof(fixed[i]));
	}
	if (out->buffer_type == MYSQL_TYPE_NULL)
		out->buffer_type = MYSQL_TYPE_STRING;
	out->buffer = is_fixed(out->buffer_type) ? (void *)fixed : text;
	out->length = len;
	myclient_set_indicators(out, null);
	return OK;
}

static int bind_all(struct my_db *m, const struct db_stmt *stmt, size_t times,
		    struct arena *arena, MYSQL_BIND **out)
{
	size_t n = stmt->n_params;
	struct db_stmt all = { .params = stmt->params, .n_params = n * times };
	MYSQL_BIND *binds = arena_array(arena, n, sizeof(*binds));
	MYSQL_BIND *each;
	int rc;

	if (!binds)
		return driver_nomem(&m->db);
	rc = my_bind_params(m, &all, arena, &each);
	for (size_t i = 0; rc == OK && i < n; i++) {
		rc = make_array_binding(&each[i], times, n, arena, &binds[i]);
		if (rc == E_NOMEM)
			(void)driver_nomem(&m->db);
	}
	*out = binds;
	return rc;
}

static int execute_bulk(struct my_db *m, MYSQL_STMT *handle, MYSQL_BIND *binds,
			size_t times, uint64_t *affected)
{
	LIBRARY_CALL;
	int rc = OK;

	myclient_set_array_rows(handle, (unsigned)times);
	if (mysql_stmt_bind_param(handle, binds) || mysql_stmt_execute(handle))
		rc = my_fail(m, mysql_stmt_errno(handle),
			     mysql_stmt_sqlstate(handle),
			     mysql_stmt_error(handle));
	else
		*affected = mysql_stmt_affected_rows(handle);
	myclient_set_array_rows(handle, 0);
	return rc;
}

int my_exec_each(struct db *db, const struct db_stmt *stmt, size_t times,
		 struct arena *arena, uint64_t *affected)
{
	struct my_db *m = my_of(db);
	void *handle;
	MYSQL_BIND *binds = NULL;
	bool kept;
	int rc;

	if (!db->mariadb || !m->conn || !myclient_has_arrays(m->conn) ||
	    stmt->n_params == 0 || times > UINT_MAX)
		return E_UNSUPPORTED;
	rc = bind_all(m, stmt, times, arena, &binds);
	if (rc == OK)
		rc = my_statement(m, stmt, arena, &handle, &kept);
	if (rc != OK)
		return rc;
	if (mysql_stmt_param_count(handle) != stmt->n_params)
		rc = E_UNSUPPORTED; /* db_exec() says why */
	else
		rc = execute_bulk(m, handle, binds, times, affected);
	if (!kept)
		(void)mysql_stmt_close(handle);
	return rc;
}
