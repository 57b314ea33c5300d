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
