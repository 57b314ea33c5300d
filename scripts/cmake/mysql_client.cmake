# Chooses the client library for MariaDB and MySQL, as the target PkgConfig::MYSQL.
# base/myclient/ hides the differences between the two. PkgConfig::CRYPTO is the libcrypto
# that can share a process with that library.

set(TREATY_MYSQL_CLIENT auto CACHE STRING
    "libmariadb, libmysqlclient, or auto: the first of them that is installed")
set(TREATY_MYSQL_PREFIX "" CACHE PATH
    "where that library is installed, if pkg-config does not find it")

# Only the lookups of this file see the prefix, which may hold other libraries as well.
set(search_path "$ENV{PKG_CONFIG_PATH}")
if(TREATY_MYSQL_PREFIX)
  set(ENV{PKG_CONFIG_PATH}
      "${TREATY_MYSQL_PREFIX}/lib/pkgconfig:${TREATY_MYSQL_PREFIX}/lib64/pkgconfig:${search_path}")
endif()

if(TREATY_MYSQL_CLIENT STREQUAL auto)
  set(modules libmariadb mysqlclient)
elseif(TREATY_MYSQL_CLIENT STREQUAL libmariadb)
  set(modules libmariadb)
elseif(TREATY_MYSQL_CLIENT STREQUAL libmysqlclient)
  set(modules mysqlclient)
else()
  message(FATAL_ERROR "TREATY_MYSQL_CLIENT is ${TREATY_MYSQL_CLIENT}; "
                      "it must be auto, libmariadb or libmysqlclient")
endif()
unset(MYSQL_FOUND CACHE) # or a changed choice would go unnoticed
unset(pkgcfg_lib_MYSQL_mysqlclient CACHE)
pkg_search_module(MYSQL IMPORTED_TARGET ${modules})
# treaty-proxy calls libcrypto. If the prefix has its own OpenSSL, the client library
# loads that libssl, which does not link with an older libcrypto from the system.
if(TREATY_PROGRAMS)
  unset(CRYPTO_FOUND CACHE)
  unset(pkgcfg_lib_CRYPTO_crypto CACHE)
  pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
endif()
set(ENV{PKG_CONFIG_PATH} "${search_path}")
if(NOT MYSQL_FOUND)
  list(JOIN modules ".pc or " modules)
  message(FATAL_ERROR "pkg-config does not find ${modules}.pc; install the client "
                      "library's development package, or set TREATY_MYSQL_PREFIX")
endif()

set(TREATY_LIBMYSQLCLIENT OFF)
if(MYSQL_MODULE_NAME STREQUAL mysqlclient)
  # 21 is the library's version in MySQL 8.0.
  if(MYSQL_VERSION VERSION_LESS 21)
    message(FATAL_ERROR "mysqlclient.pc (version ${MYSQL_VERSION}) is not Oracle's "
                        "libmysqlclient of MySQL 8.0 or later")
  endif()
  set(TREATY_LIBMYSQLCLIENT ON)
  # What <treaty/build.h> says once it is installed, for the files that do not include it.
  add_compile_definitions(TREATY_LIBMYSQLCLIENT=1 st_mysql=MYSQL)
endif()
