#!/usr/bin/env bash
# Installs what a make target needs, if it is missing, and logs what it installs.
#
#   scripts/setup.sh demo|demo-full|demo-ha|check|test|test-full [SUITE]|soak|bench|screenshots
set -euo pipefail
# shellcheck source=scripts/env.sh
source "$(dirname "${BASH_SOURCE[0]}")/env.sh"

# docker_ready reports whether the current user can reach a Docker daemon.
docker_ready() { have docker && timeout 10 docker version --format '{{.Server.Version}}' >/dev/null 2>&1; }

# wait_docker waits up to 30 seconds for the daemon to respond to root.
wait_docker() {
	local end=$((SECONDS + 30))
	until as_root timeout 10 docker version >/dev/null 2>&1; do
		((SECONDS < end)) || return 1
		sleep 0.3
	done
}

# need_packages takes BINARY=PACKAGE pairs and installs the packages whose
# binary is missing. BINARY is a command name or a path.
need_packages() {
	local pair missing=()
	for pair in "$@"; do
		have "${pair%%=*}" || [[ -e ${pair%%=*} ]] || missing+=("${pair#*=}")
	done
	((${#missing[@]})) || return 0
	install "${missing[@]}"
}

# install installs Debian packages, or exits with the list if it cannot.
install() {
	if ! have apt-get || ! can_be_root; then
		die "missing packages: $* (automatic installation requires apt-get and root or sudo)"
	fi
	log "installing: $*"
	local log
	log=$(mktemp)
	if ! { as_root apt-get -qq update &&
		as_root env DEBIAN_FRONTEND=noninteractive \
			apt-get -qq install -y --no-install-recommends "$@"; } >"$log" 2>&1; then
		tail -n 20 "$log" >&2
		rm -f "$log"
		die "apt-get could not install: $*"
	fi
	rm -f "$log"
}

# need_go requires a Go version that can download the pinned toolchain.
need_go() {
	have go || die "Go is not installed: install Go 1.21 or newer (https://go.dev/doc/install)"
	local found # queried outside the module, whose go.mod an old Go cannot parse
	found=$(cd / && GOTOOLCHAIN=local go env GOVERSION 2>/dev/null) || found=""
	[[ $found =~ ^go1\.([0-9]+) && ${BASH_REMATCH[1]} -ge 21 ]] ||
		die "this Go (${found:-older than 1.19}) is too old to fetch $GOTOOLCHAIN:" \
			"install Go 1.21 or newer (https://go.dev/doc/install)"
	need_packages /etc/ssl/certs/ca-certificates.crt=ca-certificates
	go version >/dev/null || die "cannot download $GOTOOLCHAIN: check GOPROXY and GOFLAGS"
}

# need_sshd installs OpenSSH. The tests start their own sshd, so the marker
# file prevents Debian from starting the system service.
need_sshd() {
	[[ -e /usr/sbin/sshd ]] && return
	if can_be_root; then as_root mkdir -p /etc/ssh && as_root touch /etc/ssh/sshd_not_to_be_run; fi
	install openssh-server
}

# need_proxies installs the proxies under test.
need_proxies() {
	need_packages ip=iproute2 nsenter=util-linux mitmdump=mitmproxy /usr/sbin/apache2=apache2-bin
	local name missing=()
	for name in squid tinyproxy microsocks haproxy nginx caddy; do # package and binary name
		[[ -e /usr/sbin/$name || -e /usr/bin/$name ]] || missing+=("$name")
	done
	[[ -e /usr/lib/nginx/modules/ngx_stream_module.so ]] || missing+=(libnginx-mod-stream)
	((${#missing[@]})) || return 0
	install_without_starting "${missing[@]}"
}

# install_without_starting is like install, but a temporary policy-rc.d prevents
# Debian from starting the packages' services.
install_without_starting() {
	local policy=/usr/sbin/policy-rc.d
	if [[ -e $policy ]] || ! can_be_root; then
		install "$@"
		return
	fi
	printf '#!/bin/sh\nexit 101\n' | as_root tee "$policy" >/dev/null
	as_root chmod 755 "$policy"
	local failed=0
	(install "$@") || failed=1
	as_root rm -f "$policy"
	return "$failed"
}

# need_docker installs and starts Docker. If that fails, it warns and
# continues.
need_docker() {
	docker_ready && return
	if [[ -n ${DOCKER_HOST:-} ]]; then
		warn_no_docker "no daemon responds at DOCKER_HOST=$DOCKER_HOST"
		return
	fi
	if ! can_be_root; then
		warn_no_docker "the daemon is not running, and starting it requires root or sudo"
		return
	fi
	# Use a subshell because install exits on failure.
	if ! have docker && ! (install_docker); then
		warn_no_docker "installation failed"
		return
	fi
	if ! as_root timeout 10 docker version >/dev/null 2>&1 && ! start_docker; then
		warn_no_docker "the daemon failed to start (it cannot run in an unprivileged container)"
		return
	fi
	docker_ready || grant_socket_access ||
		warn_no_docker "permission denied; add this user to the docker group and log in again"
}

# install_docker installs the daemon and the CLI, which is a separate package
# on newer Debian releases. The daemon needs apparmor if the kernel enables it.
install_docker() {
	install docker.io apparmor
	have docker || install docker-cli
}

# start_docker starts the Docker service, falling back to a background dockerd
# on machines without a service manager.
start_docker() {
	log "starting Docker: service docker start"
	as_root service docker start >/dev/null 2>&1 && wait_docker && return
	as_root sh -c 'command -v dockerd' >/dev/null || return 1
	local log=/var/log/beckon-dockerd.log
	log "the service did not start; running dockerd in the background (log: $log)"
	as_root sh -c "setsid dockerd >$log 2>&1 </dev/null &"
	wait_docker
}

# grant_socket_access grants the current user access to the Docker socket. Unlike
# membership in the docker group, this lasts only until the daemon restarts.
grant_socket_access() {
	[[ -S /var/run/docker.sock ]] || return 1
	log "granting $(id -un) access to the Docker socket until the daemon restarts"
	have setfacl || (install acl) || return 1
	as_root setfacl -m "u:$(id -u):rw" /var/run/docker.sock && docker_ready
}

# warn_no_docker logs why Docker is unavailable and what that affects.
warn_no_docker() {
	log "Docker is unavailable: $*"
	log "Docker tests will be skipped (or fail with BECKON_CI=1), and the demo will run its app as a process"
}

# need_postgres_server installs PostgreSQL for scripts/postgres.sh.
need_postgres_server() {
	"$root/scripts/postgres.sh" installed || need_packages /usr/lib/postgresql=postgresql
}

need_haproxy() { [[ -e /usr/sbin/haproxy ]] || install_without_starting haproxy; }

# need_test_basics installs what make test needs. The race detector needs gcc.
need_test_basics() {
	need_packages gcc=gcc /usr/include/stdlib.h=libc6-dev curl=curl jq=jq openssl=openssl git=git
	need_postgres_server
	need_docker
	need_packages ip=iproute2 nsenter=util-linux tini=tini /usr/sbin/iptables=iptables /usr/sbin/nft=nftables
	need_app_images
}

# debian_archive prints the URL of the Debian archive that apt is configured for.
debian_archive() {
	# shellcheck disable=SC2016 # apt expands the variable
	apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}

# find_archive sets archive to the URL of the Debian archive to download from.
find_archive() {
	[[ -n ${DEBIAN_MIRROR:-$(debian_archive)} ]] || as_root apt-get -qq update
	archive=${DEBIAN_MIRROR:-$(debian_archive)}
	[[ -n $archive ]] || die "apt has no Debian archive: set DEBIAN_MIRROR to the URL of one"
}

# need_unpacked NAME RELEASE PACKAGE... unpacks the packages of a Debian release
# into the directory NAME of the test cache, without installing them. If
# with_libraries is set, it also unpacks the C and Node.js libraries that they
# depend on, except for the large ones that belong to LLVM and Perl, and the kernel
# that a linux-image metapackage refers to.
need_unpacked() {
	local dir=$cache/packages/$1 release=$2
	shift 2
	[[ ! -d $dir ]] || return 0
	local keyring=/usr/share/keyrings/debian-archive-keyring.gpg work archive deb
	need_packages "$keyring=debian-archive-keyring"
	find_archive
	log "unpacking from Debian $release into $dir: $*"
	mkdir -p "${dir%/*}"
	work=$(mktemp -d "$dir.XXXXXX")
	mkdir -p "$work/lists/partial" "$work/root"
	echo "deb [signed-by=$keyring] $archive $release main" >"$work/sources.list"
	local apt=(apt-get -qq -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=/dev/null
		-o "Dir::State::Lists=$work/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$work"
		-o Acquire::Languages=none -o "APT::Sandbox::User=$(id -un)")
	"${apt[@]}" update || die "cannot list the packages of Debian $release"
	local libraries=()
	if [[ -n ${with_libraries:-} ]]; then
		mapfile -t libraries < <("${apt[@]}" install --simulate --no-install-recommends "$@" |
			awk '$1 == "Inst" && $2 ~ /^(z?lib|node-|linux-image-[0-9])/ && $2 !~ /llvm|z3|perl/ { print $2 }')
	fi
	(cd "$work" && "${apt[@]}" download "$@" "${libraries[@]}") || die "cannot download: $*"
	for deb in "$work"/*.deb; do dpkg -x "$deb" "$work/root"; done
	mv "$work/root" "$dir"
	rm -rf "$work"
}

# need_systemd_image builds the root file system of a minimal Debian machine:
# the essential packages, systemd and curl.
need_systemd_image() {
	local image=$cache/images/systemd-bookworm.tar archive
	[[ ! -e $image ]] || return 0
	need_packages mmdebstrap=mmdebstrap /usr/share/keyrings/debian-archive-keyring.gpg=debian-archive-keyring
	find_archive
	log "building $image (this takes a few minutes, once)"
	mkdir -p "${image%/*}"
	as_root mmdebstrap --quiet --variant=essential --include=systemd,curl --format=tar \
		--dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
		bookworm - "$archive" >"$image.$$" || {
		rm -f "$image.$$"
		die "mmdebstrap could not build $image"
	}
	mv "$image.$$" "$image"
}

# need_machine_docker provides a Docker Engine that runs in the systemd image: the host's
# engine on Debian 12, and otherwise one unpacked from Debian 12's packages.
need_machine_docker() {
	if grep -qs '^12[.]' /etc/debian_version && [[ -e /usr/sbin/dockerd ]]; then return; fi
	with_libraries=1 need_unpacked docker20 bookworm docker.io containerd runc tini iptables
}

# need_app_images installs the software from which the app tests build images.
need_app_images() {
	need_packages busybox=busybox redis-cli=redis-tools
	[[ -e /usr/sbin/nginx ]] || install_without_starting nginx
}

# need_compose provides Docker Compose v2, which Debian 12 lacks.
need_compose() { need_unpacked compose trixie docker-compose; }

# need_postgres VERSION RELEASE provides the files for a PostgreSQL image, unless
# that version is installed.
need_postgres() {
	[[ ! -e /usr/lib/postgresql/$1/bin/postgres ]] || return 0
	with_libraries=1 need_unpacked "postgres$1" "$2" "postgresql-$1" "postgresql-client-$1" libc-bin
}

# need_qemu provides a virtual machine in which to test the kernel's WireGuard module.
need_qemu() {
	[[ $(uname -m) == x86_64 ]] || return 0
	with_libraries=1 need_unpacked qemu bookworm \
		qemu-system-x86 qemu-system-common qemu-system-data seabios busybox-static linux-image-cloud-amd64
}

# need_tools MODULE DIR [FLAG...] builds the tools of a Go module in scripts into
# DIR, unless they are cached.
need_tools() {
	local module=$root/scripts/$1 dir=$2
	shift 2
	! cmp -s "$module/go.mod" "$dir/go.mod" || return 0
	log "building the tools of $module into $dir (this takes a few minutes, once)"
	CGO_ENABLED=0 GOBIN=$dir go -C "$module" install -trimpath "$@" tool
	cp "$module/go.mod" "$dir/go.mod"
}

# need_ingress_tools builds Caddy and the ACME test server Pebble. Debian's Caddy
# is too old.
need_ingress_tools() { need_tools ingresstools "$ingress_tools" -tags=nobadger,nomysql,nopgx; }

# need_helm builds Helm, which Debian lacks.
need_helm() { need_tools helm "$cache/helm"; }

# need_suite installs the additional packages of one suite in e2e.
need_suite() {
	case $1 in
	app)
		need_compose
		need_unpacked docker26 trixie docker.io
		need_packages podman=podman /usr/lib/podman/netavark=netavark /usr/lib/podman/aardvark-dns=aardvark-dns
		;;
	build)
		with_libraries=1 need_unpacked nodejs bookworm nodejs npm
		need_unpacked docker26 trixie docker.io
		need_packages pgrep=procps
		need_ingress_tools
		;;
	compat | mesh) need_ingress_tools ;;
	console) need_packages chromium=chromium ;;
	database)
		need_postgres 15 bookworm
		need_postgres 17 trixie
		need_ingress_tools
		need_tools s3server "$cache/s3server"
		;;
	ha)
		need_haproxy
		need_suite console # scripts/test.sh repeats tests of these suites on two servers
		need_suite database
		;;
	ingress)
		need_packages /sbin/setcap=libcap2-bin
		need_ingress_tools
		;;
	install)
		need_systemd_image
		need_unpacked docker26 trixie docker.io
		need_ingress_tools
		need_helm
		;;
	journey)
		need_systemd_image
		need_machine_docker
		need_ingress_tools
		[[ -e /usr/sbin/squid ]] || install_without_starting squid
		;;
	kube)
		need_helm
		need_haproxy
		;;
	proxy) need_proxies ;;
	security)
		need_sshd
		need_packages testssl=testssl.sh
		;;
	cli) need_packages mitmdump=mitmproxy tmux=tmux zsh=zsh fish=fish ;;
	docs)
		/usr/bin/python3 -c 'import argon2, cryptography' 2>/dev/null ||
			install python3-cryptography python3-argon2
		;;
	esac
}

main() {
	need_go
	case ${1:-test} in
	demo)
		need_packages curl=curl jq=jq
		[[ ${DEMO_RUNTIME:-docker} != docker ]] || need_docker
		;;
	demo-full)
		need_packages hey=hey
		need_ingress_tools
		;;
	demo-ha)
		need_postgres_server
		need_haproxy
		;;
	test)
		need_test_basics
		need_suite console
		;;
	test-full)
		need_test_basics
		if [[ ${2:-unit} != unit ]]; then
			need_suite "$2"
		else # the Go packages outside the e2e suites need software from many of those suites
			local suite
			for suite in "$root"/e2e/*; do need_suite "${suite##*/}"; done
			need_qemu
		fi
		;;
	soak)
		need_test_basics
		need_proxies
		;;
	bench)
		need_test_basics
		need_compose
		need_packages wrk=wrk
		have docker-registry || install_without_starting docker-registry
		need_ingress_tools
		;;
	screenshots)
		need_suite console
		need_packages /usr/share/fonts/opentype/inter=fonts-inter
		;;
	check)
		need_packages shellcheck=shellcheck
		;;
	*)
		die "unknown target \"$1\" (must be demo, demo-full, demo-ha, check, test, test-full, soak, bench or screenshots)"
		;;
	esac
}

main "$@"
