if(NANOMSG_FOUND)
  add_executable(nanomsg-publish publish.c)
  target_link_libraries(nanomsg-publish PRIVATE PkgConfig::NANOMSG)
endif()
