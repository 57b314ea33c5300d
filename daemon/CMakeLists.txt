# What treaty-relay and treaty-proxy share.
treaty_folder(treaty_daemon LIBS treaty_base PkgConfig::MHD Threads::Threads)
