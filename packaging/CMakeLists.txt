install(FILES proxy.conf agent.conf DESTINATION ${CMAKE_INSTALL_DOCDIR})
install(DIRECTORY grafana prometheus DESTINATION ${CMAKE_INSTALL_DOCDIR}/packaging)

set(units treatyd treaty-proxy treaty-agent)
if(TARGET treaty-relay)
  list(APPEND units treaty-relay)
  install(FILES relay.conf DESTINATION ${CMAKE_INSTALL_DOCDIR})
endif()

# The units are written for /usr/local; they are installed with the paths of the
# prefix, which is known only then.
foreach(name IN LISTS units)
  install(CODE "
    file(READ \"${CMAKE_CURRENT_SOURCE_DIR}/${name}.service\" unit)
    string(REPLACE /usr/local/sbin/
           \"\${CMAKE_INSTALL_PREFIX}/${CMAKE_INSTALL_SBINDIR}/\" unit \"\${unit}\")
    cmake_path(APPEND CMAKE_INSTALL_PREFIX \"${CMAKE_INSTALL_SYSCONFDIR}\"
               OUTPUT_VARIABLE etc)
    string(REPLACE /usr/local/etc/ \"\${etc}/\" unit \"\${unit}\")
    set(to \"\${CMAKE_INSTALL_PREFIX}/lib/systemd/system/${name}.service\")
    message(STATUS \"Installing: \$ENV{DESTDIR}\${to}\")
    file(WRITE \"\$ENV{DESTDIR}\${to}\" \"\${unit}\")")
endforeach()
# A link beside a unit is its alias, which works before the unit is enabled.
install(CODE [[
  file(CREATE_LINK treaty-proxy.service
       "$ENV{DESTDIR}${CMAKE_INSTALL_PREFIX}/lib/systemd/system/treaty-strict-proxy.service" SYMBOLIC)]])

add_custom_target(programs DEPENDS treaty_cli treatyd treaty-proxy)
add_dependencies(programs extension)

# Only the portable tree loads this library; see portable/pack.
if(NOT TREATY_LIBMYSQLCLIENT AND CRYPTO_VERSION VERSION_GREATER_EQUAL 3)
  pkg_check_modules(LIBSSL REQUIRED IMPORTED_TARGET libssl)
  add_library(treaty-paths MODULE portable/host_paths.c)
  target_link_libraries(treaty-paths PRIVATE PkgConfig::CURL PkgConfig::GNUTLS PkgConfig::LIBSSL
                                             PkgConfig::MYSQL ${CMAKE_DL_LIBS})
  add_custom_target(portable DEPENDS treaty-paths treaty_cli treatyd treaty-proxy)
endif()
