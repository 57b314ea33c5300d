if(NOT BUILD_TESTING OR NOT PROJECT_IS_TOP_LEVEL)
  return()
endif()
if(NOT CMOCKA_FOUND)
  message(FATAL_ERROR "cmocka is needed for the tests (Debian: libcmocka-dev)")
endif()
if(NOT NANOMSG_FOUND)
  message(FATAL_ERROR "nanomsg is needed for the tests (Debian: libnanomsg-dev)")
endif()
if(NOT TARGET treaty-relay)
  message(FATAL_ERROR "treaty-relay is needed for the tests; see above for what it wants")
endif()

# gold links the hundreds of test programs in less than half of ld's time. It cannot export
# some symbols of the sanitizers.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold TREATY_HAS_GOLD)
if(TREATY_HAS_GOLD AND NOT TREATY_LTO AND NOT TREATY_LIBMYSQLCLIENT
   AND NOT CMAKE_C_FLAGS MATCHES "-fsanitize")
  string(APPEND CMAKE_EXE_LINKER_FLAGS " -fuse-ld=gold")
endif()

# Unit tests may look inside every folder, so they get them all.
set(TREATY_ALL)
foreach(lib treaty_proxy treaty_relay tc_host tc_door tc_store tc_core tc_saga tc_auth
            treaty_agent treaty_undo treaty_sqlparse treaty_wire treaty_base)
  if(TARGET ${lib})
    list(APPEND TREATY_ALL ${lib})
  endif()
endforeach()

foreach(kind fakes unit fault sim live random conformance mysql fuzz bench clients isolation console tidy install containers demo)
  if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/${kind}/CMakeLists.txt)
    add_subdirectory(${kind})
  endif()
endforeach()
