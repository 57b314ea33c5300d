if(NOT BUILD_TESTING OR NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()
if(NOT CMOCKA_FOUND)
  message(FATAL_ERROR "cmocka is needed for the tests (Debian: libcmocka-dev)")
endif()
if(NOT TARGET treaty-relay)
  message(FATAL_ERROR "treaty-relay is needed for the tests; see above for what it wants")
endif()

# Unit tests may look inside every folder, so they get them all.
set(TREATY_ALL)
foreach(lib treaty_proxy treaty_relay tc_host tc_door tc_store tc_core tc_saga tc_auth
            treaty_agent treaty_undo treaty_sqlparse treaty_wire treaty_base)
  if(TARGET ${lib})
    list(APPEND TREATY_ALL ${lib})
  endif()
endforeach()

foreach(kind fakes unit fault sim live random conformance mysql fuzz bench console tidy install demo)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${kind}/CMakeLists.txt)
    add_subdirectory(${kind})
  endif()
endforeach()
