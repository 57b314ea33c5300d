treaty_folder(treaty_wire LIBS treaty_base PkgConfig::SODIUM)
