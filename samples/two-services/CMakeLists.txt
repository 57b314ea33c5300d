# docs/start/two-services.md compiles these by hand; here they get our warnings.
foreach(service sender receiver)
  add_executable(two-services-${service} ${service}.c service.c)
  target_include_directories(two-services-${service} PRIVATE ${treaty_SOURCE_DIR})
  target_link_libraries(two-services-${service} PRIVATE
    treaty PkgConfig::MHD PkgConfig::CURL PkgConfig::PQ Threads::Threads)
endforeach()
