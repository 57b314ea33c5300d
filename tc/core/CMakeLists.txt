treaty_folder(tc_core LIBS tc_saga treaty_wire treaty_base)
