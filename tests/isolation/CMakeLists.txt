# Programs that are right in one database, run on two; see README.md.
foreach(program anomalies banks order_entry)
  foreach(kind postgresql mysql)
    add_test(NAME isolation/${program}_${kind}
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run ${treaty_BINARY_DIR} ${program} ${kind})
    set_tests_properties(isolation/${program}_${kind} PROPERTIES
                         LABELS clients TIMEOUT 900 REQUIRED_FILES ${CMAKE_CURRENT_SOURCE_DIR})
  endforeach()
  add_test(NAME isolation/${program}_native
           COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run ${treaty_BINARY_DIR} ${program} postgresql)
  set_tests_properties(isolation/${program}_native PROPERTIES
                       LABELS clients TIMEOUT 900 REQUIRED_FILES ${CMAKE_CURRENT_SOURCE_DIR}
                       ENVIRONMENT CAPTURE_NATIVE=yes)
endforeach()
