treaty_tests(LABEL fault LIBS fakes ${TREATY_ALL})
foreach(test store_test store_prune_test store_upgrade_test)
  treaty_sampled(fault/${test} SHORT=1 fault_${test})
endforeach()
