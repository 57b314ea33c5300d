# What treaty-relay and treaty-proxy share.
treaty_folder(treaty_sidecar LIBS treaty_net PkgConfig::MHD Threads::Threads)
