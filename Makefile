# All commands of the project. `make` or `make help` lists those with a `##` comment; none needs another one run before it.

# The interpreter of the environment; unless given, the quickest of python3 and the system's own.
PYTHON ?=
VENV ?= .venv
SEEDS ?= 0:200
SIZE = normal
PYTEST_ARGS ?=
# Tests that run at a time; a few that are chosen run one by one, without the cost of starting workers.
JOBS = 2
TEST_JOBS ?= $(if $(strip $(PYTEST_ARGS)),0,$(JOBS))
# tests/support/workers/scheduling.py has the groups and their order.
WORKERS = -n $(TEST_JOBS) --dist loadgroup --no-loadscope-reorder
# The folders of `make test`. All other tests are those of `make test-slow`.
QUICK := tests/smoke tests/unit
UP_ARGS ?=
VERSION = $(shell sed -n 's/^__version__.*"\(.*\)"$$/\1/p' quorate/__init__.py)
IMAGE ?= quorate:$(VERSION)
ENGINE = $(firstword $(foreach name,docker podman,$(shell $(name) info > /dev/null 2>&1 && echo $(name))))

BIN := $(VENV)/bin
INSTALLED := $(VENV)/.installed
CURRENT := $(VENV)/.current
GENERATED := $(VENV)/.generated
TESTABLE := $(VENV)/.testable
WITH_SQL := $(VENV)/.with-sql
SCHEMAS := $(wildcard proto/*.proto)

.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory
# Tests start hundreds of processes, and each takes twice as long without cached bytecode.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help venv proto run test test-part test-slow test-long lint types format bench chaos chaos-stretch containers damage upgrade tls switch-on audit console watching backups simulate fuzz conformance conformance-local permissions clients sample examples bench-local bench-sizes coverage-doc docs dist packages pythons kubernetes clean

help: ## list the commands
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-13s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "  .ci/changed --list names the tests for what you have changed."
	@echo "  PYTHON=python3.13 chooses the interpreter, VENV=dir the environment."

# What the cluster needs, and the protobuf code.
$(INSTALLED): pyproject.toml setup.py quorate/__init__.py
	@python=$(BIN)/python; test -x $$python || python=$(or $(PYTHON),$$(python3 deploy/choose_python.py)) && \
		$$python deploy/install.py $(VENV)
	@touch $(CURRENT) $(INSTALLED)

# The same with the code as the schemas are now.
$(CURRENT): $(INSTALLED) $(SCHEMAS)
	@test -z "$$(find $(SCHEMAS) -newer $(CURRENT) 2>&1)" || $(BIN)/python setup.py --quiet build_proto
	@touch $(CURRENT)

# That and what the quick tests need.
$(TESTABLE): $(INSTALLED) | $(CURRENT)
	@test $(GENERATED) -nt $(INSTALLED) || $(BIN)/python deploy/install.py $(VENV) --test
	@touch $(TESTABLE)

# That and all developers' tools: what the commands other than `run` and `test` need.
$(GENERATED): $(CURRENT)
	@test $(GENERATED) -nt $(INSTALLED) || $(BIN)/python deploy/install.py $(VENV) --tools
	@touch $(GENERATED)

# That and the extra `sql`, which is large, and which only slow tests need.
$(WITH_SQL): $(INSTALLED) | $(GENERATED)
	@$(BIN)/python deploy/install.py $(VENV) --extra sql
	@touch $(WITH_SQL)

# Create the environment and install everything into it, developers' tools too
venv: $(GENERATED)
	@:
# Generate the protobuf code (done by every other command too)
proto: $(CURRENT)
	@:

run: $(CURRENT) ## start a local three-zone cluster in the foreground; UP_ARGS='--http-port 0 ...'
	@exec $(BIN)/quorate up $(UP_ARGS)

test: $(if $(strip $(PYTEST_ARGS)),$(GENERATED),$(TESTABLE)) ## run the quick tests, or any with PYTEST_ARGS='tests/local -k name'
	@$(BIN)/python -m pytest -q $(WORKERS) $(or $(strip $(PYTEST_ARGS)),$(QUICK))

# Many slow tests wait for clusters, so three at a time fill two cores.
test-part test-slow: JOBS = 3

# Run all tests of one part of the gates (tests/gates/selection.py), without the record of passes; PART=NAME
test-part: $(GENERATED) $(WITH_SQL)
	@$(BIN)/python -m pytest -q $(WORKERS) --durations=20 --part=$(PART) $(PYTEST_ARGS)

# Timed tests run alone.
test-slow: $(GENERATED) $(WITH_SQL) ## run all other tests: processes, faults, the browser; after .ci/install-tools
	@$(if $(strip $(PYTEST_ARGS)),:,$(BIN)/python -m pytest -q -m timed $$(grep -rl --include 'test_*.py' mark.timed tests))
	@$(BIN)/python -m pytest -q $(WORKERS) --durations=20 $(QUICK:%=--ignore=%) $(or $(strip $(PYTEST_ARGS)),-m 'not timed')
	@$(BIN)/python -m tests.support.not_run

# Run the tests that test-slow leaves out (tests/support/long_tests.py)
test-long: $(GENERATED)
	@$(BIN)/python -m pytest -q --long -m long $(PYTEST_ARGS)

lint: $(GENERATED) ## check style, formatting, import layers, sizes and calls on files
	@$(BIN)/ruff check --quiet .
	@$(BIN)/ruff format --quiet --check --diff .
	@$(BIN)/lint-imports --no-logo > $(VENV)/lint-imports.log || { cat $(VENV)/lint-imports.log; exit 1; }
	@$(BIN)/python -m tests.file_sizes
	@$(BIN)/python -m tests.file_calls
	@echo "lint: clean"

types: $(GENERATED) ## check types with mypy --strict
	@$(BIN)/mypy

format: $(GENERATED) ## rewrite the code in the project's format
	@$(BIN)/ruff check --quiet --fix-only .
	@$(BIN)/ruff format --quiet .

# tests/bench/__main__.py has the parts of these two, and the variables that add flags to each: BENCH_ARGS and others.
bench: $(GENERATED) ## measure a cluster beside its peers; SIZE=small|normal|full
	@$(BIN)/python -m tests.bench standard $(SIZE)

# Measure nodes that hold 10 GB and clusters of many nodes; SIZE=small|normal|full
bench-sizes: $(GENERATED)
	@$(BIN)/python -m tests.bench large $(SIZE)

chaos: $(GENERATED) ## break a real cluster under load; CHAOS_ARGS=--help
	@$(BIN)/python -m tests.chaos $(CHAOS_ARGS)

# Break three distant regions with strong tables under load, and convert a table; CHAOS_ARGS='--seconds 1200'
chaos-stretch: $(GENERATED)
	@$(BIN)/python -m tests.chaos.stretch $(CHAOS_ARGS)

# Build the image, run the compose deployment on a real engine, break it; CONTAINERS_ARGS='--help'
containers: $(GENERATED)
	@$(BIN)/python -m tests.containers $(CONTAINERS_ARGS)

# Run the manifests on a Kubernetes for tests, upgrade and break them; KUBERNETES_ARGS='--help'
kubernetes: $(GENERATED)
	@$(BIN)/python -m tests.kubernetes $(KUBERNETES_ARGS)

# Damage the files of a storage node in every place, see that it is noticed; DAMAGE_ARGS='--help'
damage: $(GENERATED)
	@$(BIN)/python -m tests.damage $(DAMAGE_ARGS)

upgrade: $(GENERATED) ## upgrade a cluster of 1.0.0rc3 under load; UPGRADE_ARGS=--help
	@$(BIN)/python -m tests.upgrade $(UPGRADE_ARGS)

# Sessions for the AWS CLI, and an audit trail in a table, on a cluster with two routers
audit: $(GENERATED)
	@$(BIN)/pytest -qs tests/cluster/access/test_audit.py

# Use the console in a real browser; needs `chromium` and `soffice` on the PATH
console: $(GENERATED)
	@$(BIN)/pytest -q tests/browser $(PYTEST_ARGS)

# Metrics, advice, traces, dashboards and alarms on real clusters (15 minutes); after .ci/install-tools
watching: $(GENERATED)
	@$(BIN)/pytest -qs --long tests/cluster/monitoring $(PYTEST_ARGS)
	@$(BIN)/python -m tests.bench.resources.cloudwatch_queries
	@$(BIN)/python -m tests.bench.resources.alarm_delay

# Backups, exports and imports on S3 servers and under faults; after .ci/install-tools
backups: $(GENERATED)
	@$(BIN)/pytest -qs --long tests/*/backups tests/contracts/test_s3_stores.py $(PYTEST_ARGS)

# Close a cluster with old data and rotate its keys under load; regions that enforce; keys under faults
switch-on: $(GENERATED)
	@$(BIN)/pytest -qs tests/upgrade/test_switching_on.py
	@$(BIN)/python -m tests.unit.admin.access.world 0:500

# Bring a plain cluster of 1.0.0rc3 to TLS under load, then rotate certificates and CA
tls: $(GENERATED)
	@$(BIN)/python -m tests.upgrade.tls

simulate: $(GENERATED) ## run every simulator under faults; SEEDS=from:to, or new seeds for MINUTES=N
	@$(BIN)/python -m $(if $(MINUTES),tests.simulation.campaigns $(MINUTES) $(SIMULATE_ARGS),tests.simulation all --seeds $(SEEDS))

# Break requests of every operation and send them; FUZZ_ARGS='--seconds 600' (--help tells more)
fuzz: $(GENERATED)
	@$(BIN)/python -m tests.fuzz $(FUZZ_ARGS)
	@$(BIN)/python -m tests.fuzz.dax 0 100000

conformance: $(GENERATED) ## run the conformance corpus; ENDPOINT=http://host:port names another server
	@$(BIN)/python -m pytest -q tests/conformance $(if $(ENDPOINT),--endpoint $(ENDPOINT)) $(if $(GRPC),--grpc-endpoint $(GRPC)) $(PYTEST_ARGS)

# Run the corpus on `quorate local`
conformance-local: $(GENERATED)
	@$(BIN)/python -m pytest -q tests/conformance --local $(PYTEST_ARGS)

# Plant bugs in authorisation, and run the corpus under a policy that reads every condition key
permissions: $(GENERATED)
	@$(BIN)/python -m pytest -q tests/local/permissions/test_planted_bugs.py tests/local/permissions/test_whole_corpus.py $(PYTEST_ARGS)

# Run SDKs, mappers and tools of others against a cluster; CLIENTS_ARGS='--help' (some need node and npm, or terraform)
clients: $(GENERATED)
	@$(BIN)/python -m tests.clients $(CLIENTS_ARGS)

# Run the sample application's tests 200 times, shuffled, on four workers; SAMPLE_ARGS='--help'
sample: $(GENERATED)
	@$(BIN)/python -m tests.local.testing.repeat $(SAMPLE_ARGS)

# Build the image, run the examples for Testcontainers, compose and GitHub Actions; EXAMPLES_ARGS='--help'
examples: $(GENERATED)
	@$(BIN)/python -m tests.containers.examples $(EXAMPLES_ARGS)

# Measure `quorate local` beside dynalite, moto and DynamoDB Local, if installed; BENCH_ARGS='--help'
bench-local: $(GENERATED)
	@$(BIN)/python -m tests.bench.local $(BENCH_ARGS)

coverage-doc: $(GENERATED) ## regenerate the pages on API coverage, commands and settings
	@$(BIN)/python docs/api_coverage.py
	@$(BIN)/python -m docs.commands_reference
	@$(BIN)/python -m docs.settings_table

# The generator of the site has an environment of its own, so that no other command installs it.
DOCS_ENV := build/docs-env
$(DOCS_ENV)/.installed: docs/site/requirements.txt
	@echo "installing the generator of the site into $(DOCS_ENV)"
	@$(or $(PYTHON),$$(python3 deploy/choose_python.py)) -m venv --clear $(DOCS_ENV)
	@$(DOCS_ENV)/bin/python -m pip install --quiet --disable-pip-version-check --requirement $<
	@touch $@

docs: $(DOCS_ENV)/.installed ## build the manual as a site in build/site/html, and check its links
	@$(DOCS_ENV)/bin/python docs/site/prepare.py
	@$(DOCS_ENV)/bin/zensical build --strict --config-file build/site/zensical.yml

dist: $(GENERATED) ## build the wheel, the source distribution and the image
	@rm -rf dist
	@$(BIN)/python -m build --no-isolation --outdir dist . > $(VENV)/build.log 2>&1 || { cat $(VENV)/build.log; exit 1; }
	@rm -rf quorate.egg-info  # pytest would take all packages that it lists for a plugin's, and rewrite them
	@$(BIN)/uv tool run --quiet twine check --strict dist/*
	@if [ -n "$(ENGINE)" ]; then $(ENGINE) build $(IMAGE_ARGS) --file deploy/Dockerfile --tag $(IMAGE) .; \
		else echo "no image: neither docker nor podman answers"; fi

# Install what `dist` builds, and the git URL, beside others, use and remove it (minutes); PACKAGES_ARGS='--help'
packages: dist
	@$(BIN)/python -m tests.packaging $(if $(ENGINE),--image $(ENGINE) $(IMAGE)) $(PACKAGES_ARGS)

# Install on Python 3.11 to 3.15 without a compiler, run the corpus and a cluster; needs micromamba; PYTHONS_ARGS='--help'
pythons: $(GENERATED)
	@$(BIN)/python -m tests.packaging.pythons $(PYTHONS_ARGS)

clean: ## remove the environment and build output, but no data
	@rm -rf $(VENV) build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache
	@rm -f proto/*_pb2.py proto/*_pb2.pyi proto/*_pb2_grpc.py quorate/dynamodb_pb2*
	@find . -name __pycache__ -type d -prune -exec rm -rf {} +
