# The installable library: the agent and everything below it in one file.
#
# All of it becomes one relocatable object whose hidden symbols are local.
# Both libraries are made of that object, so neither shows more than what is
# marked TREATY_API, and linking the static one cannot clash with a program's
# own `buf_put` or `map_find`.

set(parts treaty_agent treaty_undo treaty_sqlparse treaty_wire treaty_myclient
          treaty_net treaty_base)

add_library(treaty_version OBJECT version.c)
target_include_directories(treaty_version
                           PRIVATE ${treaty_SOURCE_DIR}/rm-agent/include)

set(archives)
foreach(part IN LISTS parts)
  list(APPEND archives $<TARGET_FILE:${part}>)
endforeach()
set(whole ${CMAKE_CURRENT_BINARY_DIR}/treaty_whole.o)
set(join ${CMAKE_LINKER} -r --whole-archive ${archives} --no-whole-archive)
if(CMAKE_INTERPROCEDURAL_OPTIMIZATION AND CMAKE_C_COMPILER_ID STREQUAL GNU)
  # The parts have no machine code yet; the whole has nothing else.
  separate_arguments(flags UNIX_COMMAND "${CMAKE_C_FLAGS}")
  set(join ${CMAKE_C_COMPILER} ${flags} -r -nostdlib -fPIC -flto=auto
           -flinker-output=nolto-rel
           -Wl,--whole-archive ${archives} -Wl,--no-whole-archive)
endif()
# The pointer to C's unwinding routine is in a COMDAT group. Once it is local, a program's own
# copy must not replace it, so the groups go.
add_custom_command(
  OUTPUT ${whole}
  COMMAND ${join} $<TARGET_OBJECTS:treaty_version> -o ${whole}
  COMMAND ${CMAKE_OBJCOPY} --localize-hidden --remove-section=.group ${whole}
  DEPENDS ${parts} treaty_version $<TARGET_OBJECTS:treaty_version>
  COMMAND_EXPAND_LISTS VERBATIM)
set_source_files_properties(${whole} PROPERTIES EXTERNAL_OBJECT ON GENERATED ON)

add_library(treaty SHARED ${whole})
add_library(treaty_static STATIC ${whole})
set_target_properties(treaty treaty_static PROPERTIES LINKER_LANGUAGE C
                                                      OUTPUT_NAME treaty)
set_target_properties(treaty PROPERTIES VERSION ${PROJECT_VERSION}
                                        SOVERSION ${PROJECT_VERSION_MAJOR})
if(TREATY_LIBMYSQLCLIENT)
  # Another soname: a program linked with one build must never load the other.
  set_target_properties(treaty PROPERTIES VERSION ${PROJECT_VERSION}.mysql
                                          SOVERSION ${PROJECT_VERSION_MAJOR}.mysql)
endif()
target_link_libraries(treaty PRIVATE
  PkgConfig::PQ PkgConfig::MYSQL PkgConfig::SQLITE
  PkgConfig::CJSON PkgConfig::ZSTD PkgConfig::SODIUM PkgConfig::GNUTLS Threads::Threads)
if(NOT CMAKE_C_FLAGS MATCHES "-fsanitize")
  target_link_options(treaty PRIVATE -Wl,-z,defs)
endif()
set(map ${CMAKE_CURRENT_SOURCE_DIR}/treaty.map)
target_link_options(treaty PRIVATE -Wl,--version-script=${map})
set_target_properties(treaty PROPERTIES LINK_DEPENDS ${map})

# What the static library needs, by name: whoever only uses the shared one needs
# no development packages of others.
set(needs ${PQ_LIBRARIES} ${MYSQL_LIBRARIES} ${SQLITE_LIBRARIES}
          ${CJSON_LIBRARIES} ${ZSTD_LIBRARIES}
          ${SODIUM_LIBRARIES} ${GNUTLS_LIBRARIES})
list(REMOVE_DUPLICATES needs)
target_link_libraries(treaty_static INTERFACE ${needs} -pthread)
if(TREATY_LIBMYSQLCLIENT) # often outside the linker's default path
  target_link_directories(treaty_static INTERFACE ${MYSQL_LIBRARY_DIRS})
endif()
foreach(library treaty treaty_static)
  target_include_directories(${library} INTERFACE
    $<BUILD_INTERFACE:${treaty_SOURCE_DIR}/rm-agent/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
  if(TREATY_LIBMYSQLCLIENT)
    target_compile_definitions(${library} INTERFACE
                               $<BUILD_INTERFACE:TREATY_LIBMYSQLCLIENT=1>)
  endif()
  add_library(treaty::${library} ALIAS ${library})
endforeach()

# treaty.pc finds the other files from where it lies itself, so that the whole
# tree may be moved.
set(TREATY_PC_PREFIX ${CMAKE_INSTALL_PREFIX})
if(NOT IS_ABSOLUTE "${CMAKE_INSTALL_LIBDIR}")
  file(RELATIVE_PATH up /${CMAKE_INSTALL_LIBDIR}/pkgconfig /)
  string(REGEX REPLACE "/$" "" up "${up}")
  set(TREATY_PC_PREFIX "\${pcfiledir}/${up}")
endif()
foreach(folder LIBDIR INCLUDEDIR)
  set(TREATY_PC_${folder} "\${prefix}/${CMAKE_INSTALL_${folder}}")
  if(IS_ABSOLUTE "${CMAKE_INSTALL_${folder}}")
    set(TREATY_PC_${folder} ${CMAKE_INSTALL_${folder}})
  endif()
endforeach()
list(TRANSFORM needs PREPEND -l OUTPUT_VARIABLE TREATY_PC_NEEDS)
list(JOIN TREATY_PC_NEEDS " " TREATY_PC_NEEDS)
configure_file(treaty.pc.in treaty.pc @ONLY)

install(TARGETS treaty treaty_static EXPORT treaty
        LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR}
        ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(DIRECTORY ${treaty_SOURCE_DIR}/rm-agent/include/treaty
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} FILES_MATCHING PATTERN "*.h"
        PATTERN build.h EXCLUDE)
# The installed build.h names the client library of this build.
set(build_h ${treaty_SOURCE_DIR}/rm-agent/include/treaty/build.h)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${build_h})
file(READ ${build_h} text)
if(TREATY_LIBMYSQLCLIENT)
  string(REPLACE "TREATY_LIBMYSQLCLIENT 0" "TREATY_LIBMYSQLCLIENT 1" text "${text}")
endif()
file(CONFIGURE OUTPUT build.h CONTENT "${text}" @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/build.h
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/treaty)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/treaty.pc
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)

# find_package(treaty): the targets treaty::treaty and treaty::treaty_static.
set(package ${CMAKE_INSTALL_LIBDIR}/cmake/treaty)
install(EXPORT treaty NAMESPACE treaty:: FILE treaty-config.cmake
        DESTINATION ${package})
include(CMakePackageConfigHelpers)
write_basic_package_version_file(treaty-config-version.cmake
                                 COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/treaty-config-version.cmake
        DESTINATION ${package})
