# One set of cases against each client package; see README.md.
find_package(Python3 REQUIRED COMPONENTS Interpreter)
foreach(language python go typescript java)
  add_test(NAME clients/${language}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py
                   ${treaty_BINARY_DIR} ${language})
  set_tests_properties(clients/${language} PROPERTIES LABELS clients TIMEOUT 1500)
  treaty_long_first(clients/${language})
endforeach()
foreach(language python go typescript)
  add_test(NAME clients/released_${language}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/released.py
                   ${treaty_BINARY_DIR} ${language})
  set_tests_properties(clients/released_${language} PROPERTIES LABELS clients TIMEOUT 1500)
endforeach()
set_tests_properties(clients/released_python clients/released_typescript PROPERTIES LABELS extra)

# A part of clients/python, on direct connections under capture, for `make test`.
add_test(NAME clients/python_short
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${treaty_BINARY_DIR}
                 python/asgi a_rollback_restores only_a_local_commit savepoints_keep)
set_tests_properties(clients/python_short PROPERTIES
                     LABELS live TIMEOUT 900 ENVIRONMENT WAYS=direct COST 100)

# `make soak PARTS=packages` runs it for the other packages.
add_test(NAME mysql/wallet
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${treaty_BINARY_DIR}
                 go/service wallet_serves)
set_tests_properties(mysql/wallet PROPERTIES
                     LABELS mysql TIMEOUT 900 ENVIRONMENT "WAYS=proxy;SERVERS_MARIADB=mysql")
set_tests_properties(mysql/wallet clients/go PROPERTIES RESOURCE_LOCK go_test_service)

add_test(NAME clients/grpc
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/grpc/run.py ${treaty_BINARY_DIR})
set_tests_properties(clients/grpc PROPERTIES LABELS clients TIMEOUT 1500)

add_test(NAME clients/spring_neighbours
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/java/neighbours/run.py
                 ${treaty_BINARY_DIR})
set_tests_properties(clients/spring_neighbours PROPERTIES LABELS clients TIMEOUT 1500)

add_test(NAME lint/python_package
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/python/lint
                 ${treaty_SOURCE_DIR}/build/clients/python)
set_tests_properties(lint/python_package PROPERTIES LABELS lint TIMEOUT 900)
