treaty_tests(LABEL unit LIBS fakes ${TREATY_ALL} PkgConfig::SQLITE)
foreach(name cli_test cli_services_test cli_undo_test)
  if(TARGET unit_${name})
    add_dependencies(unit_${name} treaty_cli) # it runs it
  endif()
endforeach()
if(TARGET unit_histogram_test)
  target_link_libraries(unit_histogram_test PRIVATE tc_cli)
endif()
if(TARGET unit_consume_event_test)
  target_link_libraries(unit_consume_event_test PRIVATE treaty_consume_parts
                                                        treaty_agent)
endif()
if(TARGET unit_saga_page_test)
  target_compile_definitions(unit_saga_page_test PRIVATE
    SAGA_PAGE="${treaty_SOURCE_DIR}/docs/reference/saga-language.md"
    SAGA_GUIDE="${treaty_SOURCE_DIR}/docs/guides/sagas.md")
endif()
if(TARGET unit_at_intent_test)
  target_compile_definitions(unit_at_intent_test PRIVATE
    SQL_CASES="${treaty_SOURCE_DIR}/clients/sql_cases.txt")
endif()
if(TARGET unit_barrier_test)
  target_compile_definitions(unit_barrier_test PRIVATE
    BARRIER_PAGE="${treaty_SOURCE_DIR}/docs/reference/barrier.md")
endif()
if(TARGET unit_receipt_cases_test)
  target_compile_definitions(unit_receipt_cases_test PRIVATE
    CASES="${treaty_SOURCE_DIR}/clients/receipt_cases.txt")
endif()
if(TARGET unit_barrier_redis_test)
  target_compile_definitions(unit_barrier_redis_test PRIVATE
    SCRIPTS="${treaty_SOURCE_DIR}/rm-agent/barrier")
endif()
# A part of what may be left out.
if(TARGET unit_my_text_test AND NOT TREATY_STORE_MY)
  set_target_properties(unit_my_text_test PROPERTIES EXCLUDE_FROM_ALL ON)
  set_tests_properties(unit/my_text_test PROPERTIES DISABLED ON)
endif()
# A console that was to be compiled in and is empty must not pass.
if(TARGET unit_http_files_test AND NOT TREATY_CONSOLE)
  target_compile_definitions(unit_http_files_test PRIVATE NO_CONSOLE)
endif()
