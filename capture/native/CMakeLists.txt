# Capture's extension, as MAJOR/treaty_native.so, for each supported PostgreSQL whose server
# headers are installed. The Makefile beside this file builds the same library with PGXS.
add_custom_target(extension)
file(GLOB sources CONFIGURE_DEPENDS *.c)
# A server could not load a library that needs a sanitizer's runtime.
if(NOT sources OR CMAKE_C_FLAGS MATCHES "-fsanitize")
  return()
endif()

# The server's macros do not pass the project's warnings, and its headers assume these options.
set_directory_properties(PROPERTIES LINK_OPTIONS "" COMPILE_OPTIONS "")
add_compile_options(-O2 -fwrapv -fno-strict-aliasing -Wall -Wextra -Wno-unused-parameter
                    -Wmissing-prototypes -Wimplicit-fallthrough -Wvla $<$<BOOL:${TREATY_WERROR}>:-Werror>)
set(CMAKE_C_EXTENSIONS ON)
# PostgreSQL 15's headers declare callbacks without parameters, which C23 takes for (void).
set(CMAKE_C_STANDARD 17)
# A server that was built on an old glibc includes this header, which is now part of locale.h.
file(CONFIGURE OUTPUT fallback/xlocale.h CONTENT "#include <locale.h>\n")
add_compile_options(-idirafter${CMAKE_CURRENT_BINARY_DIR}/fallback)

file(GLOB pg_configs /usr/lib/postgresql/*/bin/pg_config /usr/pgsql-*/bin/pg_config)
list(PREPEND pg_configs $ENV{PG_CONFIG} pg_config)
if(BUILD_TESTING)
  execute_process(COMMAND ${treaty_SOURCE_DIR}/scripts/conda prefix postgresql18
                  OUTPUT_VARIABLE prefix OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
  list(APPEND pg_configs ${prefix}/bin/pg_config)
endif()

set(majors)
foreach(pg_config IN LISTS pg_configs)
  execute_process(COMMAND ${pg_config} --includedir-server
                  OUTPUT_VARIABLE headers OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
  if(NOT EXISTS "${headers}/postgres.h")
    continue()
  endif()
  file(STRINGS ${headers}/pg_config.h major REGEX "^#define PG_MAJORVERSION ")
  string(REGEX MATCH "[0-9]+" major "${major}")
  if(NOT major MATCHES "^1[5-8]$" OR major IN_LIST majors)
    continue()
  endif()
  list(APPEND majors ${major})

  set(target treaty_native_${major})
  add_library(${target} MODULE ${sources})
  add_dependencies(extension ${target})
  target_include_directories(${target} PRIVATE ${treaty_SOURCE_DIR})
  target_include_directories(${target} SYSTEM PRIVATE ${headers})
  set_target_properties(${target} PROPERTIES PREFIX "" OUTPUT_NAME treaty_native
                        LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/${major})
  # Version 15 does not mark a module's entry points, so all symbols are exported.
  if(major EQUAL 15)
    set_target_properties(${target} PROPERTIES C_VISIBILITY_PRESET default)
    target_link_options(${target} PRIVATE LINKER:-Bsymbolic)
  endif()
  if(prefix AND pg_config STREQUAL "${prefix}/bin/pg_config")
    # That prefix also has the headers of the libraries that the server's headers include.
    target_compile_options(${target} PRIVATE -idirafter${prefix}/include)
  else()
    install(TARGETS ${target} LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}/treaty/postgresql/${major})
  endif()
endforeach()
if(NOT majors)
  message(STATUS "capture's extension is not built: no server headers of PostgreSQL 15 to 18")
endif()
