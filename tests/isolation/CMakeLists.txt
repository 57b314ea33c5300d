# Programs that are right in one database, run on two; see README.md.
foreach(program anomalies banks order_entry)
  foreach(kind postgresql mysql)
    add_test(NAME isolation/${program}_${kind}
             COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/run ${treaty_BINARY_DIR} ${program} ${kind})
    set_tests_properties(isolation/${program}_${kind} PROPERTIES
                         LABELS clients TIMEOUT 900 REQUIRED_FILES ${CMAKE_CURRENT_SOURCE_DIR})
  endforeach()
endforeach()
