# Tests that need `scripts/setup mysql postgresql18`. A missing server is a failure.
# The label mysql is the suite of that name. The label oracle is the suite that the
# preset oracle runs, which builds with Oracle's libmysqlclient.
treaty_tests(LABEL mysql LIBS fakes live_servers ${TREATY_ALL} ${CMAKE_DL_LIBS})
target_compile_definitions(mysql_client_test PRIVATE
                           CONDA_SCRIPT="${treaty_SOURCE_DIR}/scripts/conda")

add_test(NAME mysql/header_test
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/header_test ${treaty_SOURCE_DIR}
                 ${treaty_BINARY_DIR} ${CMAKE_C_COMPILER})
set_tests_properties(mysql/client_test mysql/header_test PROPERTIES LABELS "mysql;oracle")

add_test(NAME conformance/mysql COMMAND conformance_test mysql)
set_tests_properties(conformance/mysql PROPERTIES LABELS extra TIMEOUT 900 COST 100)
# The cases in which MySQL differs from MariaDB, and those of types and parameters.
add_test(NAME conformance/mysql_short COMMAND conformance_test mysql --own 07_types 10_params)
set_tests_properties(conformance/mysql_short PROPERTIES LABELS mysql TIMEOUT 600)

# `make soak` runs all cases there.
add_test(NAME conformance/postgresql18 COMMAND conformance_test postgresql18 --own)
set_tests_properties(conformance/postgresql18 PROPERTIES LABELS mysql TIMEOUT 600)

# Live tests again, with MySQL for MariaDB and PostgreSQL 18 for the default.
foreach(test at_bulk_test at_bytes_test at_cached_test at_conflict_search_test at_hidden_test
             at_locking_read_test at_previous_test at_shared_test at_snapshot_test
             at_cascade_test at_catalog_test at_constraint_lock_test at_inserted_test at_keyless_test
             at_other_database_test at_selection_test at_upserted_test at_wait_test
             at_keys_my_test barrier_claim_test service_role_my_test xa_program_test)
  add_test(NAME mysql/${test} COMMAND live_${test})
  set_tests_properties(mysql/${test} PROPERTIES LABELS extra TIMEOUT 600
    ENVIRONMENT "SERVERS_MARIADB=mysql;SERVERS_POSTGRESQL=postgresql18")
endforeach()
foreach(server mariadb mysql)
  add_test(NAME mysql/strangers_${server} COMMAND live_at_strangers_test)
  set_tests_properties(mysql/strangers_${server} PROPERTIES LABELS extra TIMEOUT 1800
    ENVIRONMENT "SERVERS_MARIADB=${server};COUNT=2000")
endforeach()
# Only MySQL is asked for the values of defaults.
set_tests_properties(mysql/at_keys_my_test PROPERTIES LABELS mysql)
# Only MySQL detaches a prepared branch.
set_tests_properties(mysql/xa_program_test PROPERTIES LABELS mysql)
# Each server has its own rules for roles.
set_tests_properties(mysql/service_role_my_test PROPERTIES LABELS mysql)
# A locking read edits the client library's stored result.
set_tests_properties(mysql/at_locking_read_test PROPERTIES LABELS "mysql;oracle")

# With libmysqlclient: the cases with parameters, and money with the store in MySQL.
find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)
set(scripts ${treaty_SOURCE_DIR}/tests/live/script)
add_test(NAME mysql/parameters COMMAND conformance_test mysql 10_params)
add_test(NAME mysql/money
         COMMAND ${Python3_EXECUTABLE} ${scripts}/on_store.py ${treaty_SOURCE_DIR} mariadb
                 "${Python3_EXECUTABLE} ${scripts}/http_money.py ${treaty_SOURCE_DIR} \
$<TARGET_FILE:treatyd>")
set_tests_properties(mysql/money PROPERTIES ENVIRONMENT
  "SERVERS_MARIADB=mysql;TREATY_TEMPLATES=${treaty_BINARY_DIR}/server-templates")
set_tests_properties(mysql/parameters mysql/money PROPERTIES LABELS oracle TIMEOUT 600)
add_custom_target(oracle_tests DEPENDS treaty treatyd conformance_test mysql_client_test
                                      live_at_locking_read_test)

# treaty-proxy: every case on MySQL, and those that the suite `live` leaves out on MariaDB.
set(proxy_test ${Python3_EXECUTABLE} ${scripts}/proxy_mysql.py ${treaty_SOURCE_DIR}
               $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:treaty-proxy>)
add_test(NAME mysql/proxy COMMAND ${proxy_test} all)
add_test(NAME mysql/proxy_mariadb_large COMMAND ${proxy_test} large_messages_pass_and_stream)
set_tests_properties(mysql/proxy PROPERTIES ENVIRONMENT SERVERS_MARIADB=mysql)
set_tests_properties(mysql/proxy mysql/proxy_mariadb_large PROPERTIES LABELS mysql TIMEOUT 900)
add_test(NAME mysql/cli_purge
         COMMAND ${Python3_EXECUTABLE} ${scripts}/cli_purge.py ${treaty_SOURCE_DIR}
                 $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:treaty-proxy>
                 $<TARGET_FILE:trouble>)
set_tests_properties(mysql/cli_purge PROPERTIES LABELS extra TIMEOUT 600
                     ENVIRONMENT "SERVERS_MARIADB=mysql;SERVERS_POSTGRESQL=postgresql18")
foreach(script cli_doctor proxy_ddl proxy_deadlocks_my proxy_dumps proxy_locks proxy_roles_my
               proxy_outside proxy_stamps_my proxy_unconverted_my proxy_wait_keys)
  add_test(NAME mysql/${script}
           COMMAND ${Python3_EXECUTABLE} ${scripts}/${script}.py ${treaty_SOURCE_DIR}
                   $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:treaty-proxy>)
  set_tests_properties(mysql/${script} PROPERTIES LABELS mysql TIMEOUT 600
                       ENVIRONMENT SERVERS_MARIADB=mysql)
endforeach()
# Only MySQL detaches a prepared branch from its living program.
add_test(NAME mysql/xa_agent
         COMMAND ${Python3_EXECUTABLE} ${scripts}/xa_agent.py ${treaty_SOURCE_DIR}
                 $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:treaty-proxy>
                 $<TARGET_FILE:xa_job>)
set_tests_properties(mysql/xa_agent PROPERTIES LABELS mysql TIMEOUT 600 ENVIRONMENT SERVERS_MARIADB=mysql)
