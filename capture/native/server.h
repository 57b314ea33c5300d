#ifndef CAPTURE_NATIVE_SERVER_H
#define CAPTURE_NATIVE_SERVER_H

/*
 * The server's headers that every file needs, and the calls that differ between
 * PostgreSQL 15 and 18.
 *
 * The server loads all libraries into one namespace, so each header here hides its names.
 */

#include <postgres.h>

#include <access/genam.h>
#include <access/htup_details.h>
#include <access/table.h>
#include <access/tableam.h>
#include <access/xact.h>
#include <catalog/pg_namespace.h>
#include <catalog/pg_type.h>
#include <executor/executor.h>
#include <miscadmin.h>
#include <utils/acl.h>
#include <utils/builtins.h>
#include <utils/fmgroids.h>
#include <utils/guc.h>
#include <utils/inval.h>
#include <utils/lsyscache.h>
#include <utils/memutils.h>
#include <utils/rel.h>
#include <utils/snapmgr.h>
#include <utils/syscache.h>
#include <utils/timestamp.h>
#include <utils/xid8.h>

#if PG_VERSION_NUM < 150000 || PG_VERSION_NUM >= 190000
#error "the extension needs PostgreSQL 15 to 18"
#endif

#if PG_VERSION_NUM >= 160000
#define MAY_USE_SCHEMA(schema, role)                                           \
	(object_aclcheck(NamespaceRelationId, schema, role, ACL_USAGE) ==      \
	 ACLCHECK_OK)
#else
#define MAY_USE_SCHEMA(schema, role)                                           \
	(pg_namespace_aclcheck(schema, role, ACL_USAGE) == ACLCHECK_OK)
#endif

#if PG_VERSION_NUM >= 180000
#define BEGIN_INDEX_SCAN(table, index, snapshot, n_keys)                       \
	index_beginscan(table, index, snapshot, NULL, n_keys, 0)
#define EXPLAIN_WITHOUT_STATISTICS NULL, NULL, NULL
#define RUN_PARAMETERS             ScanDirection direction, uint64 count
#define RUN_ARGUMENTS              direction, count
#else
#define BEGIN_INDEX_SCAN(table, index, snapshot, n_keys)                       \
	index_beginscan(table, index, snapshot, n_keys, 0)
#if PG_VERSION_NUM >= 170000
#define EXPLAIN_WITHOUT_STATISTICS NULL, NULL, NULL
#else
#define EXPLAIN_WITHOUT_STATISTICS NULL, NULL
#endif
#define RUN_PARAMETERS ScanDirection direction, uint64 count, bool once
#define RUN_ARGUMENTS  direction, count, once
#endif

#endif
