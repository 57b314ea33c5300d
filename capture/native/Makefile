# Builds capture's extension with PGXS, in the current folder, for the server of PG_CONFIG:
#
#   make -C EMPTY_FOLDER -f $PWD/capture/native/Makefile [PG_CONFIG=…] [DESTDIR=…] install
#
# `make extension` in the top folder does that.

PG_CONFIG ?= pg_config
source := $(patsubst %/,%,$(dir $(realpath $(firstword $(MAKEFILE_LIST)))))
major := $(shell $(PG_CONFIG) --version | sed -E 's/[^0-9]*([0-9]+).*/\1/')
ifeq ($(major),)
$(error $(PG_CONFIG) does not run; name the server's pg_config with PG_CONFIG=PATH)
else ifeq ($(filter 15 16 17 18,$(major)),)
$(error $(PG_CONFIG) is of PostgreSQL $(major), and the extension supports 15 to 18; name another with PG_CONFIG=PATH)
else ifeq ($(wildcard $(shell $(PG_CONFIG) --includedir-server)/postgres.h),)
$(error the server headers of PostgreSQL $(major) are missing; Debian's package is postgresql-server-dev-$(major))
endif

MODULE_big = treaty_native
OBJS = $(notdir $(patsubst %.c,%.o,$(wildcard $(source)/*.c)))
VPATH = $(source)
PG_CPPFLAGS = -I$(source)/../.. -idirafter fallback
# PostgreSQL 15's headers declare callbacks without parameters, which C23 takes for (void).
PG_CFLAGS = -std=gnu17 -Wno-declaration-after-statement
# Version 15 exports all of a module's symbols; no other library may replace them.
SHLIB_LINK = -Wl,-Bsymbolic
override with_llvm = no

PGXS := $(shell $(PG_CONFIG) --pgxs)
include $(PGXS)

# A server from conda-forge or a vendor names the compiler that built it, and its warnings.
ifeq ($(shell command -v $(firstword $(CC))),)
CC = cc
override CFLAGS := $(filter-out -W%,$(CFLAGS)) -Wall
endif

$(OBJS): $(wildcard $(source)/*.h) $(includedir_server)/pg_config.h fallback/xlocale.h

# A server that was built on an old glibc includes this header, which is now part of locale.h.
fallback/xlocale.h:
	mkdir -p fallback && echo '#include <locale.h>' >$@
