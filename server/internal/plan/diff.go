// Package plan compares revisions and predicts the effect of a deploy. It does
// no I/O.
package plan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// Snapshot is the content of a revision.
type Snapshot struct {
	Spec    api.AppSpec
	Digests map[string]string // image digests by service
	Images  map[string]string // images in the built-in registry, by service
	Secrets map[string]int64  // version of each secret set, by name
}

// Image returns a service's image reference, with its digest if that is known.
// A mirrored image is reported under its original name.
func (s Snapshot) Image(service string) string {
	if s.Spec.Services[service].Build != nil {
		return s.Images[service]
	}
	ref, digest := s.Spec.Services[service].Image, s.Digests[service]
	if digest == "" || strings.Contains(ref, "@") {
		return ref
	}
	return ref + "@" + digest
}

// Diff returns the changes between two snapshots, sorted by path. Unless
// showValues is set, it omits every value that [api.AppSpec.Redact] removes. It
// always omits the content of configs and secrets, and the IDs of uploads.
func Diff(from, to Snapshot, showValues bool) []api.Change {
	// An image that has yet to be built or mirrored cannot be compared.
	from.Digests = maps.Clone(from.Digests)
	maps.DeleteFunc(from.Digests, func(name, _ string) bool {
		return to.Spec.ProducesImage(name) && to.Digests[name] == ""
	})
	before, after := from.fields(showValues), to.fields(showValues)
	paths := slices.AppendSeq(slices.Collect(maps.Keys(before)), maps.Keys(after))
	slices.Sort(paths)
	changes := []api.Change{}
	for _, path := range slices.Compact(paths) {
		old, existed := before[path]
		next, exists := after[path]
		change := api.Change{Path: path, Op: "change", Redacted: old.hidden || next.hidden}
		switch {
		case !existed:
			change.Op = "add"
		case !exists:
			change.Op = "remove"
		case old.value == next.value:
			continue
		}
		if !change.Redacted && !old.upload && !next.upload {
			change.Old, change.New = old.value, next.value
		}
		changes = append(changes, change)
	}
	return changes
}

type field struct {
	value  string
	hidden bool
	upload bool // the value is a file ID, which means nothing to a reader
}

// fields returns the settings of a snapshot by dotted path, such as
// "services.web.image".
func (s Snapshot) fields(showValues bool) map[string]field {
	public := flattenSpec(s.Spec.Redact())
	fields := map[string]field{}
	for path, value := range flattenSpec(s.Spec) {
		content := strings.HasPrefix(path, "secret_files.") || strings.HasPrefix(path, "configs.")
		fields[path] = field{value: value, hidden: content || !showValues && public[path] != value}
	}
	renameUpload := func(path, idField string) {
		if id, ok := fields[path+idField]; ok {
			delete(fields, path+idField)
			fields[path] = field{value: id.value, upload: true}
		}
	}
	for key := range s.Spec.Files {
		renameUpload("files."+key, ".archive.file_id")
	}
	for name := range s.Spec.Services {
		renameUpload("services."+name+".archive", ".file_id")
		renameUpload("services."+name+".build.context", ".file_id")
	}
	for name := range s.Digests {
		fields["services."+name+".image"] = field{value: s.Image(name)}
	}
	for name, version := range s.Secrets {
		fields["secret_sets."+name] = field{value: fmt.Sprintf("version %d", version)}
	}
	return fields
}

func flattenSpec(spec api.AppSpec) map[string]string {
	// Uploads, routes, ports and mounts get a more readable form than their JSON.
	spec = spec.Clone()
	values := map[string]string{}
	for _, archive := range spec.Archives() {
		*archive = api.Archive{FileID: archive.FileID}
	}
	for _, r := range spec.Routes("") {
		values["services."+r.Service+".routes."+r.Key()] = describeRoute(r.Route)
	}
	for name, service := range spec.Services {
		var ports []string
		for _, p := range service.Ports {
			ports = append(ports, p.String())
		}
		if len(ports) > 0 {
			values["services."+name+".ports"] = strings.Join(ports, ", ")
		}
		for _, m := range service.Mounts {
			values["services."+name+".mounts."+m.Target] = describeMount(m)
		}
		service.Ports, service.Mounts, service.Routes = nil, nil, nil
		spec.Services[name] = service
	}
	if len(spec.Services) > 0 {
		flatten("", encode(spec), values)
	}
	return values
}

func describeMount(m api.Mount) string {
	options := map[string]string{}
	flatten("", encode(m), options)
	text := strings.TrimSpace(string(m.Type) + " " + m.Source)
	for _, key := range slices.Sorted(maps.Keys(options)) {
		if key != "type" && key != "source" && key != "target" {
			text += ", " + key + "=" + options[key]
		}
	}
	return text
}

// flatten adds the leaves of a JSON value to values. An array is one leaf.
func flatten(path string, data json.RawMessage, values map[string]string) {
	var object map[string]json.RawMessage
	var text string
	switch {
	case json.Unmarshal(data, &object) == nil && len(object) > 0:
		for key, value := range object {
			flatten(strings.TrimPrefix(path+"."+key, "."), value, values)
		}
	case json.Unmarshal(data, &text) == nil:
		values[path] = text
	default:
		values[path] = string(data)
	}
}

// encode returns the JSON form of part of a valid spec.
func encode(v any) []byte {
	var buf bytes.Buffer
	encoder := json.NewEncoder(&buf)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(v); err != nil {
		panic(err) // spec types are always encodable
	}
	return buf.Bytes()
}
