treaty_tests(LABEL sim LIBS fakes ${TREATY_ALL})
target_sources(sim_world_test PRIVATE world/ledger.c world/plan.c world/scene.c)
# These use real sockets, so they must not run in the background with the others.
set_tests_properties(sim/resend_test sim/seata_test PROPERTIES LABELS unit TIMEOUT 600)
