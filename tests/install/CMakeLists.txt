if(NOT TARGET treaty)
  return()
endif()

add_test(NAME install_setup
         COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/setup_test ${treaty_SOURCE_DIR})
set_tests_properties(install_setup PROPERTIES LABELS install)

# Sanitizer runtimes do not belong in what strangers link.
if(NOT CMAKE_C_FLAGS MATCHES "-fsanitize|--coverage")
  add_test(NAME install
           COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/install_test ${treaty_SOURCE_DIR}
                   ${treaty_BINARY_DIR} ${CMAKE_C_COMPILER})
  set_tests_properties(install PROPERTIES LABELS install TIMEOUT 600)
  add_test(NAME install_unit
           COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/unit_test ${treaty_SOURCE_DIR}
                   ${treaty_BINARY_DIR})
  set_tests_properties(install_unit PROPERTIES LABELS install TIMEOUT 600)
endif()

# The build with libmysqlclient has a soname of its own, and no earlier release.
if(TARGET treaty-consume AND NOT TREATY_LIBMYSQLCLIENT
   AND NOT CMAKE_C_FLAGS MATCHES "-fsanitize|--coverage")
  add_test(NAME install_abi
           COMMAND ${treaty_SOURCE_DIR}/tests/abi/abi.py check ${treaty_SOURCE_DIR}
                   ${treaty_BINARY_DIR})
  set_tests_properties(install_abi PROPERTIES LABELS install TIMEOUT 600)
endif()
