# What people type. Nothing here needs more than Go, but for test (bash and curl), lint, smoke and fuzz (bash),
# race, mutants and release (bash and git) and generate (protoc 3.21 or newer).

GO ?= go

# With the toolchain and the flags of the gate, so that both share what they compile.
AS_GATE := . scripts/build/go-env.sh &&

# How long each fuzz target runs.
FUZZTIME ?= 20s

# What `make stress` repeats.
PACKAGES ?= ./...
RUNS ?= 1
STOPS ?= 10

# What `make bench` runs, and how often: benchstat wants six runs or more before
# it calls a difference significant.
BENCH ?= .
BENCHTIME ?= 0.3s
COUNT ?= 6
BENCHED := ./idem ./fsm ./httpapi ./cluster ./cluster/internal/proposal
BASELINE := bin/bench-baseline.txt

.PHONY: build release quick test test-packages race stress lint smoke mutants fuzz bench bench-compare bench-baseline generate reference ci

build: ## bin/onced, and bin/onced-chaos, which tests it
	$(AS_GATE) $(GO) build -o bin/ ./cmd/onced ./cmd/onced-chaos

release: ## archives for four platforms and the clients' packages, in bin/release
	scripts/build/release.sh $(VERSION)

quick: ## the packages' tests without the slow ones; make lint has vet
	$(AS_GATE) $(GO) test -short ./...

test-packages:
	$(AS_GATE) $(GO) test ./...

test: test-packages ## also the real binary, the releases' data and the repository
	$(AS_GATE) $(GO) test -C test -count=1 -timeout 25m ./...

race:
	STEPS=race .ci/run go

# The pattern passes through the environment, so that neither make nor the shell reads its $ and |.
stress: export STRESS_TESTS := $(value TESTS)
stress: ## PACKAGES, or their TESTS, repeated under load, at least RUNS times and until their process was stopped STOPS times
	@$(AS_GATE) $(GO) build -o bin/ ./tools/stress && exec bin/stress -run "$$STRESS_TESTS" -runs=$(RUNS) -stops=$(STOPS) $(PACKAGES)

lint:
	$(AS_GATE) scripts/check/lint-go.sh vet
	@$(AS_GATE) bad=$$($(GO) tool gofumpt -l .) && test -z "$$bad" || { echo "not formatted, run: go tool gofumpt -w ."; echo "$$bad"; exit 1; }
	$(AS_GATE) scripts/check/lint-go.sh staticcheck

smoke: ## three processes, the leader killed under load, a rolling restart
	$(AS_GATE) scripts/check/named-tests.sh 'TestKillingTheLeaderLosesNoCommit TestRollingRestartFailsNoRequest' -C test ./e2e -count=1

mutants: ## each safeguard taken out, and the test that notices
	scripts/check/mutants.sh

fuzz: ## every fuzz target for FUZZTIME
	scripts/check/fuzz.sh $(FUZZTIME)

bench: bin/bench.txt ## every hot step once more, with its allocations, into bin/bench.txt

.PHONY: bin/bench.txt
bin/bench.txt:
	@mkdir -p bin
	$(GO) test -run '^$$' -bench '$(BENCH)' -benchtime $(BENCHTIME) -benchmem -count $(COUNT) $(BENCHED) | tee $@

bench-compare: ## the last bench beside the baseline, where benchstat sees a difference
	@test -s bin/bench.txt || { echo "nothing to compare yet, run: make bench"; exit 1; }
	@test -s $(BASELINE) || { echo "no baseline yet: before your change, run make bench-baseline"; exit 1; }
	$(GO) tool benchstat -ignore cpu $(BASELINE) bin/bench.txt

bench-baseline: bench ## the same, kept as the baseline of this machine
	cp bin/bench.txt $(BASELINE)

generate: ## fsm/fsmpb and cluster/peerpb from their .proto files, then the reference
	$(GO) build -o bin/protoc-gen-go google.golang.org/protobuf/cmd/protoc-gen-go
	protoc --plugin=bin/protoc-gen-go -I . --go_out=. --go_opt=paths=source_relative fsm/fsmpb/fsm.proto cluster/peerpb/peer.proto
	$(MAKE) reference

reference: ## docs/reference, from the code
	$(AS_GATE) $(GO) build -o bin/ ./cmd/onced
	$(AS_GATE) $(GO) run ./tools/reference bin/onced

ci:
	.ci/run
