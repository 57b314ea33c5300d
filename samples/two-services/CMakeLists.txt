# The container image compiles these by hand; here they get our warnings.
add_library(two-services STATIC service.c)
target_include_directories(two-services PUBLIC ${treaty_SOURCE_DIR})
target_link_libraries(two-services PUBLIC
  treaty PkgConfig::MHD PkgConfig::CURL PkgConfig::PQ Threads::Threads)
foreach(service sender receiver)
  add_executable(two-services-${service} ${service}.c)
  target_link_libraries(two-services-${service} PRIVATE two-services)
endforeach()
