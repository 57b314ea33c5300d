# What treaty-relay and treaty-proxy share.
treaty_folder(treaty_sidecar LIBS treaty_base PkgConfig::MHD Threads::Threads)
