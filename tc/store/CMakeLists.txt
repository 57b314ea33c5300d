treaty_folder(tc_store LIBS tc_core treaty_base PkgConfig::SQLITE PkgConfig::XXHASH
                       Threads::Threads)

# The stores on servers, for groups of coordinators. Without one of them treatyd says,
# if it is asked for, what to install.
option(TREATY_STORE_PG "a store on PostgreSQL, by libpq 14 or newer" ON)
option(TREATY_STORE_MY "a store on MariaDB or MySQL" ON)
function(store_needs kind library)
  string(TOLOWER ${kind} files)
  if(TREATY_STORE_${kind})
    target_link_libraries(tc_store PUBLIC ${library})
    target_compile_definitions(tc_store PRIVATE TREATY_STORE_${kind})
  else()
    get_target_property(sources tc_store SOURCES)
    list(FILTER sources EXCLUDE REGEX "/remote/${files}/")
    set_property(TARGET tc_store PROPERTY SOURCES ${sources})
  endif()
endfunction()
store_needs(PG PkgConfig::PQ)
store_needs(MY treaty_myclient)
