add_subdirectory(saga)

# Every kind of statement on real databases. Missing servers are failures.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
add_executable(conformance_test ${sources} ../random/answer.c ../random/calls.c)
target_link_libraries(conformance_test PRIVATE fakes live_servers ${TREATY_ALL})
target_compile_definitions(conformance_test PRIVATE
  CONFORMANCE_DIR="${CMAKE_CURRENT_SOURCE_DIR}")
# treatyd_proc.h, proxied.h and captured.h start them.
add_dependencies(conformance_test treatyd treaty-proxy treaty_cli)

foreach(database postgresql mariadb sqlite)
  add_test(NAME conformance/${database} COMMAND conformance_test ${database})
  set_tests_properties(conformance/${database} PROPERTIES
                       LABELS conformance TIMEOUT 600)
endforeach()
foreach(database postgresql mariadb)
  add_test(NAME conformance/proxy-${database}
           COMMAND conformance_test --proxy=sample ${database})
  set_tests_properties(conformance/proxy-${database} PROPERTIES
                       LABELS conformance TIMEOUT 600)
endforeach()
# Under capture all cases take a minute for each way, so scripts/soak runs them.
add_test(NAME conformance/capture
         COMMAND conformance_test --capture postgresql --refused "expression key")
add_test(NAME conformance/capture-proxy
         COMMAND conformance_test --capture=managed --proxy=prepared postgresql --refused)
set_tests_properties(conformance/capture conformance/capture-proxy PROPERTIES
                     LABELS conformance TIMEOUT 600)
add_test(NAME conformance/capture_native
         COMMAND conformance_test --capture postgresql --refused "expression key")
set_tests_properties(conformance/capture_native PROPERTIES
                     LABELS conformance TIMEOUT 600 ENVIRONMENT CAPTURE_NATIVE=yes)
add_test(NAME conformance/count COMMAND conformance_test --count)
add_test(NAME conformance/docs COMMAND conformance_test --check-docs
         ${treaty_SOURCE_DIR}/docs/reference/statements.md)
set_tests_properties(conformance/count conformance/docs PROPERTIES
                     LABELS conformance)
