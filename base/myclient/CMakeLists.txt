treaty_folder(treaty_myclient LIBS treaty_base PkgConfig::MYSQL Threads::Threads)
