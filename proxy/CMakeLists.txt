# treaty-proxy is built on the agent's inner interfaces, not on libtreaty.
treaty_folder(treaty_proxy LIBS treaty_agent PkgConfig::GNUTLS Threads::Threads)
