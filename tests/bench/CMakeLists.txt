# Measurements, not tests: tests/bench/run starts them.
add_executable(bare bare.c)
target_link_libraries(bare PRIVATE treaty_wire treaty_base)

add_executable(distance distance.c distance_main.c)
target_link_libraries(distance PRIVATE treaty_base Threads::Threads)

add_executable(transfer_load transfer/load.c transfer/ways.c)
target_include_directories(transfer_load PRIVATE ${treaty_SOURCE_DIR})
target_link_libraries(transfer_load PRIVATE treaty PkgConfig::PQ PkgConfig::MYSQL
                                            Threads::Threads)

add_executable(booking_load booking_load.c)
target_link_libraries(booking_load PRIVATE treaty PkgConfig::MYSQL Threads::Threads)

add_executable(bench_at at_bench.c distance.c)
target_link_libraries(bench_at PRIVATE fakes live_servers ${TREATY_ALL}
                                       PkgConfig::CMOCKA)

add_executable(bench_rows rows_bench.c)
target_link_libraries(bench_rows PRIVATE fakes live_servers ${TREATY_ALL}
                                         PkgConfig::CMOCKA)

add_executable(bench_bulk bulk_bench.c)
target_link_libraries(bench_bulk PRIVATE fakes live_servers ${TREATY_ALL}
                                         PkgConfig::CMOCKA)

add_executable(bench_bypass bypass_bench.c)
target_link_libraries(bench_bypass PRIVATE fakes live_servers ${TREATY_ALL}
                                           PkgConfig::CMOCKA)

add_executable(bench_caller caller_bench.c)
target_link_libraries(bench_caller PRIVATE fakes ${TREATY_ALL})

add_executable(bench_saga saga_bench.c)
target_link_libraries(bench_saga PRIVATE fakes ${TREATY_ALL})

add_executable(archive_fill archive_fill.c)
target_link_libraries(archive_fill PRIVATE tc_store)

file(GLOB relay CONFIGURE_DEPENDS relay/*.c)
add_executable(bench_relay ${relay})
target_link_libraries(bench_relay PRIVATE fakes live_servers ${TREATY_ALL}
                                          PkgConfig::CMOCKA)

add_custom_target(bench DEPENDS treatyd treaty_cli treaty-proxy bare distance transfer_load booking_load
                                bench_at bench_rows bench_bulk bench_bypass bench_caller
                                bench_saga bench_relay archive_fill)
add_dependencies(bench extension)
