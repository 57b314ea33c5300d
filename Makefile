# make             build into build/dev
# make quickstart  a first rollback from Python, on two temporary databases
# make demo        a checkout in every mode: its balances step by step, then its failures
# make check       tidy, the packages' own tests and the linters; it stops at the first suite that fails
# make test        the unit tests, and each mode on real servers: about five minutes
# make test-slow   the other tests: about an hour; CI runs one share of them
# make soak        the long forms: hours
# make bench       measure speed
# make cov         line and branch coverage of tc/core
# make fuzz        run each fuzzer
# make docs        the manual as a site, in build/manual/html
# make reference   regenerate the reference pages and the man pages
# make install     a release build, into PREFIX=/usr/local
# make extension   capture's extension, into the PostgreSQL of PG_CONFIG=pg_config
# make dist        the source tarball
# make deb         Debian packages, in build/deb
# make portable    a wheel and a tarball with their libraries, in build/portable
# make image       container images
# make release     every file of a release, in build/publish
# make clean       remove build/
# make help        this list; CONTRIBUTING.md has the options

PREFIX ?= /usr/local
SYSCONFDIR ?= $(if $(filter /usr,$(PREFIX)),/etc,etc)
polyglot = $(filter polyglot,$(SERVICES))
DB ?= $(if $(filter group,$(STORE))$(filter xa brokers,$(MODE))$(polyglot),servers,embedded)
SECONDS ?= 30
COUNT ?= 20000
SEED ?= 1
# The source tarball has a built console, and needs no npm.
prebuilt = $(wildcard tc/console/built/dist)
CONSOLE ?= $(or $(prebuilt),yes)
export CONSOLE
# The site needs npm too, so by default it is built only if the console is.
site = $(if $(filter yes,$(or $(SITE),$(CONSOLE))),docs)
build = build $(if $(filter yes,$(CONSOLE)),console)
export CMAKE_BUILD_PARALLEL_LEVEL ?= $(shell nproc)
export CLICOLOR_FORCE =

all: build/dev

help:
	@sed -n 's/^# make /make /p' Makefile

deps:
	@scripts/setup $(build)

build/dev: deps
	@scripts/build dev

# Whoever tries Treaty gets to see it, also where npm finds no registry.
quickstart:
	@scripts/setup $(build) quickstart
	@CONSOLE=$(CONSOLE:yes=try) scripts/build dev demo-polyglot
	@cmake --build build/dev --target extension >build/extension.log 2>&1 || true # it runs without
	@PATH="$(CURDIR)/build/dev/bin:$$PATH" samples/quickstart/run

demo: demo-deps
	@CONSOLE=$(CONSOLE:yes=try) scripts/build dev demo$(if $(polyglot),-polyglot)
	@samples/checkout/demo --build build/dev --db $(DB) \
		$(if $(STORE),--store $(STORE)) $(if $(MODE),--mode $(MODE)) \
		$(if $(SERVICES),--services $(SERVICES)) $(if $(WALLET),--wallet $(WALLET)) \
		$(if $(KEEP),--keep) $(if $(TABLE),--table)

demo-deps:
ifneq ($(polyglot),)
	@scripts/setup $(build) polyglot $(if $(filter java,$(WALLET)),java,go)
else
	@scripts/setup $(build) $(if $(filter servers,$(DB)),databases)
	@scripts/setup events || echo "make: the demo goes on without events"
ifeq ($(DB)$(STORE)$(filter-out brokers,$(MODE)),servers)
	@(scripts/setup kafka && tests/live/kafka/kafka fetch build/kafka) || \
		echo "make: the demo goes on without Kafka"
endif
endif

check:
	@scripts/setup $(build) databases tests slow docs polyglot java go helm
	@scripts/test check

test:
	@scripts/setup $(build) databases tests
	@scripts/test quick

test-slow:
	@scripts/setup $(build) databases tests slow docs polyglot java nginx mysql postgresql18 go registries helm
	@scripts/test slow

bench:
	@scripts/setup build databases kafka mysql polyglot extension released
	@CONSOLE=no scripts/build release bench -DBUILD_TESTING=ON
	@PAGE=$(PAGE) tests/bench/$(if $(GROWTH),compare.py,run) build/release \
		$(if $(UNFINISHED),--unfinished $(UNFINISHED)) \
		$(if $(BASELINE),--baseline $(BASELINE)) \
		$(if $(GROWTH),--growth $(GROWTH))

cov:
	@scripts/setup $(build) databases tests slow
	@scripts/build cov
	@scripts/coverage build/cov

fuzz:
	@scripts/setup $(build) tests slow
	@scripts/build fuzz
	@tests/fuzz/run build/fuzz $(SECONDS)

soak:
	@scripts/setup $(build) databases tests slow docs polyglot kafka deb chroot buildah containers \
		java nginx mysql postgresql18 go registries helm kubernetes
	@scripts/soak $(COUNT) $(SEED) $(PARTS)

install: deps
	@scripts/build release -DBUILD_TESTING=OFF -DCMAKE_INSTALL_PREFIX=$(PREFIX) \
		-DCMAKE_INSTALL_SYSCONFDIR=$(SYSCONFDIR)
	@cmake --install build/release
	@[ -n "$(DESTDIR)" ] || ldconfig 2>/dev/null || true # so that libtreaty is found

# The folder is emptied, because its objects may be another server's.
extension:
	@rm -rf build/extension && mkdir -p build/extension
	@$(MAKE) -s -C build/extension -f $(CURDIR)/capture/native/Makefile install
	@echo "installed $(DESTDIR)$$($(or $(PG_CONFIG),pg_config) --pkglibdir)/treaty_native.so; turn it on with: treaty at install DSN --native"

docs:
	@scripts/setup docs
	@scripts/manual/build build/manual build/manual/html
	@echo "open build/manual/html/index.html"

reference: build/dev
	@scripts/manual/reference.py build/dev/bin

dist:
	@$(if $(filter console,$(build)),scripts/setup console)
	@$(if $(site),scripts/setup docs)
	@scripts/dist

deb:
	@MYSQL_CLIENT=libmariadb scripts/setup $(build) $(site) deb
	@scripts/deb

portable:
	@MYSQL_CLIENT=libmariadb scripts/setup $(build) portable
	@scripts/build release portable -DBUILD_TESTING=OFF
	@packaging/portable/pack build/release build/portable

release:
	@MYSQL_CLIENT=libmariadb scripts/setup build console $(site) deb portable java
	@scripts/release

image: deb
	@$(if $(ENGINE),,scripts/setup buildah)
	@packaging/container/build build/deb

clean:
	rm -rf build

.PHONY: all help deps build/dev quickstart demo-deps demo check test test-slow bench cov fuzz soak install extension docs reference dist deb portable release image clean
