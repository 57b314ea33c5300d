# For relay/ and consume/, which are left out without hiredis.
if(NOT HIREDIS_FOUND)
  return()
endif()
treaty_folder(treaty_redisclient LIBS treaty_base PkgConfig::HIREDIS)

# hiredis has TLS from version 1.0, in a library of its own.
pkg_check_modules(HIREDIS_SSL QUIET IMPORTED_TARGET hiredis_ssl openssl)
if(HIREDIS_SSL_FOUND)
  target_link_libraries(treaty_redisclient PRIVATE PkgConfig::HIREDIS_SSL)
  target_compile_definitions(treaty_redisclient PRIVATE TREATY_REDIS_TLS)
else()
  message(STATUS "TLS to Redis is left out: it needs hiredis_ssl (hiredis 1.0 or later) and OpenSSL")
endif()
