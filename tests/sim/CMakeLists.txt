treaty_tests(LABEL sim LIBS fakes ${TREATY_ALL})
target_sources(sim_world_test PRIVATE world/ledger.c world/plan.c world/scene.c)
