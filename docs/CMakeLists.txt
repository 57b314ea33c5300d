install(FILES man/treaty.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)
install(FILES man/treaty.conf.5 DESTINATION ${CMAKE_INSTALL_MANDIR}/man5)
install(FILES man/treatyd.8 DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
install(FILES man/treaty-proxy.8 DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
install(FILES man/libtreaty.3 DESTINATION ${CMAKE_INSTALL_MANDIR}/man3)
if(TARGET treaty-relay)
  install(FILES man/treaty-relay.8 DESTINATION ${CMAKE_INSTALL_MANDIR}/man8)
endif()

# The manual keeps the layout of the source tree, so that its links, its C guide
# and the paths in error messages work from the documentation folder.
install(DIRECTORY ./ DESTINATION ${CMAKE_INSTALL_DOCDIR}/docs PATTERN CMakeLists.txt EXCLUDE)
# The source tarball comes with the site; see scripts/dist.
install(DIRECTORY ../scripts/manual/built/ DESTINATION ${CMAKE_INSTALL_DOCDIR}/html OPTIONAL)
foreach(page README.md README.zh-CN.md CHANGELOG.md SECURITY.md)
  install(FILES ${treaty_SOURCE_DIR}/${page} DESTINATION ${CMAKE_INSTALL_DOCDIR})
endforeach()
install(DIRECTORY ../samples/minimal ../samples/two-services
        DESTINATION ${CMAKE_INSTALL_DOCDIR}/samples FILES_MATCHING PATTERN "*.[ch]")
install(DIRECTORY ../samples/quickstart DESTINATION ${CMAKE_INSTALL_DOCDIR}/samples USE_SOURCE_PERMISSIONS)
install(DIRECTORY ../clients/python DESTINATION ${CMAKE_INSTALL_DOCDIR}/clients
        PATTERN __pycache__ EXCLUDE PATTERN ".*" EXCLUDE)
install(PROGRAMS ../scripts/servers DESTINATION ${CMAKE_INSTALL_DOCDIR}/scripts)
