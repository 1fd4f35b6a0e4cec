package api

import (
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits on the size of an app. [MaxInstances] limits its instances per node.
const (
	MaxServices = 50  // services per app
	maxSpecKeys = 200 // volumes, networks, files, configs or secret files per app
)

var (
	keyPattern    = regexp.MustCompile(`^[a-zA-Z0-9._-]+$`)
	sha256Pattern = regexp.MustCompile(`^[0-9a-f]{64}$`)
)

// Validate returns an [Invalid] error that starts with the path of the first
// invalid field. The error never quotes a value that [AppSpec.Redact] removes.
// A redacted spec is invalid.
func (s AppSpec) Validate() (err error) {
	v := validator{err: &err}
	v.check(!s.Redacted, "redacted", "this spec has no values; get a complete one with `beckon app export`")
	v.check(len(s.Services) >= 1 && len(s.Services) <= MaxServices,
		"services", "an app must have 1 to %d services", MaxServices)
	for name := range sortedMap(s.Services) {
		v.check(ValidServiceName(name), "services",
			"invalid name %q: use 1 to 63 letters, digits, -, _ or .", Truncate(name, 70))
	}
	validateKeys(v, "volumes", s.Volumes)
	validateKeys(v, "networks", s.Networks)
	validateKeys(v, "configs", s.Configs)
	validateKeys(v, "secret_files", s.SecretFiles)
	v.check(len(s.Files) <= maxSpecKeys, "files", "at most %d are allowed", maxSpecKeys)
	s.validateSize(v)
	if err != nil {
		return err // the remaining checks rely on bounded sizes and printable keys
	}

	s.validateFiles(v)
	s.Source.validate(v.at("source"))
	s.validateEngineResources(v)
	if s.validateRoutes(v); err != nil {
		return err
	}
	for name, service := range sortedMap(s.Services) {
		service.validate(v.at("services."+name), s)
	}
	s.validateConflicts(v)
	if err == nil {
		_, err = s.StartOrder()
	}
	return err
}

// validateSize checks that a [DeployResult] that lists every instance fits the
// size limit for command results.
func (s AppSpec) validateSize(v validator) {
	// JSON sizes of the parts of a DeployResult, excluding names and addresses.
	const perService, perInstance, perPort = 175, 300, 75
	var instances, size int
	for name, service := range sortedMap(s.Services) {
		replicas := service.ReplicaCount()
		v.at("services."+name).inRange("replicas", replicas, 0, MaxInstances)
		instances += replicas
		size += perService + len(name) + replicas*(perInstance+2*len(name))
		for _, p := range service.Ports {
			size += max(replicas, 1) * (perPort + len(p.HostIP))
		}
	}
	v.check(instances <= MaxInstances, "services",
		"%d instances per node exceed the maximum of %d", instances, MaxInstances)
	v.check(size <= MaxOutput-MaxMessage, "services",
		"too many published ports for one app; publish fewer, or use network_mode: host for a large range")
}

func (s AppSpec) validateFiles(v validator) {
	for key, source := range sortedMap(s.Files) {
		v.check(isRelativePath(key), "files", "key %q %s", Truncate(key, 100), relativePathMessage)
		for other := range s.Files {
			v.check(other == key || !PathContains(other, key), "files", "%q is inside another source", key)
		}
		v := v.at("files." + key)
		v.check(!source.SingleFile || source.Archive != nil, "archive", "required with single_file")
		v.check(!source.SingleFile || key != ".", "single_file", "the source . must be a directory")
		source.Archive.validate(v.at("archive"))
	}
	for field, file := range s.inlineFiles() {
		v.check(!file.KeepExisting || len(file.Content) == 0, field, "specify either content or keep_existing")
	}
}

// inlineFiles iterates over the configs and secret files by field path.
func (s AppSpec) inlineFiles() iter.Seq2[string, InlineFile] {
	files := map[string]InlineFile{}
	for key, file := range s.Configs {
		files["configs."+key] = file
	}
	for key, file := range s.SecretFiles {
		files["secret_files."+key] = file
	}
	return sortedMap(files)
}

func (a *Archive) validate(v validator) {
	if a == nil {
		return
	}
	v.check(isIdentifier(a.FileID, 64), "file_id", "must be the ID returned by the upload")
	v.check(a.SHA256 == "" || sha256Pattern.MatchString(a.SHA256), "sha256", "must be 64 lowercase hex digits")
	v.check(a.SizeBytes >= 0, "size_bytes", "must not be negative")
}

func (s AppSpec) validateEngineResources(v validator) {
	if s.Runtime() == RuntimeProcess {
		for _, field := range nonEmptyFieldsExcept(s, "services") {
			v.check(false, field, containersOnlyMessage)
		}
	}
	for key, volume := range sortedMap(s.Volumes) {
		v.at("volumes."+key).engineName("name", volume.Name)
	}
	for key, network := range sortedMap(s.Networks) {
		v := v.at("networks." + key)
		v.engineName("name", network.Name)
		for i, subnet := range network.Subnets {
			v := v.index("subnets", i)
			v.check(isCIDR(subnet.CIDR), "cidr", "invalid CIDR (example: 10.5.0.0/24)")
			v.check(subnet.IPRange == "" || isCIDR(subnet.IPRange), "ip_range", "invalid CIDR (example: 10.5.0.0/25)")
			v.address("gateway", subnet.Gateway)
		}
	}
}

// validateConflicts checks that no two services claim the same container name,
// static address or port.
func (s AppSpec) validateConflicts(v validator) {
	owners := map[string]string{} // service name by "FIELD=VALUE"
	var published []Port
	for name, service := range sortedMap(s.Services) {
		if service.ReplicaCount() == 0 {
			continue
		}
		v := v.at("services." + name)
		claim := func(field, value string) {
			owner := owners[field+"="+value]
			v.check(value == "" || owner == "", field, "already used by service %s", owner)
			owners[field+"="+value] = name
		}
		claim("container.name", service.Container.Name)
		for key, attachment := range sortedMap(service.Networks) {
			claim("networks."+key+".ipv4_address", attachment.IPv4Address)
			claim("networks."+key+".ipv6_address", attachment.IPv6Address)
		}
		for i, p := range service.Ports {
			// The engine ignores the ports of a container on the host network.
			if p.fixed() && service.Container.NetworkMode != "host" {
				v.index("ports", i).check(!slices.ContainsFunc(published, p.overlaps),
					"published", "port %d/%s is published more than once", p.Published, p.protocol())
				published = append(published, p)
			}
		}
	}
}

// validator records the first failed check of a value and its nested fields.
type validator struct {
	prefix string // field path with a trailing dot, or empty at the top level
	err    *error
}

// at returns a validator for the fields nested in field.
func (v validator) at(field string) validator { return validator{v.prefix + field + ".", v.err} }

// index returns a validator for element i of the list in field.
func (v validator) index(field string, i int) validator { return v.at(fmt.Sprintf("%s[%d]", field, i)) }

func (v validator) check(ok bool, field, format string, args ...any) {
	if !ok && *v.err == nil {
		*v.err = Errorf(Invalid, "%s%s: %s", v.prefix, field, fmt.Sprintf(format, args...))
	}
}

// idPattern matches IDs that are safe to use in file names, container names and SQL.
var idPattern = regexp.MustCompile(`^[a-z]{1,8}_[0-9a-z-]{1,50}$`)

func (v validator) id(field, id string) {
	v.check(idPattern.MatchString(id), field, "must be a valid ID")
}

func (v validator) optionalID(field, id string) {
	if id != "" {
		v.id(field, id)
	}
}

func (v validator) inRange(field string, n, lo, hi int) {
	v.check(n >= lo && n <= hi, field, "must be %d to %d", lo, hi)
}

// oneOf checks that value is empty or one of the allowed values.
func (v validator) oneOf(field, value string, allowed ...string) {
	v.check(value == "" || slices.Contains(allowed, value), field, "must be one of %s", strings.Join(allowed, ", "))
}

// address checks that value is empty or an IP address.
func (v validator) address(field, value string) {
	addr, err := netip.ParseAddr(value)
	v.check(value == "" || err == nil && addr.Zone() == "", field, "must be an IP address")
}

// engineName checks that value is empty or is a valid name for a Docker resource,
// such as a volume or network.
func (v validator) engineName(field, value string) {
	v.check(value == "" || isKey(value, 255), field, "use at most 255 letters, digits, -, _ or .")
}

// text checks that values can be encoded as JSON and passed to a process.
func (v validator) text(field string, values ...string) {
	for _, value := range values {
		v.check(utf8.ValidString(value) && !strings.ContainsRune(value, 0), field, "must be UTF-8 without NUL")
	}
}

// env checks environment variables. The error does not include an invalid name,
// which may be a misplaced NAME=VALUE pair that contains a secret.
func (v validator) env(field string, env map[string]string) {
	for name, value := range sortedMap(env) {
		v.check(name != "" && len(name) <= 255 && !strings.ContainsRune(name, '=') && isSingleLine(name),
			field, "variable names must be 1 to 255 bytes without = or control characters")
		v.text(field+"."+name, value)
	}
}

func validateKeys[V any](v validator, field string, m map[string]V) {
	v.check(len(m) <= maxSpecKeys, field, "at most %d are allowed", maxSpecKeys)
	for key := range sortedMap(m) {
		v.check(isKey(key, 128), field, "invalid key %q: use 1 to 128 letters, digits, -, _ or .", Truncate(key, 140))
	}
}

// ValidServiceName reports whether s is a valid service name: 1 to 63 letters,
// digits, "-", "_" or ".". Such a name is safe to use as a file name.
func ValidServiceName(s string) bool { return isKey(s, 63) }

func validateServiceNames(field string, names []string) (err error) {
	v := validator{err: &err}
	v.check(len(names) <= MaxServices, field, "at most %d are allowed", MaxServices)
	for _, name := range names {
		v.check(ValidServiceName(name), field, "invalid service name %q", Truncate(name, 70))
	}
	return err
}

// isKey reports whether s consists of 1 to limit letters, digits, "-", "_" or "."
// and is safe to use as a file name.
func isKey(s string, limit int) bool {
	return len(s) <= limit && keyPattern.MatchString(s) && s != "." && s != ".."
}

func isCIDR(s string) bool {
	_, err := netip.ParsePrefix(s)
	return err == nil
}

func isSingleLine(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

const (
	relativePathMessage = `must be a clean relative path without ".." or ":" (example: conf/app.ini)`
	absolutePathMessage = `must be a clean absolute path without ":" (example: /var/lib/data)`
)

// isMountPath reports whether s can be part of a mount. Colons are excluded
// because they would inject options into the engine's SOURCE:TARGET:OPTIONS.
func isMountPath(s string) bool {
	return len(s) <= 1024 && s == path.Clean(s) && isSingleLine(s) && !strings.ContainsRune(s, ':')
}

func isAbsolutePath(s string) bool { return isMountPath(s) && path.IsAbs(s) }

func isRelativePath(s string) bool { return isMountPath(s) && !path.IsAbs(s) && !PathContains("..", s) }

// sortedMap iterates over m in key order.
func sortedMap[V any](m map[string]V) iter.Seq2[string, V] {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}
