# Thin: what to type. How things are built is in CMakeLists.txt.
#
#   make            build into build/dev
#   make quickstart a first rollback from Python, on two temporary databases
#   make demo       the wallet checkout, on three SQLite files
#                   DB=servers: PostgreSQL under capture, MariaDB and SQLite, and
#                   events by Redis, RabbitMQ, NATS and Kafka (for which it gets a
#                   JRE and 45 MB of jars); KEEP=1: stays up; MODE=at: only one;
#                   MODE=flash-sale: a flash sale, with its stock in Redis;
#                   SERVICES=polyglot: AT mode with services in Django, Go and
#                   Node.js, each behind a treaty-proxy; with WALLET=java, Spring Boot
#                   replaces Go;
#                   DB=servers STORE=group: three treatyds share a PostgreSQL, and
#                   whoever leads is killed, frozen, cut off and relieved
#   make test       the suites for every change, in about a quarter of an hour
#   make test-slow  the others: long live runs, client packages, MySQL, browser, linters,
#                   sanitizers; needs micromamba, or your own servers (see scripts/conda)
#   make bench      whole transfers in every mode, then the coordinator beside an
#                   earlier release (no speed is asserted);
#                   UNFINISHED=1000000: how large it may be, with so many;
#                   PAGE=docs/reference/performance.md: writes the figures there;
#                   GROWTH=docs/reference/performance.md: only a cluster's figures;
#                   BASELINE=COMMIT: compares with it instead of release 0.1.0
#   make install    PREFIX=/usr/local, SYSCONFDIR=PREFIX/etc, DESTDIR=;
#                   PROFILE=yes: profile-guided optimization, with GCC 11 or later
#   make docs       the manual as a site, in build/manual/html; fails on a broken link
#   make reference  regenerates the generated pages of the manual, and the man pages
#   make dist       build/treaty-VERSION.tar.gz: the last commit, the built console and
#                   the site; SITE=no or SITE=DIR: as for CONSOLE
#   make deb        Debian packages from that tarball, in build/deb
#   make portable   treaty, treatyd and treaty-proxy with their libraries, as a wheel and
#                   a tarball, in build/portable
#   make release    every file of a release, with checksums, in build/publish
#   make image      container images from those packages; ENGINE=docker or podman
#                   instead of buildah; BASE=IMAGE: the Debian image to build in
#   make cov        line and branch coverage of tc/core
#   make fuzz       SECONDS=30: each fuzzer for so long, to the first finding
#   make soak       COUNT=20000: so many random cases of global transactions on
#                   each database, beside a twin without Treaty; SEED=2: others.
#                   Before that, clang's analyzer over all that is linted,
#                   the build of `make install` under tests and the demo,
#                   the Debian packages in a chroot, the demo and the packages on Debian 13,
#                   the files of `make release`, the portable tree in a bare root,
#                   the chart on a real API server, programs of earlier releases,
#                   COUNT worlds with a simulated coordinator,
#                   messages into a real Kafka while all are killed,
#                   the client packages, the whole polyglot demo,
#                   services on Seata's published clients, tests with the store
#                   in a database, tests on MySQL, on PostgreSQL 18 and with
#                   libmysqlclient, takeovers on Galera,
#                   and a group of coordinators
#                   in a network that is cut again and again. That takes hours;
#                   a smaller COUNT also repeats the other parts less often;
#                   PARTS="galera random-sqlite": only these, by the names that it says
#
# With any of them, CONSOLE=no leaves the web console out, which npm builds, and
# CONSOLE=DIR takes one that was built before (the folder with its index.html).
# MYSQL_CLIENT=libmysqlclient builds with Oracle's client library instead of MariaDB
# Connector/C; MYSQL_PREFIX=DIR says where it is, if pkg-config does not find it.

PREFIX ?= /usr/local
SYSCONFDIR ?= $(if $(filter /usr,$(PREFIX)),/etc,etc)
polyglot = $(filter polyglot,$(SERVICES))
DB ?= $(if $(filter group,$(STORE))$(polyglot),servers,embedded)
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

deps:
	@scripts/setup $(build)

build/dev: deps
	@scripts/build dev

# Whoever tries Treaty gets to see it, also where npm finds no registry.
quickstart:
	@scripts/setup $(build) quickstart
	@CONSOLE=$(CONSOLE:yes=try) scripts/build dev demo-polyglot
	@PATH="$(CURDIR)/build/dev/bin:$$PATH" samples/quickstart/run

demo: demo-deps
	@CONSOLE=$(CONSOLE:yes=try) scripts/build dev demo$(if $(polyglot),-polyglot)
	@samples/checkout/demo --build build/dev --db $(DB) \
		$(if $(STORE),--store $(STORE)) $(if $(MODE),--mode $(MODE)) \
		$(if $(SERVICES),--services $(SERVICES)) $(if $(WALLET),--wallet $(WALLET)) \
		$(if $(KEEP),--keep)

demo-deps:
ifneq ($(polyglot),)
	@scripts/setup $(build) polyglot $(if $(filter java,$(WALLET)),java,$(if $(shell command -v go),,golang))
else
	@scripts/setup $(build) $(if $(filter servers,$(DB)),databases)
	@scripts/setup events || echo "make: the demo goes on without events"
ifeq ($(DB)$(STORE)$(filter flash-sale,$(MODE)),servers)
	@(scripts/setup kafka && tests/live/kafka/kafka fetch build/kafka) || \
		echo "make: the demo goes on without Kafka"
endif
endif

test:
	@scripts/setup $(build) databases tests
	@scripts/test quick

test-slow:
	@scripts/setup $(build) databases tests slow docs polyglot java mysql postgresql18 go registries helm
	@scripts/test slow

bench:
	@scripts/setup build databases kafka mysql polyglot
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
		java mysql postgresql18 go jdk25 registries helm kubernetes
	@scripts/soak $(COUNT) $(SEED) $(PARTS)

install: deps
	@scripts/build release -DBUILD_TESTING=OFF -DCMAKE_INSTALL_PREFIX=$(PREFIX) \
		-DCMAKE_INSTALL_SYSCONFDIR=$(SYSCONFDIR)
	@cmake --install build/release
	@[ -n "$(DESTDIR)" ] || ldconfig 2>/dev/null || true # so that libtreaty is found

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

.PHONY: all deps build/dev quickstart demo-deps demo test test-slow bench cov fuzz soak install docs reference dist deb portable release image clean
