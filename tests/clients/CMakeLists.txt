# One set of cases against each client package; see README.md.
find_package(Python3 3.15 REQUIRED COMPONENTS Interpreter)

# package_test(name settings target word…): one call of run.py. A language's tests share its build.
function(package_test name settings)
  add_test(NAME clients/${name}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${treaty_BINARY_DIR} ${ARGN})
  set_tests_properties(clients/${name} PROPERTIES
                       LABELS clients TIMEOUT 1500 ENVIRONMENT "${settings}")
endfunction()

foreach(language python go typescript java)
  foreach(way proxy direct pgbouncer bare)
    package_test(${language}_${way} "SAMPLE=1;WAYS=${way}" ${language} -extras)
  endforeach()
  package_test(${language}_extras SAMPLE=1 ${language} extras)
  # Every run of CI has these, with one share of their cases; see sampling.py.
  set_property(TEST clients/${language}_proxy clients/${language}_direct APPEND PROPERTY LABELS divided)
  if(NOT language STREQUAL go) # it has fewer modules than there are shares
    set_property(TEST clients/${language}_extras APPEND PROPERTY LABELS divided)
  endif()
  set_tests_properties(clients/${language}_bare PROPERTIES
                       REQUIRED_FILES ${CMAKE_CURRENT_SOURCE_DIR}/direct_cases.py)
  add_test(NAME packages/${language}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/own_tests ${language})
  set_tests_properties(packages/${language} PROPERTIES LABELS packages TIMEOUT 900)
endforeach()
set_tests_properties(clients/go_extras PROPERTIES
                     REQUIRED_FILES "${CMAKE_CURRENT_SOURCE_DIR}/go;${treaty_SOURCE_DIR}/docs/reference/go.md")
package_test(java_reads_native CAPTURE_NATIVE=yes java extras/reads)

foreach(language python go typescript)
  add_test(NAME clients/released_${language}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/released.py
                   ${treaty_BINARY_DIR} ${language})
  set_tests_properties(clients/released_${language} PROPERTIES LABELS clients TIMEOUT 1500)
endforeach()
set_property(TEST clients/released_go APPEND PROPERTY LABELS divided)
set_tests_properties(clients/released_python clients/released_typescript PROPERTIES LABELS extra)

# `make soak PARTS=released` runs it for the other packages.
add_test(NAME clients/mixed_go
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/mixed.py ${treaty_BINARY_DIR} go)
set_tests_properties(clients/mixed_go PROPERTIES LABELS clients TIMEOUT 1500)

foreach(language python go typescript java)
  add_test(NAME clients/safe_default_${language}
           COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/safe_default.py ${treaty_BINARY_DIR} ${language})
  set_tests_properties(clients/safe_default_${language} PROPERTIES LABELS clients TIMEOUT 1500)
endforeach()

# libtreaty's end of calls between services.
add_executable(c-service c/service.c)
target_link_libraries(c-service PRIVATE treaty PkgConfig::MHD PkgConfig::CURL PkgConfig::CJSON
                      PkgConfig::PQ PkgConfig::MYSQL PkgConfig::SQLITE Threads::Threads)
set(c_cases ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/c/run.py ${treaty_BINARY_DIR})
foreach(language python go typescript java)
  add_test(NAME clients/c_and_${language} COMMAND ${c_cases} ${language})
  set_tests_properties(clients/c_and_${language} PROPERTIES LABELS clients TIMEOUT 1500)
endforeach()
add_test(NAME clients/c_behind_nginx COMMAND ${c_cases} python nginx)
set_tests_properties(clients/c_behind_nginx PROPERTIES LABELS clients TIMEOUT 1500)

add_test(NAME clients/python_dependencies
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/python/dependencies/run.py
                 ${treaty_BINARY_DIR})
set_tests_properties(clients/python_dependencies PROPERTIES LABELS clients TIMEOUT 1500)

# A part of clients/python_direct, for `make test`.
add_test(NAME clients/python_short
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${treaty_BINARY_DIR}
                 python/asgi a_rollback_restores only_a_local_commit savepoints_keep)
set_tests_properties(clients/python_short PROPERTIES
                     LABELS live TIMEOUT 900 ENVIRONMENT WAYS=direct)

# `make soak PARTS=packages` runs it for the other packages.
add_test(NAME mysql/wallet
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/run.py ${treaty_BINARY_DIR}
                 go/service wallet_serves)
set_tests_properties(mysql/wallet PROPERTIES
                     LABELS mysql TIMEOUT 900 ENVIRONMENT "WAYS=proxy;SERVERS_MARIADB=mysql")

add_test(NAME clients/grpc
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/grpc/run.py ${treaty_BINARY_DIR})
set_tests_properties(clients/grpc PROPERTIES LABELS clients TIMEOUT 1500 ENVIRONMENT SAMPLE=1)

add_test(NAME clients/spring_neighbours
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/java/neighbours/run.py
                 ${treaty_BINARY_DIR})
set_tests_properties(clients/spring_neighbours PROPERTIES LABELS clients TIMEOUT 1500)

add_test(NAME lint/python_package
         COMMAND ${Python3_EXECUTABLE} ${CMAKE_CURRENT_SOURCE_DIR}/python/lint
                 ${treaty_SOURCE_DIR}/build/clients/python)
set_tests_properties(lint/python_package PROPERTIES LABELS lint TIMEOUT 900)
