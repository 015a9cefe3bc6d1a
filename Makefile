.DEFAULT_GOAL := help
.PHONY: help demo program test-binaries test-images test next-level agent-tests released test-slow
.PHONY: test-arm64 test-compose test-apps scenarios torture verify nightly sim model fuzz setup images build dist
.PHONY: package verified release client-macos publish ci advisories check lint rustdoc book fix bench soak

CARGO ?= cargo
NEXTEST_PROFILE := $(if $(CI),ci,default)
target := $(or $(CARGO_TARGET_DIR),target)
# nextest keeps its reports in the workspace, wherever cargo builds.
test_report := target/nextest/$(NEXTEST_PROFILE)/junit.xml
version = $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' Cargo.toml | head -n 1)
# For `pontoon version`. Not `--short`, whose length depends on the clone; and not of a repository that merely contains this folder.
export PONTOON_COMMIT := $(shell git --git-dir=.git rev-parse HEAD 2>/dev/null | cut -c1-8)
# One more than the cores, as many tests wait for containers, elections and timeouts.
test_threads := $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))

# The debug binary takes more than half of a lab's processor time, so compiling the other pays for a long run.
ifdef OPTIMIZED
export PONTOON_BIN := $(abspath $(target))/release/pontoon
test-slow test-compose test-apps torture real-apps scenarios: build
endif

help: ## this list
	@awk -F ':.*## ' '/^[a-z0-9-]+:.*## / { printf "%-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

demo: ## start a whole cluster in one process, deploy examples/guestbook; Ctrl-C ends it
	@hack/setup.sh
	@hack/demo.sh

# The binary for tests. Asked for with the smallest test of the workspace, everything has the features that it has in all tests, and is
# compiled once.
program = $(CARGO) build --locked --workspace --bin pontoon --test supervision

program:
	$(program)

# What nextest would compile.
test-binaries:
	$(CARGO) test --locked --workspace --no-run

test-images: setup
	@if docker version >/dev/null 2>&1; then images/build.sh; fi

# Tools and images mostly wait for the network and the disk, so the tests are compiled meanwhile.
test: ## set up what is missing and run every test that does not take long
	@hack/setup.sh
	@$(MAKE) --no-print-directory --jobs test-images test-binaries
	hack/check-tests.py
	hack/test-verify.py
	@rm -f $(test_report)
	$(CARGO) nextest run --locked --workspace --profile $(NEXTEST_PROFILE) --test-threads $(test_threads); \
		status=$$?; test -f $(test_report) && hack/skipped-tests.py $(test_report) && exit $$status

# The next build of the binary itself goes to the same place.
next-level: setup ## the binary as a later version would be, for the tests of upgrades
	$(program) --features pontoon-cli/next-level
	cp $(target)/debug/pontoon $(target)/debug/pontoon-next-level

# For testbed/tests/engines.rs.
agent-tests: test-binaries
	cp "$$($(CARGO) test --locked --workspace --no-run --message-format json | grep -F '/agent/tests/main.rs"' | \
		grep -o '"executable":"[^"]*' | cut -d'"' -f4)" $(target)/debug/agent-tests

# Needs the repository's history. It shares the compiled dependencies; the wrapper makes cargo keep its own crates apart from ours.
FROM ?= 1.1
commit_of_1.0 := 9fcff054
commit_of_1.1 := a4ae9b20
released_binaries := $(or $(XDG_CACHE_HOME),$(or $(HOME),/root)/.cache)/pontoon-released
released: $(addprefix $(released_binaries)/,$(commit_of_$(FROM))) ## an earlier version's binary: FROM=1.0 or 1.1
	@test -n "$<" || { echo "FROM must be 1.0 or 1.1, not '$(FROM)'" >&2; exit 2; }
	install -D $< $(target)/debug/pontoon-$(FROM)

# Built once for each commit.
$(released_binaries)/%:
	@git cat-file -e $* || { echo "this clone lacks the commit $*; git fetch --unshallow gets it" >&2; exit 1; }
	rm -rf $(target)/released && mkdir -p $(target)/released $(@D)
	git archive $* | tar -x -m -C $(target)/released
	cd $(target)/released && PONTOON_COMMIT=$* RUSTC_WORKSPACE_WRAPPER=/usr/bin/env \
		CARGO_TARGET_DIR=$(abspath $(target)) $(program)
	strip -o $@.new $(target)/debug/pontoon && mv $@.new $@

test-slow: test-images ## the long tests: journeys, scenarios, installations, upgrades; SLICE=0 to 11. Needs root
	hack/test-slow.sh $(SLICE)

test-arm64: ## the arm64 package on Debian's arm64 kernel in QEMU: all three roles serve an app. PACKAGE=FILE.deb takes one that is built
	hack/test-arm64.sh $(PACKAGE)

test-compose: ## the same compose files with Docker Compose and with Pontoon, comparing what the containers see; CASES=… runs only those
	$(program)
	python3 -Bu testbed/differential $(CASES)

test-apps: ## deploy and use apps of real frameworks; APPS=… runs only those. Needs micromamba
	@PONTOON_REQUIRE_DOCKER=1 hack/setup.sh
	images/build.sh
	$(program)
	python3 -Bum testbed.apps $(APPS)

torture: setup test-binaries ## faults from seeds on the whole product: SEEDS=1-10 FAULTS=30, MINUTES=N, SITES=3 or 5, RELEASED=BINARY, REAL_APPS=1. Needs root
	PONTOON_REQUIRE_DOCKER=1 PONTOON_REQUIRE_DISKS=1 PONTOON_TORTURE_SEEDS=$(or $(SEEDS),1-10) PONTOON_TORTURE_FAULTS=$(or $(FAULTS),30) \
		PONTOON_TORTURE_SITES=$(SITES) PONTOON_TORTURE_RELEASED=$(abspath $(RELEASED)) \
		PONTOON_TORTURE_REAL_APPS=$(REAL_APPS) PONTOON_TORTURE_MINUTES=$(MINUTES) \
		$(CARGO) nextest run --locked --workspace --profile torture --ignore-default-filter --no-capture -E 'test(=torture::seeds)'

real-apps: setup test-binaries ## five real apps on replicated volumes, in ten power losses and ten cuts each. Needs root
	PONTOON_REQUIRE_DOCKER=1 PONTOON_REQUIRE_DISKS=1 \
		$(CARGO) nextest run --locked --workspace --profile torture --ignore-default-filter --no-capture \
		-E 'test(/^real_apps::/)'

scenarios: setup test-binaries ## scenarios on shared clusters: SEED=N for their order, or ONLY=NAME,… Needs root
	PONTOON_REQUIRE_DOCKER=1 PONTOON_REQUIRE_DISKS=1 PONTOON_SCENARIO_SEED=$(SEED) PONTOON_SCENARIOS=$(ONLY) \
		$(CARGO) nextest run --locked --workspace --profile slow --ignore-default-filter --no-capture \
		-E 'package(pontoon-testbed) & test(/^scenarios::/)'

verify: ## all that a release needs, recorded for this commit; resumes after an interruption. Needs root
	hack/verify.py verify

nightly: ## the same way: more seeds and rounds, fuzzing, Wine, Ansible, arm64 and all languages
	hack/verify.py nightly

sim: ## thousands of simulated clusters: PONTOON_SIM_SEEDS=how many, or PONTOON_SIM_SEED=which one to replay
	PONTOON_SIM_SEEDS=$${PONTOON_SIM_SEEDS:-5000} $(CARGO) test --locked --profile sim -p pontoon-consensus --lib \
		simulation:: -- --nocapture --test-threads=1

model: ## a million random commands and faults on the core: PONTOON_MODEL_STEPS=how many, PONTOON_MODEL_SEED=the first
	PONTOON_MODEL_STEPS=$${PONTOON_MODEL_STEPS:-1000000} $(CARGO) test --locked --profile sim -p pontoon-core \
		--test it model:: -- --nocapture

fuzz: ## feed the balancer's parsers with whatever the fuzzer makes up, FUZZ_SECONDS each
	hack/fuzz.sh

setup: ## install what building and testing need, if it is missing
	@hack/setup.sh --tests

images: ## make the images that apps are built and run in, if their recipes changed
	images/build.sh

build: ## the release binary, target/release/pontoon
	$(CARGO) build --release --locked -p pontoon-cli --bin pontoon

# The level is that of the link step: at the CLI's own, it would inline nothing across the hot crates. packaging/build.sh has it too.
dist: ## the small binary for packages, target/dist/pontoon: takes longer
	@hack/setup.sh
	$(CARGO) rustc --profile dist --locked -p pontoon-cli --bin pontoon -- -C opt-level=2
	hack/check-budgets.py $(target)/dist/pontoon

package: ## Debian packages and archives for amd64 and arm64, into target/package
	@hack/setup.sh
	packaging/build.sh

verified:
	hack/verify.py passed

release: verified
release: ## a signed release, into target/publish: PONTOON_RELEASE_URL=… MINISIGN_KEY=FILE APT_KEY=FILE; PLATFORMS=amd64 builds less
	packaging/release.sh $(target)/publish $(PLATFORMS)

client-macos: ## on a Mac: the client for a release, into target/client: PONTOON_RELEASE_URL=… PONTOON_RELEASE_KEY=…
	packaging/client.sh $(target)/client macos

publish: ## upload that as a draft to GitHub, for the tag of this commit
	@test "$$(git describe --tags --exact-match)" = "v$(version)" || { echo "this commit needs the tag v$(version)" >&2; exit 1; }
	gh release create v$(version) --draft --verify-tag --notes "See CHANGELOG.md." $(target)/publish/*

ci: ## what CI runs; needs root
	.ci/run

advisories: ## known flaws of dependencies; fails if their database cannot be reached
	@hack/setup.sh --checks
	$(CARGO) deny --locked check advisories

check: lint rustdoc book ## lint, rustdoc and book; changes no file of the repository

lint: ## formatting, clippy, shellcheck, ruff, mypy, actionlint, guides, dependencies, budgets, ansible
	@hack/setup.sh --checks
	$(CARGO) fmt --all --check
	hack/check-scripts.sh
	python3 -Bm testbed.apps --check-guides
	$(CARGO) clippy --locked --workspace --all-targets --features pontoon-balancer/fuzzing -- -D warnings
	hack/check-dependencies.sh
	$(program)
	$(program) --message-format json | hack/check-budgets.py
	hack/check-ansible.sh

rustdoc: ## the documentation of the code, without a warning
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc --locked --workspace --no-deps --document-private-items

book: ## the manual as a searchable site, in target/book
	@hack/setup.sh --book
	hack/book.py $(target)/book

fix: ## format, and apply what clippy suggests
	$(CARGO) fmt --all
	$(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged

bench: dist ## every figure of benches/README.md
	PONTOON_BIN=$(abspath $(target))/dist/pontoon $(CARGO) run --profile dist --locked -p pontoon-benches

soak: dist ## an hour of everything at the same time through a balancer (PONTOON_SOAK_SECONDS): flat memory, no failed request
	PONTOON_BIN=$(abspath $(target))/dist/pontoon $(CARGO) run --profile dist --locked -p pontoon-benches -- soak
