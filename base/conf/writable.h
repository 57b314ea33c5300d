#ifndef BASE_CONF_WRITABLE_H
#define BASE_CONF_WRITABLE_H

/*
 * The test of whether a database server may be written. Phase two, identity claims, host
 * lists and the group store share it. Each expression needs no privilege, and gives a
 * number for writable_obstacle(); 0 means writable.
 *
 * A switchover fences the old primary with one of these settings, but leaves it running.
 * Privileges or a session's own settings can override most of them, and such a write
 * never reaches the new primary.
 */

#include <stddef.h>
#include <stdint.h>

/* A default of the role, the DSN or the session says nothing about the server. It hides
 * the server's own value, though. pg_settings is slow, so it is read last. */
#define WRITABLE_PG_IS_FENCED                                                          \
	"CASE WHEN pg_catalog.current_setting('default_transaction_read_only') = 'on'" \
	" THEN EXISTS (SELECT FROM pg_catalog.pg_settings"                             \
	" WHERE name = 'default_transaction_read_only'"                                \
	" AND source NOT IN ('user', 'database user', 'client', 'session')) ELSE false END"

#define WRITABLE_PG                                                            \
	"CASE WHEN pg_catalog.pg_is_in_recovery() THEN 1"                      \
	" WHEN " WRITABLE_PG_IS_FENCED " THEN 2 ELSE 0 END"

/* From MariaDB 12 on, read_only is a word. MariaDB skips the versioned comment. */
#define WRITABLE_MY                                                            \
	"CASE WHEN @@global.innodb_read_only THEN 3"                           \
	" /*!50708 WHEN @@global.super_read_only THEN 4 */"                    \
	" WHEN CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF') THEN 5"    \
	" ELSE 0 END"

/* Why the server must not be written, or NULL. */
static inline const char *writable_obstacle(uint64_t result)
{
	switch (result) {
	case 0:
		return NULL;
	case 1:
		return "it is a standby";
	case 2:
		return "it is read-only (default_transaction_read_only)";
	case 3:
		return "it is read-only (innodb_read_only)";
	case 4:
		return "it is read-only (super_read_only)";
	default:
		return "it is read-only (read_only)";
	}
}

#endif
