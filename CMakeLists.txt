cmake_minimum_required(VERSION 4.4)
project(treaty VERSION 0.10.0 LANGUAGES C
        DESCRIPTION "Distributed-transaction coordinator and agent library")

# Inside another project (add_subdirectory, FetchContent) only the library is
# built, and its tests and programs are left to this one.
option(TREATY_PROGRAMS "build treatyd, treaty and the samples, too"
       ${PROJECT_IS_TOP_LEVEL})

list(APPEND CMAKE_MODULE_PATH ${treaty_SOURCE_DIR}/scripts/cmake)
include(GNUInstallDirs)
if(PROJECT_IS_TOP_LEVEL)
  include(CTest)
endif()
include(treaty)

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
pkg_check_modules(SQLITE REQUIRED IMPORTED_TARGET sqlite3)
pkg_check_modules(PQ REQUIRED IMPORTED_TARGET libpq)
include(mysql_client)
pkg_check_modules(CJSON REQUIRED IMPORTED_TARGET libcjson)
pkg_check_modules(SODIUM REQUIRED IMPORTED_TARGET libsodium)
pkg_check_modules(GNUTLS REQUIRED IMPORTED_TARGET gnutls)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)

# One target a folder; the order is that of the arrow, innermost first.
set(TREATY_FOLDERS base base/wire base/myclient base/net sqlparse undo rm-agent
                   rm-agent/lib)
if(TREATY_PROGRAMS)
  pkg_check_modules(MHD REQUIRED IMPORTED_TARGET libmicrohttpd)
  pkg_check_modules(CURL REQUIRED IMPORTED_TARGET libcurl)
  pkg_check_modules(SYSTEMD REQUIRED IMPORTED_TARGET libsystemd)
  pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
  pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
  pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
  pkg_check_modules(CMOCKA IMPORTED_TARGET cmocka)
  # For samples/nanomsg, and for the tests of the agent protocol.
  pkg_check_modules(NANOMSG IMPORTED_TARGET nanomsg)
  # For brokers/ alone.
  pkg_check_modules(HIREDIS IMPORTED_TARGET hiredis)
  pkg_check_modules(RDKAFKA IMPORTED_TARGET rdkafka)
  pkg_check_modules(NATS IMPORTED_TARGET libnats)
  pkg_check_modules(RABBITMQ IMPORTED_TARGET librabbitmq)
  list(APPEND TREATY_FOLDERS tc/auth tc/saga tc/core tc/store tc/console tc/door
                             tc/host tc/cli base/sidecar brokers/redis brokers/relay
                             brokers/consume proxy capture/native
                             samples/checkout samples/two-services samples/nanomsg
                             tests docs packaging)
endif()
# Programs link the libraries from these folders of a build.
set(built_in_rm-agent/lib libtreaty)
set(built_in_brokers/consume consume)
foreach(folder IN LISTS TREATY_FOLDERS)
  add_subdirectory(${folder} ${built_in_${folder}})
endforeach()
