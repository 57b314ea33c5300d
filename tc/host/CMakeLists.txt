treaty_folder(tc_host LIBS tc_door tc_store tc_core tc_auth treaty_wire treaty_base
                           PkgConfig::SYSTEMD PkgConfig::SODIUM
                           PkgConfig::CURL
                           Threads::Threads)
get_target_property(sources tc_host SOURCES)
list(FILTER sources EXCLUDE REGEX "/main\\.c$")
set_property(TARGET tc_host PROPERTY SOURCES ${sources})
target_compile_definitions(tc_host
                           PRIVATE TREATY_VERSION="${PROJECT_VERSION}")

add_executable(treatyd main.c)
set_target_properties(treatyd PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${treaty_BINARY_DIR}/bin)
target_link_libraries(treatyd PRIVATE tc_host)
target_compile_definitions(treatyd
                           PRIVATE TREATY_VERSION="${PROJECT_VERSION}")
install(TARGETS treatyd RUNTIME DESTINATION ${CMAKE_INSTALL_SBINDIR})

# The shipped configuration comes out of the same table that reads it.
add_custom_command(OUTPUT ${treaty_BINARY_DIR}/treaty.conf
                   COMMAND treatyd --data-dir=/var/lib/treaty
                           --print-config > ${treaty_BINARY_DIR}/treaty.conf
                   DEPENDS treatyd VERBATIM)
add_custom_target(treaty_conf ALL DEPENDS ${treaty_BINARY_DIR}/treaty.conf)
# The administrator's own file stays as it is; what this release knows lies in
# the documentation's folder each time.
install(FILES ${treaty_BINARY_DIR}/treaty.conf DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(CODE "
  cmake_path(ABSOLUTE_PATH CMAKE_INSTALL_PREFIX OUTPUT_VARIABLE prefix)
  cmake_path(APPEND prefix \"${CMAKE_INSTALL_SYSCONFDIR}\" treaty/treaty.conf
             OUTPUT_VARIABLE to)
  if(EXISTS \"\$ENV{DESTDIR}\${to}\")
    message(STATUS \"Kept: \$ENV{DESTDIR}\${to} (all settings of this release: \"
                   \"${CMAKE_INSTALL_DOCDIR}/treaty.conf)\")
  else()
    cmake_path(GET to PARENT_PATH folder)
    file(INSTALL \"${treaty_BINARY_DIR}/treaty.conf\" DESTINATION \"\${folder}\")
  endif()")
