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

#endif
