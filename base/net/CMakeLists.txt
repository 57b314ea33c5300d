treaty_folder(treaty_net LIBS treaty_base PkgConfig::GNUTLS)
