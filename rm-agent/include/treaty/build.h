#ifndef TREATY_BUILD_H
#define TREATY_BUILD_H

/* How this libtreaty was built. <treaty/treaty.h> includes this file. */

/* 1: with Oracle's libmysqlclient. 0: with MariaDB Connector/C. A MYSQL handle
 * that a program gives to Treaty must come from that library. */
#ifndef TREATY_LIBMYSQLCLIENT
#define TREATY_LIBMYSQLCLIENT 0
#endif

/* Treaty's headers call the handle `struct st_mysql`, as Connector/C does. */
#if TREATY_LIBMYSQLCLIENT
#define st_mysql MYSQL
#endif

/* The release of these headers; treaty_version() gives that of the loaded library.
 * TREATY_VERSION_NUMBER is for #if: release
 * 1.2.3 has the number 1002003. */
#define TREATY_VERSION       "0.10.0"
#define TREATY_VERSION_MAJOR 0
#define TREATY_VERSION_MINOR 10
#define TREATY_VERSION_PATCH 0
#define TREATY_VERSION_NUMBER                                                  \
	(TREATY_VERSION_MAJOR * 1000000 + TREATY_VERSION_MINOR * 1000 +        \
	 TREATY_VERSION_PATCH)

#endif
