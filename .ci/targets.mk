# The targets that only `make help-all` shows. The Makefile includes this file.

# Packages whose tests run clusters, clients and gateways in virtual time. Each uses one core, so the longest are first.
VIRTUAL := ./test/succession ./test/cluster ./test/overload ./primetest ./test/clients ./internal/server/node \
	./test/health ./manage ./client ./test/leaks ./internal/rpc/gateway

# Packages whose long tests run clusters in real time, mostly as processes.
REALTIME := ./cmd/... $(addprefix ./test/,e2e hosts manual matrix reads releases years)

# Packages whose long tests mostly compute. The race detector would make them ten times slower.
PLAIN := . ./sim/... ./test/lint ./test/sweep ./config ./storage/file ./threshold/... ./internal/lab/transport/virtual \
	./internal/apply/follower ./internal/compat/release1/... ./internal/conf/reconfig ./internal/core/... \
	./internal/engine/host ./internal/engine/rules ./internal/lab/chart \
	./internal/net/datagram ./internal/net/fairqueue ./internal/net/relay ./internal/ops/planner ./internal/proto/wire \
	./apptest ./internal/sim $(addprefix ./internal/sim/,check attack/shape epochs experiment latency soak world)

# $(call marked,TARGET) expands to the arguments of `go test` that select the tests with the line //make:TARGET in
# their doc comment. The line //make:TARGET CASES selects only the subtests whose names match that expression.
marked-files = $(or $(shell grep -rlE --include='*_test.go' '^//make:$1( |$$)' .),$(error no test is marked //make:$1))
marked-names = awk '$$1 == "//make:$1" { marked = 1; cases = $$2 == "" ? "" : "/^" $$2 "$$" } marked && /^func / { \
	sub(/[^A-Za-z0-9_].*/, "", $$2); print "^" $$2 "$$" cases; marked = 0 }' $(marked-files)
marked-pattern = '$(shell $(marked-names) | paste -sd'|' -)'
marked-packages = $(sort $(dir $(marked-files)))
marked = -run $(marked-pattern) $(marked-packages)

FRESH := test -count=1 -vet=off -timeout 30m

ETCDLONG := CGO_ENABLED=0 $(GO) -C cmd/prime-etcd test -count=1 -vet=off -v -timeout 0 ./test/e2e -run

##@ CI stages
.PHONY: packages test-slow test-virtual test-race test-programs vet race-packages tokens lockservice test-long
.PHONY: real-time etcd-test cross nightly-tests nightly-models nightly-sim

# What people install is opened, installed, upgraded and removed, on a Debian that is booted for it. With
# SHORT=-short only one system's files are made a second time, to see that they have the same bytes.
packages: dist ## Test installation, upgrade and removal of the packages in dist/
	cd cmd/dist && $(GO) vet . && PRIME_DIST=$(CURDIR)/dist $(GO) test $(SHORT) -count=1 -v -timeout 30m .

SLOW = $(FRESH) -p 4 -run $(call marked-pattern,test-slow)
SLOW_PACKAGES = $(filter-out $(VIRTUAL:=/),$(call marked-packages,test-slow))
test-slow: ## Run the gate's tests that are too slow for make test, except those of test-virtual
	$(GO) $(SLOW) $(filter-out ./cmd/prime-etcd/%,$(SLOW_PACKAGES))
	$(GO) -C cmd/prime-etcd $(SLOW) $(patsubst ./cmd/prime-etcd/%,./%,$(filter ./cmd/prime-etcd/%,$(SLOW_PACKAGES)))

# Tests in virtual time run one after another, and would spend half of their time on syncs. If /dev/shm has 2 GB free,
# their files go there.
IN_MEMORY = $(if $(shell df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 && $$4 > 2000000'),-exec 'env TMPDIR=/dev/shm')
# The tests of VIRTUAL that exceed the gate's budget of CPU time. The gate runs only their marked cases.
OVER_BUDGET = $(call marked-pattern,test-long)
test-virtual: ## Run the clusters in virtual time, and samples of the sweep, the recovery matrix and the swarm
	$(GO) $(FRESH) $(IN_MEMORY) -skip $(call marked-pattern,real-time)'|'$(OVER_BUDGET) $(VIRTUAL)
	$(GO) $(FRESH) $(IN_MEMORY) $(call marked,test-virtual)
	$(GO) $(FRESH) -short ./test/sweep
	$(GO) $(FRESH) -run '^TestClusterPrices$$/-100$$' ./internal/sim/experiment

test-race: ## Run selected cluster tests under the race detector; needs a C compiler
	CGO_ENABLED=1 $(GO) $(FRESH) -race -p 1 $(call marked,test-race)

# The packages are in several modules, and run one at a time.
test-programs: ## Check stored data, the API, and one real cluster of each program; needs the git history
	status=0; for dir in $(call marked-packages,test-programs); do \
		$(GO) -C $$dir $(FRESH) -run $(call marked-pattern,test-programs) . || status=1; \
	done; exit $$status

vet: ## Check formatting and run go vet
	@unformatted=$$(gofmt -l $$(git ls-files '*.go' 2>/dev/null || find . -name '*.go')); \
		if [ -n "$$unformatted" ]; then echo "gofmt would change: $$unformatted"; exit 1; fi
	$(GO) vet ./...

race-packages: ## Run the concurrent packages under the race detector
	CGO_ENABLED=1 $(GO) $(FRESH) -race $(call except,$(VIRTUAL) $(REALTIME) $(PLAIN)) ./client ./internal/rpc/gateway

# The program for keys in tokens: a module of its own, because it needs cgo.
tokens: ## Test prime-pkcs11; needs a C compiler
	cd cmd/prime-pkcs11 && CGO_ENABLED=1 $(GO) vet ./... && CGO_ENABLED=1 $(GO) test ./...

# The example is a separate module outside Prime's import path, so it can use only the public API.
lockservice: ## Test examples/lockservice
	cd examples/lockservice && export CGO_ENABLED=0 && $(GO) vet ./... && $(GO) test -count=1 -vet=off ./...

# Signature verification has three implementations of its field arithmetic, so the two other ones are tested as well.
test-long: export PRIME_BUG_SEED ?= $(REVISION)
test-long: ## Run the long simulations, clusters and sweeps, and the planted bugs that the commit selects
	$(GO) $(FRESH) $(PLAIN)
	$(GO) $(FRESH) $(call marked,gates)
	$(GO) $(FRESH) $(IN_MEMORY) -run $(OVER_BUDGET) $(VIRTUAL)
	$(PARTIES) '^TestSplits$$|^TestByzantineVoters' -every-split
	GODEBUG=cpu.adx=off $(GO) $(FRESH) ./internal/crypto/edtable
	$(GO) $(FRESH) -tags purego ./internal/crypto/edtable

real-time: ## Run the suites of real processes, and the virtual clusters again on real sockets
	$(GO) $(FRESH) $(REALTIME)
	$(GO) $(FRESH) $(call marked,real-time)
	PRIME_REAL_TIME=1 $(GO) $(FRESH) ./test/cluster ./primetest
	$(GO) -C test/database $(FRESH) ./...
	$(GO) -C sqlite $(FRESH) ./...

# The tests of prime-etcd in their short forms, without the race detector, which would compile etcd once more. The
# go command does not see that the programs which tests start have changed, so it must not remember results.
etcd-test: ## Run the tests of prime-etcd, including the long ones
	cd cmd/prime-etcd && export CGO_ENABLED=0 && $(GO) vet ./... && $(GO) test -count=1 -vet=off -timeout 30m ./...

# Everything must build for the systems that we promise, without cgo.
cross: ## Check that prime and prime-etcd build for every supported platform
	set -e; for system in $(SYSTEMS); do for program in prime prime-etcd; do \
		CGO_ENABLED=0 GOOS=$${system%-*} GOARCH=$${system#*-} $(GO) -C cmd/$$program build -o /dev/null .; \
	done; done

nightly-tests: test test-all race packages upgrades cross attacks leaks ## Part of nightly: all test suites
nightly-models: sizes explore latency sweep swarm ## Part of nightly: experiments, explorer, latency bound and sweeps
nightly-sim: year rebuilt abandoned outcomes overload overload-variants wide-area ## Part of nightly: long simulations
	$(MAKE) mixed-calls
	$(MAKE) sim SIMSEEDS=1-20000 SIMTIME=3600
	$(GO) run ./cmd/prime sim --generated --seeds 1-3000
	$(GO) run ./cmd/prime sim --life --seeds 1-10 --seed-timeout 20m
	$(GO) run ./cmd/prime sim --epochs --life --seeds 1-50

##@ Long checks
.PHONY: test-all race sweep database attacks sizes bugs explore upgrades rejuvenation leaks reads soak year abandoned
.PHONY: outcomes intruder rebuilt etcd-histories etcd-upgrade etcd-move etcd-equal etcd-suites etcd-relist latency
.PHONY: overload overload-variants wide-area recovery swarm mixed-calls

test-all: vet test-slow test-virtual test-race race-packages tokens test-long real-time
test-all: etcd-test lockservice ## Run the long tests and the race detector; needs a C compiler

race: ## Run all packages under the race detector
	CGO_ENABLED=1 $(GO) test -race -vet=off -timeout 90m ./...
	cd cmd/prime-etcd && CGO_ENABLED=1 $(GO) test -race -vet=off -timeout 90m ./...

# `go doc ./test/sweep` lists the flags. `make test-all` runs the first few hundred scenarios.
SWEEP ?= -complete
sweep: ## Inject a crash or I/O error at each file operation of whole replicas (SWEEP='-stop -fault=eio')
	CGO_ENABLED=0 $(GO) test -C test/sweep -vet=off -timeout 0 -run '^TestSweep$$' -scenarios=10000 $(SWEEP)
	$(if $(filter -complete,$(SWEEP)),CGO_ENABLED=0 $(GO) test -C test/sweep -run '^TestConformance$$' -operation=)
	$(if $(filter -complete,$(SWEEP)),CGO_ENABLED=0 $(GO) test -C cmd/prime-etcd/test/pauses -timeout 0 \
		-run '^TestRepair$$' -every-write)

# `go doc ./test/sweep` describes these two targets.
RECOVERY := CGO_ENABLED=0 $(GO) test -C test/sweep -vet=off -timeout 0
recovery: ## Disturb each phase of the recovery of each kind of application (ONLY='installing.*')
	$(RECOVERY) -run '^TestRecoveryMatrix$$' -operation='$(ONLY)'

swarm: ## Run random, overlapping actions of an operator under load (SEED=1 RUNS=1000)
	$(RECOVERY) -run '^TestSwarm$$' -seed=$(SEED) -scenarios=$(or $(RUNS),1000)

database: ## Kill replicas whose application has 1 GiB in bbolt; needs 15 GB of disk
	PRIME_DATABASE_GIB=1 $(GO) -C test/database test -count=1 -v -timeout 60m .

attacks: ## Run every attack in a cluster of real replicas
	PRIME_EVERY_ATTACK=1 $(GO) test -timeout 60m $(call marked,attacks)

sizes: ## Simulate the cost of attacks, including the largest experiments
	PRIME_EVERY_SIZE=1 $(GO) test -timeout 60m $(call marked,sizes)

# Every planted bug, in every way that it has to be found; `make test-all` takes a fortieth of them.
# Without uncommitted changes, a run that was interrupted or has failed resumes with the bugs that remain.
BUGS_PASSED = $(if $(MODIFIED),,$(shell git rev-parse --path-format=absolute --git-path bugs-passed/$(REVISION)))
bugs: ## Check that the simulator or the tests find every planted bug
	PRIME_EVERY_BUG=1 PRIME_BUG_PASSED='$(BUGS_PASSED)' $(GO) test -count=1 -timeout 90m $(call marked,bugs)
	rm -rf '$(BUGS_PASSED)'

# `go doc ./internal/sim/world` states the bounds; `make test-all` runs a small instance.
explore: ## Explore all runs with few faults around view changes and early votes
	PRIME_EXPLORE=1 $(GO) test -count=1 -v -timeout 90m $(call marked,explore)

# Opens every kind of data directory of earlier releases; `make test-all` runs a few of these cases.
# It needs the project's whole history.
upgrades: ## Test every upgrade from earlier releases; needs the full git history
	PRIME_EVERY_UPGRADE=1 $(GO) test -count=1 -v -timeout 60m ./test/releases

# Six replicas, one of them compromised, under load: a whole cycle of prime rejuvenate, with new keys and programs
# for all, and replicas that lose a state of 1 GiB. `make test-all` does both with fewer replicas and a smaller state.
rejuvenation: ## Test a full rejuvenation cycle of six replicas under load
	PRIME_EVERY_RENEWAL=1 $(GO) test -count=1 -v -timeout 60m $(call marked,rejuvenation)

leaks: ## Measure the heap, goroutines and open files across 200 epoch changes
	PRIME_EPOCHS=200 $(GO) test -count=1 -v ./test/leaks

# Reads at followers of real replicas: histories for so long, their speed, a state of 1 GiB, ten million missed updates.
READS ?= 10m
reads: ## Check and measure follower reads on real replicas (READS=10m)
	PRIME_READS=$(READS) $(GO) test -count=1 -v -timeout 0 ./test/reads

# Six real replicas, one of them Byzantine, run for the duration YEARS with random events that SEED selects.
# `make test-all` runs three events. The directory of a cluster that fails is kept.
YEARS ?= 1h
SEED ?= 1
soak: ## Run a soak test of six real replicas with random faults (YEARS=1h SEED=1)
	@dir=$$(mktemp -d) && PRIME_YEARS=$(YEARS) PRIME_YEARS_SEED=$(SEED) PRIME_YEARS_DIR=$$dir \
		$(GO) test -count=1 -v -timeout 0 -run TestYears ./test/years && rm -r $$dir

# `go doc ./test/succession` describes these three targets. The gate runs a small instance of each.
REPLICAS ?= 4
PARTIES := CGO_ENABLED=0 GOMAXPROCS=1 GOGC=400 GODEBUG=gcshrinkstackoff=1,madvdontneed=0 \
	$(GO) test -C test/succession -vet=off -v -timeout 0 -run
year: ## Run a year of a secure cluster in virtual time, and an intruder among 4 and 6 replicas (SEED=1 REPLICAS=4)
	$(PARTIES) '^TestYear$$/events' -days=365 -seed=$(SEED) -replicas=$(REPLICAS)
	$(MAKE) intruder REPLICAS=4
	$(MAKE) intruder REPLICAS=6

abandoned: ## Show every signed and abandoned change to every party
	$(PARTIES) '^TestNo.*AbandonedChange$$' -every-change

outcomes: ## Compare the results and errors of callers with the stream, in 1,000 scenarios (SEED=1)
	$(MAKE) sweep SWEEP='-operation=callers,callers-6,callers-7 -scenarios=1000 -seed=$(SEED)'

mixed-calls: ## Mix every kind of call on one client, beside a faulty replica (CALLSEEDS=1-500)
	CGO_ENABLED=0 GOGC=400 $(GO) test -count=1 -vet=off -timeout 0 ./test/clients -run '^TestMixedCalls$$' \
		-seeds $(or $(CALLSEEDS),1-500)

# `go doc ./test/succession` describes these two targets.
intruder: ## Check that rejuvenation evicts an intruder, in virtual time (SEED=1 REPLICAS=4 ROUNDS=3)
	$(PARTIES) '^TestYear$$/intruder' -rounds=$(or $(ROUNDS),3) -seed=$(SEED) -replicas=$(REPLICAS)

rebuilt: ## Check parties with old files after two rounds that rebuild every replica
	$(PARTIES) '^TestRebuilt' -rounds=2 -seed=$(SEED)

# Histories and watches through three fronts for so long, while replicas and fronts are killed, cut off, and lie.
HISTORIES ?= 10m
etcd-histories: ## Check histories and watches of prime-etcd under faults (HISTORIES=10m)
	PRIME_ETCD_HISTORIES=$(HISTORIES) $(ETCDLONG) TestHistories

# This target and etcd-compaction build earlier releases from the repository's history.
etcd-upgrade: ## Check histories during a rolling upgrade of prime-etcd from the latest release
	PRIME_ETCD_UPGRADE=1 $(ETCDLONG) TestUpgradeFromRelease

# From etcd to prime-etcd and back, with so many changes in each.
CHANGES ?= 10000
etcd-move: ## Test migration from etcd to prime-etcd and back (CHANGES=10000)
	PRIME_ETCD_MOVE=$(CHANGES) $(ETCDLONG) TestMoveAndBack

# So many random operations have to get the same answers from a front as from etcd.
OPERATIONS ?= 10000
STEPS ?= 1000
etcd-equal: ## Compare prime-etcd and etcd in random operations and life cycles (OPERATIONS=10000 STEPS=1000)
	PRIME_ETCD_OPERATIONS=$(OPERATIONS) PRIME_ETCD_STEPS=$(STEPS) CGO_ENABLED=0 \
		$(GO) -C cmd/prime-etcd test -count=1 -vet=off -v -timeout 0 ./test/equal

# The tests of etcd and of Kubernetes' storage, against fronts. It fetches their modules.
etcd-suites: ## Run the test suites of etcd and of Kubernetes storage against prime-etcd
	CGO_ENABLED=0 GOFLAGS="$$GOFLAGS -trimpath" $(GO) -C cmd/prime-etcd run ./test/suites

# It runs in real time, with a round trip of 200 ms between the frontend and the replicas.
etcd-relist: ## Check that kube-apiserver lists nothing again during rejuvenation and a replacement (K8S=DIR)
	PRIME_ETCD_RELIST=1 K8S=$(abspath $(K8S)) $(ETCDLONG) TestAPIServerListsNothingAgain

# See docs/internals/latency-simulation.md; `make test-all` runs a small instance.
latency: build ## Check the latency bound under the default limits, and search for attacks on it
	bin/prime sim --bound --seeds 1-192
	bin/prime sim --bound --search --seeds 1-12
	bin/prime sim --bound --search --seeds 49-72 --steps 24
	bin/prime sim --bound --search --seeds 97-102 --steps 24
	PRIME_EVERY_BUG=1 $(GO) test -count=1 -v -timeout 40m ./internal/sim -run 'TestPlantedBugs/^search_'

# docs/internals/overload.md lists the cells and flags. CELLS is a regular expression.
CELLS ?= .
overload wide-area: export CGO_ENABLED := 0
overload wide-area: export GOGC := 400
overload: ## Overload each resource of a cluster in virtual time (CELLS=n4-wan OVERLOAD='-load=10 -slow=1')
	$(GO) test -C test/overload -vet=off -cpu 1 -timeout 0 -run '^Test(Overload|LoadsThatFit)$$/($(CELLS))' \
		-matrix $(OVERLOAD)

overload-variants: ## Overload one replica, offer ten times the capacity, and let Byzantine origins flood
	$(MAKE) overload CELLS=n4-wan-signed-application OVERLOAD=-load=10
	$(MAKE) overload CELLS=n4-wan-unsigned-disk OVERLOAD=-slow=1
	$(MAKE) overload CELLS=n4-wan-unsigned-link OVERLOAD=-slow=4
	CGO_ENABLED=0 $(GO) test -C test/overload -vet=off -cpu 1 -v -run '^TestFloodingOrigins$$' -matrix

WIDE_AREA = $(GO) test -C test/overload -vet=off -cpu 1 -timeout 0 -v -matrix -run
wide-area: ## Check the caller's latency bound between sites, in virtual time (docs/internals/wide-area.md)
	status=0; for seeds in 1-12 13-24 25-36 37-42; do \
		$(WIDE_AREA) '^TestCallersBound$$' -seeds $$seeds || status=1; \
	done; exit $$status
	$(WIDE_AREA) '^Test(Withholding|SlowLeader|OffersDoNotFillTheLeadersUplink|BoundDuringTransfers|UnpacedAnswers)$$'
	$(WIDE_AREA) '^Test(OperatorDuringFlood|KnownClientConnects|HandshakesFromKnown|LargeConfigurationArrives)'
	$(WIDE_AREA) '^Test(Capacity|LightLoad|Latency|SixteenReplicas|LargeUpdatesBehindRouters)$$'
	$(WIDE_AREA) '^Test(WipedReplica|LongBackup|NewFollower|JoiningReplica|AnySize|InterruptedTransfers|MemoryDoesNotGrow)'

##@ Measurements
.PHONY: etcd-speed etcd-scale etcd-large etcd-compaction etcd-kubernetes peers hosts

# Latency, throughput and the cost of doing nothing, beside three members of etcd; a round takes 12 seconds.
etcd-speed: ## Compare latency and throughput of prime-etcd and etcd (ROUNDS=9)
	PRIME_ETCD_SPEED=$(or $(ROUNDS),9) $(ETCDLONG) TestSpeed

# Leases, watches, transactions and compaction at their usual size and at FACTOR times that size, beside etcd.
FACTOR ?= 10
etcd-scale: ## Compare how the costs of prime-etcd and etcd grow with size (FACTOR=10)
	PRIME_ETCD_SCALE=$(FACTOR) $(ETCDLONG) TestScale

# Time and memory of starts, checkpoints, a new replica and a new front. It needs about 20 times STATE of disk.
STATE ?= 1GiB
etcd-large: ## Measure time and memory of prime-etcd with a large state (STATE=1GiB)
	PRIME_ETCD_LARGE=$(STATE) $(ETCDLONG) TestLargeState

KEYS ?= 1000000
etcd-compaction: ## Measure a compaction in prime-etcd and in its release 3 (KEYS=1000000)
	PRIME_ETCD_COMPACTION=$(KEYS) $(ETCDLONG) TestCompactionCost

# Times SCRIPT, which is given etcd's endpoints and uses a control plane of Kubernetes on them: on etcd, on one front,
# on three with a replica killed, and with a replica that lies. K8S is the folder of kube-apiserver. ATTACKS is empty
# for all in turn, none, each for a whole run of each, or a list of names with commas.
etcd-kubernetes: ## Time a Kubernetes workload on etcd and on prime-etcd (SCRIPT=FILE K8S=DIR)
	@test -n "$(SCRIPT)" || { echo "name the script: make etcd-kubernetes SCRIPT=FILE K8S=DIR"; exit 2; }
	PRIME_ETCD_SCRIPT=$(abspath $(SCRIPT)) PRIME_ETCD_ATTACKS=$(ATTACKS) K8S=$(abspath $(K8S)) \
		$(ETCDLONG) TestControlPlanes

# The same updates on Prime and on other engines; PEERS has flags of the comparison. With --wan it draws
# bin/peers.svg. test/peers/README.md has the commands for the figures of docs/reference/performance.md.
peers: build ## Compare performance with other replication engines
	cd test/peers && CGO_ENABLED=0 $(GO) run -trimpath . --prime ../../bin/prime --plot ../../bin/peers.svg $(PEERS)

# What CLIENTS clients at each replica notice of a hostile router between two sites, with and without an overlay
# network, in five minutes. Every replica has a machine of its own: a network namespace.
CLIENTS ?= 10
hosts: ## Measure the effect of a hostile router, with and without an overlay network (CLIENTS=10)
	PRIME_SIDE_BY_SIDE=$(CLIENTS) $(GO) test -count=1 -v -timeout 30m -run TestSideBySide ./test/hosts

##@ Regeneration and releases
.PHONY: tags figures seeds prices

# cmd/dist/README.md has the release procedure.
tags: ## Create the git tags of a release, also for the nested modules; pushes nothing
	cmd/dist/tag.sh

figures: ## Regenerate the simulated tables of the manual
	PRIME_EVERY_SIZE=1 $(GO) test -timeout 60m ./internal/sim/experiment -run '^TestManualFigures$$' -rewrite

SEEDS ?= 10000
seeds: ## Replace the regression seeds that no longer find their planted bugs (SEEDS=10000)
	$(GO) test -count=1 -v -timeout 0 ./internal/sim -run TestRegressionSeedsFindTheirBugs -reseed $(SEEDS)

prices: ## Record the work per update of whole replicas and clients as the new limits (LOADS=secure-100)
	$(GO) test -C internal/sim/experiment -vet=off -timeout 0 -v -run '^TestClusterPrices$$/($(LOADS))$$' -rewrite
