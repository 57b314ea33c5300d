# One library of all sub-folders; the installable libtreaty is made of it.
file(GLOB sources CONFIGURE_DEPENDS *.c */*.c */*/*.c)
if(NOT sources)
  return()
endif()

set(libs treaty_base treaty_tls PkgConfig::PQ treaty_myclient PkgConfig::SQLITE
         PkgConfig::SODIUM Threads::Threads)
foreach(lib treaty_wire treaty_undo treaty_sqlparse)
  if(TARGET ${lib})
    list(PREPEND libs ${lib})
  endif()
endforeach()

add_library(treaty_agent STATIC ${sources})
target_include_directories(treaty_agent PUBLIC ${treaty_SOURCE_DIR}
                                               ${CMAKE_CURRENT_SOURCE_DIR}/include)
target_link_libraries(treaty_agent PUBLIC ${libs})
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
