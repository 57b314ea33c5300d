# The agent's part: its half of a signed hello, and its databases' undo records.
treaty_folder(tc_cli LIBS tc_store tc_core tc_auth treaty_agent treaty_undo treaty_wire
                          treaty_base PkgConfig::CURL PkgConfig::CJSON
                          PkgConfig::ZLIB PkgConfig::ZSTD PkgConfig::LZ4)
# What Seata's clients compress, without the doors.
target_sources(tc_cli PRIVATE ${treaty_SOURCE_DIR}/tc/door/seata/decompress.c)
target_compile_definitions(tc_cli PRIVATE TREATY_VERSION="${PROJECT_VERSION}")
# The files of capture/ in their order, as one byte array.
set(capture ${treaty_SOURCE_DIR}/capture)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${capture}/order.txt)
file(STRINGS ${capture}/order.txt scripts REGEX "^[^#]")
file(GLOB_RECURSE unlisted CONFIGURE_DEPENDS RELATIVE ${capture} ${capture}/*.sql)
list(REMOVE_ITEM unlisted ${scripts})
if(unlisted)
  message(FATAL_ERROR "capture/order.txt lacks ${unlisted}")
endif()
list(TRANSFORM scripts REPLACE "(.+)" "#embed \"${capture}/\\1\" suffix(, 10,)\n")
list(JOIN scripts "" directives)
file(CONFIGURE OUTPUT generated/capture/script.inc CONTENT "${directives}")
set_source_files_properties(capture/install.c PROPERTIES
                            INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/generated)
add_executable(treaty_cli main.c)
set_target_properties(treaty_cli PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${treaty_BINARY_DIR}/bin)
set_target_properties(treaty_cli PROPERTIES OUTPUT_NAME treaty)
target_link_libraries(treaty_cli PRIVATE tc_cli)
install(TARGETS treaty_cli RUNTIME)
