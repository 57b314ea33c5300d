treaty_folder(treaty_tls LIBS treaty_base PkgConfig::GNUTLS)
