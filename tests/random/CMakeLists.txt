# Generated tables, statements and transactions, beside a twin without Treaty.
file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
add_executable(random_test ${sources})
target_link_libraries(random_test PRIVATE fakes live_servers ${TREATY_ALL}
                                          PkgConfig::CMOCKA)

foreach(database postgresql mariadb sqlite mysql)
  add_test(NAME random/${database} COMMAND random_test ${database})
  set_tests_properties(random/${database} PROPERTIES LABELS live TIMEOUT 600)
endforeach()
set_tests_properties(random/mysql PROPERTIES LABELS mysql)
# Above 50 cases, a run also checks that Treaty accepts most statements.
treaty_sampled(random/postgresql COUNT=51 random_test postgresql)
treaty_sampled(random/mariadb COUNT=30 random_test mariadb)
treaty_sampled(random/mysql COUNT=15 random_test mysql)

# The same cases through treaty-proxy; scripts/soak runs many more.
add_dependencies(random_test treatyd treaty-proxy treaty_cli)
foreach(database postgresql mariadb)
  add_test(NAME random/proxy-${database} COMMAND random_test --proxy ${database})
  set_tests_properties(random/proxy-${database} PROPERTIES
                       LABELS live TIMEOUT 600 ENVIRONMENT COUNT=10)
endforeach()
add_test(NAME random/proxy-mysql COMMAND random_test --proxy mysql sessions)
set_tests_properties(random/proxy-mysql PROPERTIES
                     LABELS mysql TIMEOUT 600 ENVIRONMENT COUNT=20)

# Under capture, with each of the two ways in which a rollback silences triggers.
add_test(NAME random/capture-proxy COMMAND random_test --capture --proxy postgresql)
set_tests_properties(random/capture-proxy PROPERTIES
                     LABELS live TIMEOUT 600 ENVIRONMENT COUNT=10)
add_test(NAME random/capture-managed
         COMMAND random_test --capture=managed postgresql schemas)
set_tests_properties(random/capture-managed PROPERTIES
                     LABELS live TIMEOUT 600 ENVIRONMENT COUNT=60)
add_test(NAME random/capture_native COMMAND random_test --capture --proxy postgresql)
set_tests_properties(random/capture_native PROPERTIES
                     LABELS live TIMEOUT 600 ENVIRONMENT "COUNT=10;CAPTURE_NATIVE=yes")
# This case has COMMIT AND CHAIN in a failed transaction.
add_test(NAME random/capture-control COMMAND random_test --capture postgresql control)
set_tests_properties(random/capture-control PROPERTIES
                     LABELS live TIMEOUT 600 ENVIRONMENT "SEED=1;FIRST=69;COUNT=1")
