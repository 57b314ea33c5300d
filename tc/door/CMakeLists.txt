set(libs treaty_base treaty_net PkgConfig::MHD PkgConfig::CURL PkgConfig::CJSON
         PkgConfig::ZLIB PkgConfig::ZSTD PkgConfig::LZ4)
foreach(lib treaty_wire treaty_undo tc_auth tc_core tc_store tc_console)
  if(TARGET ${lib})
    list(PREPEND libs ${lib})
  endif()
endforeach()
treaty_folder(tc_door LIBS ${libs})

# The description of the HTTP interface is served as it stands in docs/.
set(openapi_json ${treaty_SOURCE_DIR}/docs/openapi.json)
set(openapi_c ${CMAKE_CURRENT_BINARY_DIR}/openapi.c)
set(embed ${CMAKE_CURRENT_SOURCE_DIR}/embed.cmake)
add_custom_command(OUTPUT ${openapi_c}
                   COMMAND ${CMAKE_COMMAND} -DIN=${openapi_json}
                           -DOUT=${openapi_c} -P ${embed}
                   DEPENDS ${openapi_json} ${embed} VERBATIM)
target_sources(tc_door PRIVATE ${openapi_c})
