# Each *_fuzz.c is a smoke test in every build, and with -DTREATY_FUZZ=ON (clang
# only, see the preset) a libFuzzer program with its seeds beside it; the target
# `fuzz` builds them all.
option(TREATY_FUZZ "build the libFuzzer programs; needs clang" OFF)
if(TREATY_FUZZ AND NOT CMAKE_C_COMPILER_ID MATCHES Clang)
  message(FATAL_ERROR "TREATY_FUZZ needs clang: cmake --preset fuzz")
endif()

# How many damaged inputs the smoke run tries; together they take seconds.
set(rounds_wire_msg 100000)
set(rounds_agents_wire 1500)
set(rounds_sp 50000)
set(rounds_seata_msg 50000)
set(rounds_seata_wire 1500)
set(rounds_http_api 20000)
set(rounds_rocket_wire 20000)
set(rounds_pg_wire 30000)
set(rounds_my_wire 20000)
set(rounds_json 20000)
set(rounds_jws 5000)
set(rounds_participant 20000)
set(rounds_saga 20000)
set(rounds_sqlparse 20000)
set(rounds_undo_record 10000)
set(rounds_auth 50000)
set(rounds_agents_hello 50000)
set(rounds_core_record 100000)
set(rounds_core_load 15000)
set(rounds_core_step 1500)

if(TREATY_FUZZ)
  add_custom_target(fuzz)
endif()
file(GLOB sources CONFIGURE_DEPENDS *_fuzz.c)
foreach(source IN LISTS sources)
  get_filename_component(name ${source} NAME_WE)
  string(REGEX REPLACE "_fuzz$" "" name ${name})
  if(NOT rounds_${name})
    message(FATAL_ERROR "tests/fuzz: rounds_${name} is not set")
  endif()

  add_executable(fuzz_smoke_${name} ${source} smoke.c)
  target_link_libraries(fuzz_smoke_${name} PRIVATE fakes ${TREATY_ALL})
  add_test(NAME fuzz/${name} COMMAND fuzz_smoke_${name} ${rounds_${name}})
  set_tests_properties(fuzz/${name} PROPERTIES LABELS "fuzz;unit" TIMEOUT 600)
  add_dependencies(asan_tests fuzz_smoke_${name})

  if(TREATY_FUZZ)
    add_executable(fuzz_${name} ${source} libfuzzer.c)
    target_link_libraries(fuzz_${name} PRIVATE fakes ${TREATY_ALL})
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
    set(seeds ${CMAKE_CURRENT_BINARY_DIR}/seeds/${name})
    add_custom_command(
      OUTPUT ${seeds}.made
      COMMAND ${CMAKE_COMMAND} -E rm -rf ${seeds}
      COMMAND ${CMAKE_COMMAND} -E make_directory ${seeds}
      COMMAND fuzz_smoke_${name} --seeds ${seeds}
      COMMAND ${CMAKE_COMMAND} -E touch ${seeds}.made
      DEPENDS fuzz_smoke_${name} VERBATIM)
    add_custom_target(fuzz_seeds_${name} DEPENDS ${seeds}.made)
    add_dependencies(fuzz fuzz_${name} fuzz_seeds_${name})
  endif()
endforeach()
foreach(target fuzz_smoke_saga fuzz_saga)
  if(TARGET ${target})
    target_compile_definitions(${target} PRIVATE
      SAGA_CASES="${treaty_SOURCE_DIR}/tests/conformance/saga")
  endif()
endforeach()
