# libtreaty-consume needs the brokers' libraries. Without them everything else is
# built, and `make install` says what is missing.
if(NOT HIREDIS_FOUND OR NOT RDKAFKA_FOUND)
  set(left_out "libtreaty-consume is left out: it needs hiredis and librdkafka (Debian: libhiredis-dev, librdkafka-dev)")
  message(STATUS "${left_out}")
  install(CODE "message(STATUS \"${left_out}\")")
  return()
endif()

# The tests have it with the agent's insides, programs with libtreaty.
treaty_folder(treaty_consume_parts LIBS treaty_base treaty_redisclient
              PkgConfig::RDKAFKA PkgConfig::SODIUM Threads::Threads)
set(include ${CMAKE_CURRENT_SOURCE_DIR}/include)
target_include_directories(treaty_consume_parts PUBLIC ${include})

add_library(treaty-consume SHARED $<TARGET_OBJECTS:treaty_consume_parts>)
set_target_properties(treaty-consume PROPERTIES LINKER_LANGUAGE C
  VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR})
target_link_libraries(treaty-consume PUBLIC treaty PRIVATE
  treaty_redisclient treaty_base PkgConfig::RDKAFKA PkgConfig::SODIUM
  Threads::Threads)
target_include_directories(treaty-consume INTERFACE $<BUILD_INTERFACE:${include}>)
set(map ${CMAKE_CURRENT_SOURCE_DIR}/treaty-consume.map)
target_link_options(treaty-consume PRIVATE -Wl,--version-script=${map})
set_target_properties(treaty-consume PROPERTIES LINK_DEPENDS ${map} EXPORT_NAME consume)
add_library(treaty::consume ALIAS treaty-consume)
if(NOT CMAKE_C_FLAGS MATCHES "-fsanitize")
  target_link_options(treaty-consume PRIVATE -Wl,-z,defs)
endif()

# The same places as libtreaty's.
foreach(place PREFIX LIBDIR INCLUDEDIR)
  get_directory_property(TREATY_PC_${place} DIRECTORY ${treaty_SOURCE_DIR}/rm-agent/lib
                         DEFINITION TREATY_PC_${place})
endforeach()
configure_file(treaty-consume.pc.in treaty-consume.pc @ONLY)
install(TARGETS treaty-consume EXPORT treaty-consume
        LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(FILES include/treaty/consume.h
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/treaty)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/treaty-consume.pc
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)

# find_package(treaty-consume): the target treaty::consume, which brings treaty::treaty.
set(package ${CMAKE_INSTALL_LIBDIR}/cmake/treaty-consume)
install(EXPORT treaty-consume NAMESPACE treaty:: FILE treaty-consume-targets.cmake
        DESTINATION ${package})
configure_file(treaty-consume-config.cmake.in treaty-consume-config.cmake @ONLY)
write_basic_package_version_file(treaty-consume-config-version.cmake
                                 COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/treaty-consume-config.cmake
              ${CMAKE_CURRENT_BINARY_DIR}/treaty-consume-config-version.cmake
        DESTINATION ${package})
