find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)
add_test(NAME tidy
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/tidy.py
                 ${treaty_SOURCE_DIR} ${treaty_BINARY_DIR} ${CMAKE_C_COMPILER})
set_tests_properties(tidy PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_notices
         COMMAND ${Python3_EXECUTABLE}
                 ${CMAKE_CURRENT_SOURCE_DIR}/tidy_test.py)
set_tests_properties(tidy_notices PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_runner
         COMMAND ${Python3_EXECUTABLE} ${treaty_SOURCE_DIR}/tests/runner/runner_test.py ${treaty_BINARY_DIR})
set_tests_properties(tidy_runner PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_faults
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/faults.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_faults PROPERTIES LABELS tidy TIMEOUT 600)
if(TARGET treatyd AND TARGET treaty_cli)
  add_test(NAME tidy_man
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/man.py
                   ${treaty_SOURCE_DIR} $<TARGET_FILE:treaty_cli>
                   $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty-relay>
                   $<TARGET_FILE:treaty-proxy>)
  add_test(NAME tidy_reference
           COMMAND ${Python3_EXECUTABLE} ${treaty_SOURCE_DIR}/scripts/manual/reference.py
                   --check ${treaty_BINARY_DIR}/bin)
  set_tests_properties(tidy_man tidy_reference PROPERTIES LABELS tidy TIMEOUT 600)
endif()
add_test(NAME tidy_protocol
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/protocol.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_protocol PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_metrics
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/metrics.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_metrics PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_drivers
         COMMAND ${Python3_EXECUTABLE} ${treaty_SOURCE_DIR}/tests/drivers/table.py)
set_tests_properties(tidy_drivers PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_limits
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/limits.py
                 ${CMAKE_SOURCE_DIR})
set_tests_properties(tidy_limits PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_saga
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/saga.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_saga PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_readme
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/readme.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_readme PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_porting
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/porting.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_porting PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_architecture
         COMMAND ${Python3_EXECUTABLE}
                 ${CMAKE_CURRENT_SOURCE_DIR}/architecture.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_architecture PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_runbook
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/runbook.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_runbook PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_openapi
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/openapi.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_openapi PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_package_names
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/package_names.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_package_names PROPERTIES LABELS tidy TIMEOUT 600)
add_test(NAME tidy_alerts
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/alerts.py
                 ${treaty_SOURCE_DIR})
set_tests_properties(tidy_alerts PROPERTIES LABELS lint TIMEOUT 600)
# New files only, so these take seconds; the console's packages have eslint.
set(languages c go java python shell sql)
if(TREATY_CONSOLE AND NOT TREATY_CONSOLE_DIST)
  list(APPEND languages typescript)
endif()
foreach(language IN LISTS languages)
  foreach(script lint lint_test)
    add_test(NAME tidy_${script}_${language}
             COMMAND ${Python3_EXECUTABLE}
                     ${CMAKE_CURRENT_SOURCE_DIR}/${script}.py
                     ${treaty_SOURCE_DIR} ${treaty_BINARY_DIR} ${language})
    set_tests_properties(tidy_${script}_${language} PROPERTIES
                         LABELS lint TIMEOUT 600)
  endforeach()
  if(language MATCHES "python|typescript")
    add_test(NAME tidy_format_${language}
             COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/format.py
                     ${treaty_SOURCE_DIR} ${treaty_BINARY_DIR} ${language} --check)
    set_tests_properties(tidy_format_${language} PROPERTIES LABELS lint TIMEOUT 600)
  endif()
endforeach()
set_tests_properties(tidy_lint_c PROPERTIES TIMEOUT 1800)
