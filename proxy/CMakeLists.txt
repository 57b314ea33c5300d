# treaty-proxy is built on the agent's inner interfaces, not on libtreaty.
# It needs libcrypto for the RSA-OAEP of MySQL's authentication.
treaty_folder(treaty_proxy LIBS treaty_agent treaty_sidecar treaty_net
                                PkgConfig::CRYPTO Threads::Threads)
get_target_property(sources treaty_proxy SOURCES)
list(FILTER sources EXCLUDE REGEX "/main\\.c$")
set_property(TARGET treaty_proxy PROPERTY SOURCES ${sources})

add_executable(treaty-proxy main.c)
set_target_properties(treaty-proxy PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${treaty_BINARY_DIR}/bin)
target_link_libraries(treaty-proxy PRIVATE treaty_proxy PkgConfig::SYSTEMD)
target_compile_definitions(treaty-proxy PRIVATE TREATY_VERSION="${PROJECT_VERSION}")
install(TARGETS treaty-proxy RUNTIME DESTINATION ${CMAKE_INSTALL_SBINDIR})
