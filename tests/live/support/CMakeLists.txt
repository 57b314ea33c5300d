# What the live tests share: servers, wallets, who moves money, and the library
# that makes trouble for a treatyd.
treaty_folder(live_servers LIBS fakes ${TREATY_ALL} PkgConfig::HIREDIS)
target_compile_definitions(live_servers PRIVATE
  TREATY_SERVERS="${treaty_SOURCE_DIR}/scripts/servers"
  TREATY_TEMPLATES="${treaty_BINARY_DIR}/server-templates"
  GALERA_SCRIPT="${CMAKE_CURRENT_SOURCE_DIR}/galera.py"
  KAFKA_SCRIPT="${treaty_SOURCE_DIR}/tests/live/kafka/kafka"
  KAFKA_JARS="${treaty_SOURCE_DIR}/build/kafka"
  TROUBLE_LIBRARY="$<TARGET_FILE:trouble>"
  PROXY_BINARY="${treaty_BINARY_DIR}/bin/treaty-proxy"
  RELAY_BINARY="$<TARGET_FILE:treaty-relay>")
set_source_files_properties(captured.c PROPERTIES
  COMPILE_DEFINITIONS "CLI_BINARY=\"${treaty_BINARY_DIR}/bin/treaty\";BUILD_FOLDER=\"${treaty_BINARY_DIR}\"")
add_dependencies(live_servers trouble treaty-relay extension)
