# Each target calls go or a script in scripts/. Run make to list the targets.

export GOTOOLCHAIN := go1.27.3

version := $(shell git describe --tags --always --dirty 2>/dev/null)
ldflags := -X github.com/beckon-fleet/beckon/internal/version.stamp=beckon-version:$(version):

.DEFAULT_GOAL := help
.PHONY: help demo demo-full demo-ha build release check fmt test test-full soak fuzz bench screenshots generate clean

help: ## List the targets
	@awk -F ': ## ' '/^[a-z-]+: ## / { printf "  make %-12s %s\n", $$1, $$2 }' $(firstword $(MAKEFILE_LIST))

demo: ## Start a server and an agent and deploy an app (DEMO_ONCE=1 exits after the deploy)
	@scripts/demo.sh

demo-full: ## Like demo, and then redeploy behind ingress under load (builds Caddy once)
	@DEMO_INGRESS=1 scripts/demo.sh

demo-ha: ## Like demo, with PostgreSQL, two servers and HAProxy, and then kill one server
	@DEMO_HA=1 scripts/demo.sh

build: ## Build the binaries into bin/
	CGO_ENABLED=0 go build -trimpath -ldflags '$(ldflags)' -o bin/ ./server/cmd/... ./agent/cmd/...

release: ## Build binaries, packages, images, chart and checksums into dist/ (VERSION, PLATFORMS)
	@rm -rf dist
	@CGO_ENABLED=0 go -C scripts/release run -trimpath . -version '$(VERSION)' -platforms '$(PLATFORMS)'

check: ## Run the linters and the vulnerability scan
	@scripts/check.sh

fmt: ## Format the Go code
	@scripts/check.sh --fix

test: ## Run unit, simulation and end-to-end tests with Docker and PostgreSQL
	@scripts/test.sh test

test-full: ## Run all tests, including the slow suites (SUITE=name runs only e2e/name; SUITE=unit, the rest)
	@scripts/test.sh test-full $(SUITE)

soak: ## Run tests with random seeds, load tests and fuzzing (SOAK_RUNS, SOAK_TIME, FUZZ_TIME)
	@scripts/test.sh soak

fuzz: ## Run each fuzz target for FUZZ_TIME (default: 1m)
	@scripts/fuzz.sh

bench: ## Run the benchmarks and update docs/performance.md (BENCH=GROUP runs a part)
	@BENCH_DOCS=1 scripts/bench.sh $(BENCH)

screenshots: ## Capture the console's pages (SCREENSHOTS=regexp selects some; SCREENSHOTS_DIR)
	@scripts/screenshots.sh

generate: ## Regenerate the OpenAPI documents and the CLI reference
	@go run ./schema/generate
	@go generate ./...

clean: ## Remove the build output
	rm -rf bin dist screenshots
