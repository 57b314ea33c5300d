# One library of all sub-folders; the installable libtreaty is made of it.
treaty_folder(treaty_agent LIBS treaty_sqlparse treaty_undo treaty_wire treaty_base
              treaty_net treaty_myclient PkgConfig::PQ PkgConfig::SQLITE
              PkgConfig::SODIUM Threads::Threads)
# Cleanups then also run for an exception or a cancellation; see base/os/library_call.h.
target_compile_options(treaty_agent PRIVATE -fexceptions)
target_compile_definitions(treaty_agent PRIVATE TREATY_VERSION="${PROJECT_VERSION}")

# barrier/barrier_redis.c also embeds these.
install(FILES barrier/barrier.lua barrier/barrier_check.lua DESTINATION ${CMAKE_INSTALL_DATADIR}/treaty)
