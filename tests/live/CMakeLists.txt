# Against real databases. Missing servers are failures.
add_subdirectory(support)

# Preloaded into a treatyd, so without anything of ours.
add_library(trouble MODULE trouble/trouble.c)
target_include_directories(trouble PRIVATE ${treaty_SOURCE_DIR})
target_compile_options(trouble PRIVATE -fno-sanitize=all)
target_link_options(trouble PRIVATE -fno-sanitize=all)

# Preloaded into Python, under drivers that know nothing of Treaty.
file(GLOB preload CONFIGURE_DEPENDS orm/preload*.c)
add_library(orm_preload MODULE ${preload})
target_include_directories(orm_preload PRIVATE ${treaty_SOURCE_DIR})
target_link_libraries(orm_preload PRIVATE treaty PkgConfig::PQ PkgConfig::MYSQL
                                          PkgConfig::SQLITE)

treaty_tests(LABEL live LIBS fakes live_servers ${TREATY_ALL})
file(GLOB_RECURSE tests CONFIGURE_DEPENDS *_test.c)
foreach(test IN LISTS tests)
  get_filename_component(name ${test} NAME_WE)
  # treatyd_proc.h starts it.
  add_dependencies(live_${name} treatyd)
endforeach()

# It fetches its broker, which takes minutes: `make soak` runs it.
set_tests_properties(live/relay_kafka_test PROPERTIES LABELS soak)
set_tests_properties(live/store_galera_test PROPERTIES LABELS extra)

# live_runs(test MACRO target): the test runs that program, whose path is MACRO.
function(live_runs test macro target)
  target_compile_definitions(live_${test}_test PRIVATE
    ${macro}="$<TARGET_FILE:${target}>")
  add_dependencies(live_${test}_test ${target})
endfunction()

foreach(test at_round_trips barrier_claim xa_program)
  target_sources(live_${test}_test PRIVATE ${treaty_SOURCE_DIR}/tests/bench/distance.c)
endforeach()
target_compile_definitions(live_xa_program_test PRIVATE
  XA_GUIDE="${treaty_SOURCE_DIR}/docs/guides/xa.md")
add_dependencies(live_xa_program_test treaty-proxy)

# RabbitMQ must also recover a binding here, so only the soak runs it.
add_test(NAME live/relay_amqp_exchange COMMAND live_relay_amqp_test)
set_tests_properties(live/relay_amqp_exchange PROPERTIES LABELS extra TIMEOUT 600
                     ENVIRONMENT "EXCHANGE=1;CASE=each_message_arrives")

live_runs(relay_kafka RELAY_BINARY treaty-relay)
add_dependencies(live_at_gate_test treaty-proxy)
add_dependencies(live_at_strangers_test treaty-proxy treaty_cli)
live_runs(service_role_my TREATY_BINARY treaty_cli)
live_runs(key TREATY_BINARY treaty_cli)
live_runs(operator TREATY_BINARY treaty_cli)
live_runs(group TREATY_BINARY treaty_cli)
target_link_libraries(live_operator_test PRIVATE PkgConfig::CURL
                                                 PkgConfig::CJSON)

# The programs in samples/minimal, which docs/reference/c.md refers to …
foreach(mode tcc msg saga)
  add_executable(example_${mode} ${treaty_SOURCE_DIR}/samples/minimal/${mode}.c)
  target_link_libraries(example_${mode} PRIVATE treaty_agent)
  string(TOUPPER EXAMPLE_${mode} macro)
  live_runs(${mode} ${macro} example_${mode})
endforeach()
add_executable(example_consume ${treaty_SOURCE_DIR}/samples/minimal/consume.c)
target_link_libraries(example_consume PRIVATE treaty_consume_parts treaty_agent)
live_runs(consume EXAMPLE_CONSUME example_consume)
foreach(test barrier_event consume consume_failed consume_kafka consume_loss)
  target_link_libraries(live_${test}_test PRIVATE treaty_consume_parts treaty_agent)
endforeach()
# … and its examples of AT and XA, as parts of their tests.
foreach(mode at xa)
  file(GLOB source */${mode}_example_test.c)
  string(TOUPPER ${mode}_PAGE macro)
  target_compile_definitions(live_${mode}_example_test PRIVATE
    ${macro}="${treaty_SOURCE_DIR}/docs/reference/c.md"
    SOURCE="${source}")
endforeach()

# Beside services on Seata's client, for `make soak` (seata/clients.py).
add_executable(seata_agent seata/agent.c)
target_link_libraries(seata_agent PRIVATE treaty_agent PkgConfig::PQ
                                          PkgConfig::MYSQL)

find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)

# live_script(name argument…): NAME.py is a test that gets the arguments.
function(live_script name)
  add_test(NAME live/${name}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/${name}.py
                   ${ARGN})
  set_tests_properties(live/${name} PROPERTIES LABELS live TIMEOUT 600)
endfunction()

set(source ${treaty_SOURCE_DIR})
set(treatyd $<TARGET_FILE:treatyd>)
set(treaty $<TARGET_FILE:treaty_cli>)

# What the pages show: the client in Python that docs/reference/protocol.md ends with, and
# its bytes; the participant in Python of docs/guides/tcc.md; the
# sessions of docs/operate/runbook.md, with the trouble that they repair.
live_script(protocol_docs ${source} ${treatyd})
live_script(nanomsg_sample ${treatyd} ${treaty} $<TARGET_FILE:nanomsg-publish>)
live_script(group_docs ${source} ${treatyd} ${treaty})
live_script(http_participant_docs ${source} ${treatyd})
live_script(testing_docs ${source} ${treatyd} ${treaty})
live_script(runbook_docs ${source} ${treatyd} ${treaty})

# live_page(name page steps [session]): the commands of a page, at least so many, print what it
# shows. script/doc_page.py says how to write them.
function(live_page name page steps)
  add_test(NAME live/${name}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/doc_page.py
                   ${source} ${treaty_BINARY_DIR} ${page} ${steps} ${ARGN})
  set_tests_properties(live/${name} PROPERTIES LABELS live TIMEOUT 600)
endfunction()

live_script(quickstart_docs ${source} ${treaty_BINARY_DIR})
foreach(language python go typescript java c)
  add_test(NAME live/${language}_guide_docs
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/guide_docs.py
                   ${source} ${treaty_BINARY_DIR} docs/guides/${language}.md ${CMAKE_C_COMPILER}
                   ${CMAKE_C_FLAGS})
  set_tests_properties(live/${language}_guide_docs PROPERTIES LABELS live TIMEOUT 600)
  add_test(NAME live/${language}_released_guide
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/released_guide.py
                   ${source} ${treaty_BINARY_DIR} docs/guides/${language}.md ${CMAKE_C_COMPILER}
                   ${CMAKE_C_FLAGS})
  set_tests_properties(live/${language}_released_guide PROPERTIES LABELS extra TIMEOUT 600)
endforeach()
# The guide to the mixed shop, and its rivals across an outage of so many seconds.
foreach(outage 5 60)
  add_test(NAME live/shop_guide_outage_${outage}
           COMMAND ${Python3_EXECUTABLE} ${source}/tests/applications/shop_guide.py
                   ${source} ${treaty_BINARY_DIR} ${outage})
endforeach()
set_tests_properties(live/shop_guide_outage_5 PROPERTIES LABELS clients TIMEOUT 600)
set_tests_properties(live/shop_guide_outage_60 PROPERTIES LABELS extra TIMEOUT 600)
live_page(http_docs docs/reference/http-api.md 70)
live_page(direct_docs docs/reference/http-api.md 13 1)

# The barrier for Redis, and its two pages.
live_script(barrier_redis ${source})
live_page(barrier_redis_docs docs/reference/barrier.md 9)
live_page(flash_sale_docs samples/checkout/flash_sale/README.md 14)

# What starts the databases of all these.
live_script(servers ${source})

# Clusters whose database is in trouble: replicas, passwords, poolers and clocks.
live_script(cluster_pg ${source} ${treatyd} ${treaty} $<TARGET_FILE:trouble>)
live_script(cluster_my ${source} ${treatyd} ${treaty})

# Mounted secrets, probes and scraping, as containers need them.
live_script(orchestrated ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)

# The treaty command: on files of stores, and at terminals.
live_script(undo_tables ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(at_check ${source} ${treaty})
live_script(cli_store ${treatyd} ${treaty})
live_script(store_0_2_0 ${treatyd} ${treaty})
live_script(store_0_6_0 ${treatyd} ${treaty})
live_script(store_0_7_0 ${treatyd} ${treaty})
live_script(store_0_8_0 ${treatyd} ${treaty})
live_script(store_0_9_0 ${treatyd} ${treaty})
live_script(store_0_10_0 ${treatyd} ${treaty})
live_script(store_copy ${source} ${treatyd} ${treaty})
live_script(backup ${source} ${treatyd} ${treaty})
live_script(hold ${treatyd} ${treaty})
live_script(jobs ${source} ${treatyd} ${treaty})
live_script(saga_http ${treatyd} ${treaty})
live_script(permissions ${source} ${treatyd} ${treaty})
live_script(participant_receipts ${treatyd} ${treaty})
live_script(saga_code ${treaty_BINARY_DIR})
live_script(saga_repeat ${source} ${treatyd} ${treaty})
live_script(recall ${source} ${treatyd} ${treaty})
live_script(store_identity ${source} ${treatyd} ${treaty})
live_script(cli_terminal ${treatyd} ${treaty})
live_script(cli_operate ${treatyd} ${treaty})
live_script(seata_repair ${source} ${treatyd} ${treaty})
live_script(seata_hashed_keys ${treatyd})
live_script(find ${treatyd} ${treaty})
live_script(cli_select ${treatyd} ${treaty})
live_page(search_docs docs/operate/console.md 4)
live_script(cli_lost ${treatyd} ${treaty})
live_script(operator_actions ${treatyd} ${treaty})
live_script(lock_names ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(cli_group ${treaty})
live_script(cli_bench ${treatyd} ${treaty})

# Money by HTTP alone, and messages over HTTP that are repeated until an answer
# comes, with kill -9.
live_script(http_money ${source} ${treatyd})
live_script(http_repeat ${treatyd})
# The same money with treatyd's store in a database, and, for `make soak`, tests in
# which everybody is killed.
foreach(kind postgresql mariadb)
  add_test(NAME live/money_on_${kind}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/on_store.py
                   ${source} ${kind} "${Python3_EXECUTABLE} \
${CMAKE_CURRENT_SOURCE_DIR}/script/http_money.py ${source} ${treatyd}" "${Python3_EXECUTABLE} \
${CMAKE_CURRENT_SOURCE_DIR}/script/cli_select.py ${treatyd} ${treaty}")
  set_tests_properties(live/money_on_${kind} PROPERTIES LABELS live TIMEOUT 600)
  add_test(NAME live/owners_on_${kind}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/on_store.py
                   ${source} ${kind} "${Python3_EXECUTABLE} \
${CMAKE_CURRENT_SOURCE_DIR}/script/permissions.py ${source} ${treatyd} ${treaty} owners_outlast")
  set_tests_properties(live/owners_on_${kind} PROPERTIES LABELS live TIMEOUT 600)
endforeach()
add_custom_target(on_store DEPENDS live_fault_kill_test live_tcc_test live_saga_test
                                   live_msg_test live_mixed_test)
# Clients of the http door that are slow, wrong, greedy or gone.
live_script(http_abuse ${treatyd})
# Thousands of connections, and the limits on connections and open files.
live_script(fleet ${treatyd} ${treaty})
# Each operation of docs/openapi.json, called well and badly.
live_script(openapi ${source} ${treatyd})
# Clients for Python, Go and TypeScript, generated from it.
add_test(NAME live/generated_clients
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/clients/clients.py
                 ${treatyd} ${treaty} ${treaty_BINARY_DIR})
set_tests_properties(live/generated_clients PROPERTIES LABELS extra TIMEOUT 900 COST 100)
# https with certificates of all kinds; people who log in.
live_script(http_tls ${treatyd} ${treaty})
live_script(login ${treatyd} ${treaty})
live_script(keyless ${treatyd} ${treaty})

# GET /metrics after real traffic; traces, to a collector of the test's own; the
# webhook, and `treaty webhook test`.
live_script(metrics ${source} ${treatyd})
live_script(traces ${treatyd}
            ${source}/samples/other-languages/begin_commit.py)
live_script(webhook ${treatyd} ${treaty})
live_script(incidents ${treatyd})
# None of these, nor any other output, shows the password in the name of a resource.
live_script(credentials ${treatyd} ${treaty})

# The Seata listener's entry in a service registry.
live_script(registry ${source} ${treatyd} ${treaty} settings nacos redis)
add_test(NAME live/registry_servers
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/script/registry.py
                 ${source} ${treatyd} ${treaty} consul etcd cluster)
set_tests_properties(live/registry_servers PROPERTIES LABELS long TIMEOUT 600)

# treaty-proxy as a daemon, and `treaty run`.
live_script(proxy_daemon ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_strict ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(cli_purge ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>
            $<TARGET_FILE:trouble>)
live_script(first_run ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(dirty_rows ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(versions ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(undeclared ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
add_test(NAME live/debezium_outbox
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/debezium/outbox.py
                 ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy> ${treaty_BINARY_DIR}/debezium)
set_tests_properties(live/debezium_outbox PROPERTIES LABELS extra TIMEOUT 900 ENVIRONMENT SERVERS_MARIADB=mysql)
live_script(proxy_environment ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_sql_side ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_run ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_ddl ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_dumps ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(safe_defaults ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_dev ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_mysql ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_locks ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_wait_keys ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_outside ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(durable_branches ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
add_executable(xa_job script/xa_job.c)
target_link_libraries(xa_job PRIVATE treaty_agent PkgConfig::PQ)
live_script(xa_agent ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy> $<TARGET_FILE:xa_job>)
live_script(proxy_deadlocks_my ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_unconverted_my ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(proxy_roles_my ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)
live_script(stalled_log ${treatyd} $<TARGET_FILE:treaty-proxy> $<TARGET_FILE:treaty-relay>)
live_script(agents_tls ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>
            $<TARGET_FILE:treaty-relay>)
live_script(proxy_pg ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>)

# Copies and failovers of the services' databases.
add_executable(failover_service failover/service.c)
target_link_libraries(failover_service PRIVATE treaty_agent)
add_test(NAME live/failover_cases
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/failover/cases.py
                 ${source} ${treaty_BINARY_DIR} postgresql mariadb sqlite)
add_test(NAME live/failover_bank
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/failover/bank.py
                 ${source} ${treaty_BINARY_DIR})
set_tests_properties(live/failover_cases live/failover_bank PROPERTIES LABELS long TIMEOUT 600)

# A service in C++, whose functions throw. It is built with MariaDB Connector/C.
if(NOT TREATY_LIBMYSQLCLIENT)
  live_script(cxx_service ${source} ${treatyd} ${treaty} $<TARGET_FILE:treaty>)
endif()

# Django and SQLAlchemy, unmodified.
live_script(orm ${source} ${treaty_BINARY_DIR} ${treatyd}
            $<TARGET_FILE:orm_preload>)

# AT mode by triggers.
add_subdirectory(capture)
# A part of live/capture_guard, for `make test`.
add_test(NAME live/capture_guard_short
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/capture/guard.py ${source}
                 ${treatyd} ${treaty} $<TARGET_FILE:treaty-proxy>
                 an_old_snapshot global_transactions_wait)
set_tests_properties(live/capture_guard_short PROPERTIES LABELS live TIMEOUT 600)

# Redis with Sentinel, as a cluster and with TLS.
add_subdirectory(redis)

# The listeners for agents, Seata's clients and HTTP: the suite asan runs these, too.
foreach(name agent_test agent_tls_test key_test treatyd_test seata_test seata_join_test operator_test
             seata_repair credentials proxy_daemon proxy_pg http_abuse http_tls login openapi)
  set_property(TEST live/${name} APPEND PROPERTY LABELS listeners)
  if(name MATCHES "_test$")
    add_dependencies(asan_tests live_${name})
  endif()
endforeach()
# These take long, so only that suite runs them.
set_tests_properties(live/http_abuse live/http_tls live/openapi PROPERTIES LABELS listeners)
# CI runs these only there too, and the soak also without the sanitizer.
foreach(name agent_test treatyd_test seata_repair proxy_daemon proxy_pg login)
  get_test_property(live/${name} LABELS labels)
  list(TRANSFORM labels REPLACE "^live$" extra)
  set_tests_properties(live/${name} PROPERTIES LABELS "${labels}")
endforeach()
add_dependencies(asan_tests treatyd treaty_cli treaty-proxy)

set_tests_properties(live/failover_bank live/orm live/store_my_test PROPERTIES LABELS extra)
set_tests_properties(live/go_guide_docs live/typescript_guide_docs live/java_guide_docs
                     PROPERTIES LABELS extra)
treaty_label_slow()
