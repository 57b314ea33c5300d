# One library of all sub-folders; the installable libtreaty is made of it.
treaty_folder(treaty_agent LIBS treaty_sqlparse treaty_undo treaty_wire treaty_base
              treaty_net treaty_myclient PkgConfig::PQ PkgConfig::SQLITE
              PkgConfig::SODIUM Threads::Threads)
# Cleanups then also run for an exception or a cancellation; see base/os/library_call.h.
target_compile_options(treaty_agent PRIVATE -fexceptions)
target_compile_definitions(treaty_agent PRIVATE TREATY_VERSION="${PROJECT_VERSION}")

# The scripts of the Redis barrier are installed, and compiled in as byte arrays.
foreach(script barrier.lua barrier_check.lua)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS barrier/${script})
  file(READ barrier/${script} bytes HEX)
  string(REGEX REPLACE "(..)" "0x\\1," bytes "${bytes}")
  file(CONFIGURE OUTPUT generated/rm-agent/barrier/${script}.inc
       CONTENT "${bytes}\n")
  install(FILES barrier/${script} DESTINATION ${CMAKE_INSTALL_DATADIR}/treaty)
endforeach()
set_source_files_properties(barrier/barrier_redis.c PROPERTIES
                            INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/generated)
