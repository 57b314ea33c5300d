# treaty-relay needs the brokers' libraries. Without them everything else is
# built, and `make install` says what is missing.
if(NOT HIREDIS_FOUND OR NOT RDKAFKA_FOUND OR NOT NATS_FOUND OR NOT RABBITMQ_FOUND)
  set(left_out "treaty-relay is left out: it needs hiredis, librdkafka, libnats and rabbitmq-c (Debian: libhiredis-dev, librdkafka-dev, libnats-dev, librabbitmq-dev)")
  message(STATUS "${left_out}")
  install(CODE "message(STATUS \"${left_out}\")")
  return()
endif()

# The tests have an agent with its insides, the program the library.
treaty_folder(treaty_relay LIBS treaty_sidecar treaty_redisclient PkgConfig::RDKAFKA
                                PkgConfig::NATS PkgConfig::RABBITMQ PkgConfig::GNUTLS PkgConfig::SODIUM
                                PkgConfig::SYSTEMD Threads::Threads)
get_target_property(sources treaty_relay SOURCES)
list(FILTER sources EXCLUDE REGEX "/main\\.c$")
set_property(TARGET treaty_relay PROPERTY SOURCES ${sources})

add_executable(treaty-relay main.c)
set_target_properties(treaty-relay PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${treaty_BINARY_DIR}/bin)
target_link_libraries(treaty-relay PRIVATE treaty_relay treaty_static)
target_compile_definitions(treaty-relay
                           PRIVATE TREATY_VERSION="${PROJECT_VERSION}")
install(TARGETS treaty-relay RUNTIME DESTINATION ${CMAKE_INSTALL_SBINDIR})
