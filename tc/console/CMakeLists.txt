# The web console: built by npm in CONSOLE_OUT, which all presets share, and
# compiled into treatyd.
option(TREATY_CONSOLE "compile the web console into treatyd (needs npm)" ON)
set(TREATY_CONSOLE_DIST "" CACHE PATH
    "a console built before (the folder of its index.html); needs no npm")
# The source tarball comes with one; see scripts/dist.
if(NOT TREATY_CONSOLE_DIST AND EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/built/dist/index.html)
  set(TREATY_CONSOLE_DIST ${CMAKE_CURRENT_SOURCE_DIR}/built/dist)
endif()

find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)
set(CONSOLE_OUT ${treaty_BINARY_DIR}/console CACHE PATH
    "where npm builds the web console")
set(files_c ${CMAKE_CURRENT_BINARY_DIR}/console_files.c)

if(TREATY_CONSOLE AND TREATY_CONSOLE_DIST)
  file(GLOB_RECURSE built CONFIGURE_DEPENDS ${TREATY_CONSOLE_DIST}/*)
  add_custom_command(
    OUTPUT ${files_c}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/embed.py
            ${TREATY_CONSOLE_DIST} ${files_c}
    DEPENDS ${built} embed.py VERBATIM)
elseif(TREATY_CONSOLE)
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS src/* public/*)
  add_custom_command(
    OUTPUT ${files_c}
    COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/build.sh ${CONSOLE_OUT}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/embed.py
            ${CONSOLE_OUT}/dist ${files_c}
    DEPENDS ${sources} build.sh embed.py package.json package-lock.json .npmrc
            index.html vite.config.ts tsconfig.json
    COMMENT "Building the web console" VERBATIM)
else()
  add_custom_command(
    OUTPUT ${files_c}
    COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/embed.py
            ${files_c}
    DEPENDS embed.py VERBATIM)
endif()

# packaging/portable/pack takes the console's licenses from this folder.
set(dist "")
if(TREATY_CONSOLE AND TREATY_CONSOLE_DIST)
  set(dist ${TREATY_CONSOLE_DIST})
elseif(TREATY_CONSOLE)
  set(dist ${CONSOLE_OUT}/dist)
endif()
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/dist-path "${dist}")

add_library(tc_console STATIC ${files_c})
target_include_directories(tc_console PUBLIC ${treaty_SOURCE_DIR})
target_link_libraries(tc_console PUBLIC treaty_base)
