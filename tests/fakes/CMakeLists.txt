treaty_folder(fakes LIBS tc_door tc_store tc_core treaty_wire treaty_base PkgConfig::SQLITE PkgConfig::NANOMSG
              PkgConfig::SODIUM)
target_compile_definitions(fakes PRIVATE
  TREATYD_BINARY="${treaty_BINARY_DIR}/bin/treatyd")
set_source_files_properties(store_old.c PROPERTIES COMPILE_DEFINITIONS
  "STORE_OLD_DIR=\"${CMAKE_CURRENT_SOURCE_DIR}\"")
