# The demo as a newcomer runs it, with another folder for its report.
if(NOT TARGET checkout-order)
  return()
endif()

set(demo ${treaty_SOURCE_DIR}/samples/checkout/demo --build ${treaty_BINARY_DIR})
set(report ${treaty_BINARY_DIR}/tests/demo)

add_test(NAME demo/embedded
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/embedded.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR}
                 ${report}/embedded.json)
add_test(NAME demo/servers
         COMMAND ${demo} --db servers --report ${report}/servers.json)
add_test(NAME demo/group
         COMMAND ${demo} --db servers --store group --mode at
                 --only "a crowd buys while all that happens"
                 --report ${report}/group.json)
add_test(NAME demo/valgrind
         COMMAND ${demo} --valgrind --report ${report}/valgrind.json)
add_test(NAME demo/keep
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/keep.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR}
                 ${report}/keep.json)
add_test(NAME demo/keep_servers
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/keep.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR}
                 ${report}/keep_servers.json --db servers)
add_test(NAME demo/interrupted
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/interrupted.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR})
add_test(NAME demo/flash_sale
         COMMAND ${demo} --mode flash-sale --only "1,000 buyers want 100 phones"
                 --report ${report}/flash_sale.json)
add_test(NAME demo/flash_sale_servers
         COMMAND ${demo} --mode flash-sale --db servers
                 --report ${report}/flash_sale_servers.json)
add_test(NAME demo/reconcile
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/reconcile.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR})
add_test(NAME demo/polyglot
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/polyglot.py
                 ${treaty_SOURCE_DIR}/samples/checkout/demo ${treaty_BINARY_DIR}
                 ${report}/polyglot.json)
set_tests_properties(demo/embedded demo/servers demo/group
                     demo/valgrind demo/keep demo/keep_servers demo/interrupted demo/polyglot
                     demo/flash_sale demo/flash_sale_servers demo/reconcile
                     PROPERTIES LABELS demo TIMEOUT 1500)
set_tests_properties(demo/valgrind demo/servers demo/polyglot demo/flash_sale_servers
                     PROPERTIES LABELS extra)

treaty_label_slow()
