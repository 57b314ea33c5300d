# The web console: its code by node's test runner, its pages in Chromium.
if(NOT TREATY_CONSOLE OR TREATY_CONSOLE_DIST OR NOT TARGET treatyd)
  return()
endif()
find_program(NODE node REQUIRED)
add_test(NAME console/code
         COMMAND ${NODE} ${treaty_SOURCE_DIR}/tc/console/tests/run.mjs
                 ${CONSOLE_OUT})
set(services)
foreach(service order user goods)
  if(TARGET checkout-${service})
    list(APPEND services $<TARGET_FILE:checkout-${service}>)
  endif()
endforeach()
add_test(NAME console/pages
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/pages.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> ${CONSOLE_OUT}-shots
                 ${services})
add_executable(console_crowd crowd.c)
target_link_libraries(console_crowd PRIVATE fakes treaty_wire treaty_base)
add_test(NAME console/many
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/many.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> $<TARGET_FILE:console_crowd>
                 ${CONSOLE_OUT}-shots)
add_test(NAME console/group
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/group.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> ${CONSOLE_OUT}-shots
                 ${treaty_SOURCE_DIR}/scripts/servers)
add_test(NAME console/sso
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/sso.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> ${CONSOLE_OUT}-shots
                 ${treaty_SOURCE_DIR}/scripts/servers)
add_test(NAME console/id_token
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/id_token.mjs $<TARGET_FILE:treatyd>)
set_tests_properties(console/sso console/id_token PROPERTIES LABELS console TIMEOUT 600)
add_test(NAME console/on_call
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/on_call.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> ${CONSOLE_OUT}-shots)
add_test(NAME console/seata
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/seata.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> ${CONSOLE_OUT}-shots)
add_executable(console_payout payout.c)
target_link_libraries(console_payout PRIVATE treaty::treaty)
add_test(NAME console/prepared
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/prepared.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty_cli> $<TARGET_FILE:console_payout>
                 ${CONSOLE_OUT}-shots ${treaty_SOURCE_DIR}/scripts/servers)
add_test(NAME console/manual
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/manual.mjs ${CONSOLE_OUT}
                 ${treaty_SOURCE_DIR} ${treaty_BINARY_DIR}/../manual)
add_test(NAME console/lists
         COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/lists.mjs ${CONSOLE_OUT}
                 $<TARGET_FILE:treatyd> ${CONSOLE_OUT}-shots)
if(TARGET treaty-proxy)
  add_test(NAME console/behind_proxy
           COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/behind_proxy.mjs ${CONSOLE_OUT}
                   $<TARGET_FILE:treatyd> $<TARGET_FILE:treaty-proxy> $<TARGET_FILE:treaty_cli>
                   ${CONSOLE_OUT}-shots ${treaty_SOURCE_DIR}/scripts/servers)
  add_test(NAME console/dev_link
           COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/dev_link.mjs ${CONSOLE_OUT} $<TARGET_FILE:treaty_cli>)
  set_tests_properties(console/dev_link console/behind_proxy PROPERTIES LABELS console TIMEOUT 600)
endif()
if(TARGET checkout-order)
  add_test(NAME console/tour
           COMMAND ${NODE} ${CMAKE_CURRENT_SOURCE_DIR}/tour.mjs ${CONSOLE_OUT}
                   ${treaty_SOURCE_DIR}/samples/checkout/demo
                   ${treaty_BINARY_DIR} ${treaty_SOURCE_DIR}/docs/operate/console.md
                   ${CONSOLE_OUT}-tour)
  set_tests_properties(console/tour PROPERTIES LABELS console TIMEOUT 600)
endif()
set_tests_properties(console/code console/pages console/many console/group console/seata
                     console/on_call console/lists console/manual console/prepared
                     PROPERTIES LABELS console TIMEOUT 600)
set_tests_properties(console/many PROPERTIES LABELS extra)
