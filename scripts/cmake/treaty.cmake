# The build's own vocabulary: how a folder, a test and a warning are spelled.

# Off for users: a newer compiler or library may warn about code that works.
option(TREATY_WERROR "treat warnings as errors" OFF)

if(NOT CMAKE_BUILD_TYPE AND PROJECT_IS_TOP_LEVEL)
  set(CMAKE_BUILD_TYPE RelWithDebInfo CACHE STRING "" FORCE)
endif()
if(CMAKE_C_COMPILER_ID STREQUAL GNU AND CMAKE_C_COMPILER_VERSION VERSION_LESS 16 OR
   CMAKE_C_COMPILER_ID STREQUAL Clang AND CMAKE_C_COMPILER_VERSION VERSION_LESS 22)
  message(FATAL_ERROR "Treaty needs GCC 16 or Clang 22, and ${CMAKE_C_COMPILER} is version "
                      "${CMAKE_C_COMPILER_VERSION}; name another in CC, and use a new build folder")
endif()
# The public headers stay valid in C11 and C++, for the programs that include them.
set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

# Link-time optimization. Each program then takes seconds to link, too long for a build
# with all tests. Only by GCC, which can also make libtreaty's one object that way.
option(TREATY_LTO "optimize across files, if the compiler is GCC" OFF)
if(TREATY_LTO AND CMAKE_C_COMPILER_ID STREQUAL GNU)
  include(CheckIPOSupported)
  check_ipo_supported(RESULT CMAKE_INTERPROCEDURAL_OPTIMIZATION LANGUAGES C)
endif()

# Optimization by a profile; scripts/profile has the steps, and why.
set(TREATY_PROFILE "" CACHE PATH "where the profile is that GCC optimizes by")
option(TREATY_PROFILE_RECORD "build programs that write that profile" OFF)
if(NOT CMAKE_C_COMPILER_ID STREQUAL GNU)
  if(TREATY_PROFILE_RECORD)
    message(FATAL_ERROR "a profile needs GCC")
  endif()
elseif(TREATY_PROFILE)
  add_compile_options(-fprofile-prefix-path=${CMAKE_BINARY_DIR})
  if(TREATY_PROFILE_RECORD)
    add_compile_options(-fprofile-generate=${TREATY_PROFILE})
    add_link_options(-fprofile-generate)
  else()
    # Threads lose a count now and then. What has not run, or was built with other
    # options there, is optimized as it is without a profile.
    add_compile_options(-fprofile-use=${TREATY_PROFILE} -fprofile-correction
      -fprofile-partial-training -Wno-missing-profile -Wno-coverage-mismatch)
  endif()
endif()

add_compile_definitions(_GNU_SOURCE)
# REQUIRE is always on; assert() is not ours to depend on.
add_compile_options(
  -Wall -Wextra -Wpedantic -Wshadow -Wconversion -Wstrict-prototypes
  -Wmissing-prototypes -Wvla -Wimplicit-fallthrough -Wundef -Wwrite-strings
  -fno-common)
if(TREATY_WERROR)
  add_compile_options(-Werror)
endif()

# For a build that is tested once. Optimizing sanitized code takes longer than it saves.
option(TREATY_QUICK_BUILD "compile faster, with debug information only for backtraces" OFF)
if(TREATY_QUICK_BUILD)
  add_compile_options(-g1)
  # Checkouts share their objects, so debug information can name another one's folder.
  find_program(CCACHE ccache)
  if(CCACHE AND NOT CMAKE_C_COMPILER_LAUNCHER)
    execute_process(COMMAND ${treaty_SOURCE_DIR}/scripts/cache OUTPUT_VARIABLE cache
                    OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
    # Only in its depend mode does Debian's ccache notice a change of a file behind #embed.
    set(CMAKE_C_COMPILER_LAUNCHER env CCACHE_DIR=${cache}/ccache CCACHE_MAXSIZE=1G CCACHE_DEPEND=1
        CCACHE_BASEDIR=${treaty_SOURCE_DIR} CCACHE_NOHASHDIR=1 ${CCACHE})
  endif()
  if(CMAKE_C_FLAGS MATCHES "-fsanitize=address")
    set(hot "treaty_base$<SEMICOLON>treaty_sqlparse")
    add_compile_options("$<$<NOT:$<IN_LIST:$<TARGET_PROPERTY:NAME>,${hot}>>:-O0>")
  endif()
endif()

# treaty_folder(name [LIBS lib…]): the *.c of the folder and of those in it as one
# static library. A subfolder with a CMakeLists.txt is a target of its own.
function(treaty_folder name)
  cmake_parse_arguments(arg "" "" "LIBS" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
  file(GLOB parts ${CMAKE_CURRENT_SOURCE_DIR}/*/CMakeLists.txt)
  foreach(part IN LISTS parts)
    cmake_path(REPLACE_FILENAME part *.c)
    file(GLOB_RECURSE part_sources ${part})
    list(REMOVE_ITEM sources ${part_sources})
  endforeach()
  add_library(${name} STATIC ${sources})
  target_include_directories(${name} PUBLIC ${treaty_SOURCE_DIR}
                                            ${treaty_SOURCE_DIR}/rm-agent/include)
  target_link_libraries(${name} PUBLIC ${arg_LIBS})
endfunction()

# What has threads runs under the thread sanitizer too.
set(TREATY_TSAN unit/agent_test unit/watch_test unit/msg_later_test unit/hasher_test
                unit/store_test unit/worker_test live/agent_test live/treatyd_test
                live/crash_test live/store_pg_test live/seata_join_test)
add_custom_target(tsan_tests)

# The suite asan runs the tests with these labels, and the live tests of the listeners.
set(TREATY_ASAN_LABELS unit fault sim)
add_custom_target(asan_tests)

# For tests that scripts/test runs in the background, where they wait for idle processors.
set(TREATY_BACKGROUND_TIMEOUT 7200)

# treaty_sampled(test setting command…): the test runs a sample, which the environment
# setting selects. The suite `extra` runs the command without it, as TEST_whole.
function(treaty_sampled test setting)
  set_property(TEST ${test} APPEND PROPERTY ENVIRONMENT "${setting}")
  add_test(NAME ${test}_whole COMMAND ${ARGN})
  set_tests_properties(${test}_whole PROPERTIES LABELS extra TIMEOUT 1800)
endfunction()

# Live tests and demos that belong to the suite `long`.
set(TREATY_SLOW
    demo/group demo/keep demo/keep_servers live/quickstart_docs live/python_guide_docs
    live/at_fault_test live/at_home_test live/at_keys_my_test live/at_lost_test
    live/cli_bench live/cli_terminal live/consume_kafka_test live/db_values_test
    live/fault_coordinator_test live/fault_database_test live/fault_kill_test
    live/fault_network_test live/msg_test
    live/partition_test live/relay_amqp_test live/stand_still_test
    live/store_pg_crash_test live/traces
    live/webhook live/xa_my_test
    live/backup live/cluster_my live/cluster_pg live/recall live/store_identity)
# treaty_label_slow(): gives those of this folder the label `long` in place of theirs.
function(treaty_label_slow)
  foreach(test IN LISTS TREATY_SLOW)
    string(REGEX MATCH "^[a-z]+" folder ${test})
    if(NOT CMAKE_CURRENT_SOURCE_DIR MATCHES "/tests/${folder}$")
      continue()
    endif()
    get_test_property(${test} LABELS labels)
    list(TRANSFORM labels REPLACE "^(live|demo)$" long)
    set_tests_properties(${test} PROPERTIES LABELS "${labels}")
  endforeach()
endfunction()

# treaty_tests(LABEL label [LIBS lib…]): every *_test.c of the folder, and of
# those in it, is one program and one test, named by label and file. The limit is
# for what never ends: a busy machine needs many times as long as an idle one.
function(treaty_tests)
  cmake_parse_arguments(arg "" "LABEL" "LIBS" ${ARGN})
  file(GLOB_RECURSE sources CONFIGURE_DEPENDS
       ${CMAKE_CURRENT_SOURCE_DIR}/*_test.c)
  foreach(source IN LISTS sources)
    get_filename_component(name ${source} NAME_WE)
    set(target ${arg_LABEL}_${name})
    add_executable(${target} ${source})
    target_include_directories(${target} PRIVATE ${treaty_SOURCE_DIR})
    target_link_libraries(${target} PRIVATE ${arg_LIBS} PkgConfig::CMOCKA)
    # CASE=WORD selects tests; see tests/fakes/case_filter.c.
    target_link_options(${target} PRIVATE LINKER:--wrap=_cmocka_run_group_tests)
    # Optimizing these takes longer than it saves. The code under test stays optimized.
    if(arg_LABEL MATCHES "^(unit|live)$" AND CMAKE_BUILD_TYPE STREQUAL RelWithDebInfo)
      target_compile_options(${target} PRIVATE -O0 -U_FORTIFY_SOURCE)
    endif()
    add_test(NAME ${arg_LABEL}/${name} COMMAND ${target})
    set(labels ${arg_LABEL})
    if(${arg_LABEL}/${name} IN_LIST TREATY_TSAN)
      list(APPEND labels tsan)
      add_dependencies(tsan_tests ${target})
    endif()
    if(arg_LABEL IN_LIST TREATY_ASAN_LABELS)
      add_dependencies(asan_tests ${target})
    endif()
    set_tests_properties(${arg_LABEL}/${name} PROPERTIES
                         LABELS "${labels}" TIMEOUT 600)
    if(arg_LABEL MATCHES "^(fault|sim)$")
      set_tests_properties(${arg_LABEL}/${name} PROPERTIES TIMEOUT ${TREATY_BACKGROUND_TIMEOUT})
    endif()
  endforeach()
endfunction()
