# The everyday targets; .ci/targets.mk has the others. The help shows the text after ##, under the headings after ##@.
# docs/internals/testing.md describes the test tiers.
GO ?= go
# How much each fuzz target runs: a time, or, as in CI, where nothing may depend on speed, a number of inputs (10000x).
FUZZTIME ?= 60s
# Hostile worlds by seed, for SIMTIME seconds at most; 0: all, so that a slow machine tests as much as a fast one.
SIMTIME ?= 300
SIMSEEDS ?= 1-2000
DISKSEEDS ?= $(SIMSEEDS)
# What a build says of its source. The go command would note a tag, too, and then a tag changed the bytes.
REVISION := $(shell git rev-parse HEAD 2>/dev/null)
MODIFIED := $(if $(shell git status --porcelain 2>/dev/null | head -1),true)
LDFLAGS := -X github.com/primebft/prime/internal/sys/build.revision=$(REVISION) \
	-X github.com/primebft/prime/internal/sys/build.modified=$(MODIFIED)

.PHONY: help help-all build etcd classic dist test check fuzz sim lint nightly

.DEFAULT_GOAL := build

describe = @awk -F ':.* \#\# ' '/^\#\#@ / { print "\n" substr($$0, 5) ":" } \
	/^[a-z0-9-]+:.* \#\# / { printf "  %-18s %s\n", $$1, $$2 }'

help: ## Show the everyday targets
	$(describe) Makefile

help-all: ## Show all targets, in groups
	$(describe) $(MAKEFILE_LIST)

# Build tags for `make build` and `make etcd`. TAGS=prime_minimal selects the minimal build (docs/security/audit.md).
TAGS ?=

# One static binary, the same bytes from the same source wherever it is built.
BUILD := CGO_ENABLED=0 GOFLAGS=-trimpath GOAMD64=v1 GOARM64=v8.0 $(GO) build -buildvcs=false -ldflags '$(LDFLAGS)'
build: ## Build bin/prime (the default target; TAGS=prime_minimal for the minimal build)
	$(BUILD) -tags '$(TAGS)' -o bin/prime ./cmd/prime

# The store with etcd's API, likewise. It is a module of its own, because etcd's packages bring many.
etcd: ## Build bin/prime-etcd
	cd cmd/prime-etcd && $(BUILD) -tags '$(TAGS)' -o ../../bin/prime-etcd .

# One program under the three names of the C implementation. An existing address.config is kept.
classic: ## Build gen_keys, prime and client of the C implementation's manual into bin/classic
	$(BUILD) -o bin/classic/prime ./cmd/prime-classic
	ln -sf prime bin/classic/gen_keys
	ln -sf prime bin/classic/client
	test -e bin/classic/address.config || cp cmd/prime-classic/address.config bin/classic

# $(call programs,NAME,SYSTEMS) builds cmd/NAME into dist/programs for each system, and for Linux its minimal build too.
programs = set -e; cd cmd/$1; for system in $2; do \
	export GOOS=$${system%-*} GOARCH=$${system\#*-}; out=../../dist/programs/$$system/$1; \
	$(BUILD) -o $$out .; \
	[ $$GOOS != linux ] || $(BUILD) -tags prime_minimal -o $$out-minimal .; \
	done

# What people install, into dist/: archives, packages and images, for Linux and macOS. The same revision gives the same
# bytes everywhere, because cmd/dist/go.mod names the toolchain.
SYSTEMS := linux-amd64 linux-arm64 darwin-amd64 darwin-arm64
# The systems whose files also get prime-etcd. A release needs all; CI names one, as etcd takes minutes to compile.
ETCD_SYSTEMS := $(SYSTEMS)
dist: export GOTOOLCHAIN := $(shell sed -n 's/^go /go/p' cmd/dist/go.mod)
dist: override TAGS := # the programs in bin/ write the manual pages of the full build
dist: build etcd ## Build release archives, packages and images into dist/
	rm -rf dist
	$(call programs,prime,$(SYSTEMS))
	$(call programs,prime-etcd,$(filter $(ETCD_SYSTEMS),$(SYSTEMS)))
	set -e; for system in $(filter linux-%,$(SYSTEMS)); do \
		GOOS=linux GOARCH=$${system#*-} $(BUILD) -o dist/programs/$$system/prime-classic ./cmd/prime-classic; \
	done
	cd cmd/dist && CGO_ENABLED=0 GOFLAGS=-trimpath $(GO) run -buildvcs=false .

# $(call except,PACKAGES) expands to all other packages of the main module.
except = $$($(GO) list ./... | grep -vxF "$$($(GO) list $1)")

# In the gate, property tests have a fixed seed. In all other targets they draw one, and print it if they fail.
test test-slow test-virtual test-race test-programs: export RAPID_SEED := 1
test test-slow test-virtual test-programs test-long real-time: export CGO_ENABLED := 0

# The compiler, the linker and these tests are short-lived, so they collect garbage less often.
test test-slow test-virtual: export GOGC := 400

# Long tests, and tests that need a tool, skip themselves under -short. Many tests wait for timers, so four packages
# run at a time; the real cluster runs alone. Go caches the results, but does not notice changes outside a test's
# module, so the comparison of prime-etcd's settings with the manual always runs.
QUICK := test -short -vet=off -p 4
# SQLite and etcd take minutes to compile, so their modules are tested if they have uncommitted changes, and in the gate.
MODULES ?= $(foreach module,sqlite cmd/prime-etcd,$(if $(shell git status --porcelain $(module) 2>/dev/null),$(module)))
# The packages that the caller tests in another way.
EXCEPT ?=
test: ## Run the quick tests and one real cluster; needs only Go (MODULES='sqlite cmd/prime-etcd' adds those)
	$(GO) $(QUICK) $(call except,./test/e2e ./test/sweep $(EXCEPT))
	set -e; for module in $(MODULES); do $(GO) -C $$module $(QUICK) ./...; done
	$(if $(filter cmd/prime-etcd,$(MODULES)),$(GO) -C cmd/prime-etcd $(QUICK) -count=1 -run Manual ./internal/settings)
	$(GO) $(QUICK) ./test/e2e

check: ## Run the gate that every change must pass; needs a C compiler and the git history
	.ci/run

# Every fuzz target for FUZZTIME each, but those in folders called FUZZSKIP; `make nightly` gives them a minute.
# A number of inputs is too few for coverage to guide them, so for that nothing is compiled once more to measure it.
fuzz: ## Run every fuzz target (FUZZTIME=60s)
	@set -e; built=$$(mktemp -d); trap 'rm -rf "$$built"' EXIT; \
	for dir in $$(grep -rl --include='*_test.go' $(FUZZSKIP:%=--exclude-dir=%) '^func Fuzz' . | \
		xargs -n1 dirname | sort -u); do \
		$(GO) -C $$dir test -vet=off -c $(if $(filter %x,$(FUZZTIME)),,-fuzz .) -o "$$built/fuzz" .; \
		for target in $$(sed -n 's/^func \(Fuzz[A-Za-z0-9_]*\)(.*/\1/p' $$dir/*_test.go); do \
			echo "--- $$dir $$target $(FUZZTIME)"; \
			(cd $$dir && "$$built/fuzz" -test.run '^$$' -test.fuzz "^$$target\$$" -test.fuzztime $(FUZZTIME) \
				-test.fuzzminimizetime 1x -test.parallel 2 -test.fuzzcachedir "$$($(GO) env GOCACHE)/fuzz/prime/$$dir"); \
		done; \
	done

# Hostile worlds; and, in a quarter of the time, worlds whose replicas are durable, fall and start again.
sim: build ## Run simulations with Byzantine faults (SIMSEEDS=1-2000 SIMTIME=300)
	bin/prime sim --seeds $(SIMSEEDS) --for $$(( $(SIMTIME) / 2 ))s
	bin/prime sim --seeds $(DISKSEEDS) --for $$(( $(SIMTIME) / 4 ))s --disks
	bin/prime sim --seeds $(DISKSEEDS) --for $$(( $(SIMTIME) / 4 ))s --epochs
	bin/prime sim --seeds $(DISKSEEDS) --for $$(( $(SIMTIME) / 4 ))s --mixed
	bin/prime sim --seeds $(DISKSEEDS) --for $$(( $(SIMTIME) / 4 ))s --mixed --disks
	bin/prime sim --seeds $(DISKSEEDS) --for $$(( $(SIMTIME) / 4 ))s --mixed --epochs

# The usual linter, in the version that go.mod names, on all code and its tests: of all modules, so each has to build.
# The packages that the minimal build changes are checked again with its tag. Their tests need the full build,
# and some code looks unused without the tests (U1000) or before a call that only panics (SA4006).
MINIMALCHECK := -tags prime_minimal -tests=false -checks inherit,-U1000,-SA4006
MINIMAL = $(sort $(dir $(shell find ./cmd/prime ./cmd/internal ./internal -name '*_minimal.go')))
lint: vet ## Run vet, and staticcheck on all modules and on the minimal build
	$(GO) tool staticcheck ./...
	$(GO) tool staticcheck $(MINIMALCHECK) $(MINIMAL)
	tool=$$($(GO) tool -n staticcheck) && cd sqlite && $(GO) vet ./... && $$tool ./...
	tool=$$($(GO) tool -n staticcheck) && cd cmd/prime-etcd && $$tool $(MINIMALCHECK) .
	tool=$$($(GO) tool -n staticcheck) && (cd cmd/prime-pkcs11 && CGO_ENABLED=1 $$tool ./...) && \
		(cd test/database && $$tool ./...) && (cd examples/lockservice && $$tool ./...) && \
		(cd cmd/prime-etcd && $$tool ./...) && cd test/peers && $$tool ./... && cd ../../cmd/dist && $$tool ./...

# The workflow runs each part as a job, because a job may take at most six hours.
nightly: nightly-tests bugs nightly-models fuzz nightly-sim etcd-suites ## Run all tests and the long checks

include .ci/targets.mk
