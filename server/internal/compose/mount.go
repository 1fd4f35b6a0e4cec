package compose

import (
	"cmp"
	"fmt"
	"iter"
	"path"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/paths"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/beckon-fleet/beckon/api"
)

// mounts converts a service's volumes, configs and secrets. at is the service's key path
// in the Compose file, for use in messages.
func (c *converter) mounts(at string, s types.ServiceConfig) (mounts []api.Mount) {
	for i, v := range s.Volumes {
		mounts = append(mounts, c.volumeMount(fmt.Sprintf("%s.volumes[%d]", at, i), v))
	}
	for _, ref := range s.Configs {
		mounts = append(mounts,
			c.inlineMount(at+".configs", api.MountConfig, "/", types.FileReferenceConfig(ref)))
	}
	for _, ref := range s.Secrets {
		mounts = append(mounts,
			c.inlineMount(at+".secrets", api.MountSecret, "/run/secrets", types.FileReferenceConfig(ref)))
	}
	return mounts
}

func (c *converter) volumeMount(at string, v types.ServiceVolumeConfig) api.Mount {
	bind, volume, tmpfs := deref(v.Bind), deref(v.Volume), deref(v.Tmpfs)
	m := api.Mount{
		Type: api.MountType(v.Type), Source: v.Source, Target: path.Clean(v.Target),
		ReadOnly: v.ReadOnly, NoCopy: volume.NoCopy, Subpath: volume.Subpath,
		SELinux: bind.SELinux, SizeBytes: int64(tmpfs.Size),
	}
	if m.Subpath != "" {
		m.Subpath = path.Clean(m.Subpath)
	}
	if tmpfs.Mode != 0 {
		m.Mode = new(int(tmpfs.Mode))
	}
	switch v.Type {
	case types.VolumeTypeVolume, types.VolumeTypeTmpfs:
		if bind.Propagation != "" {
			c.warn(at, "ignored: propagation does not apply to a %s", v.Type)
		}
		return m
	case types.VolumeTypeBind:
		m.Propagation = bind.Propagation
	default:
		c.refuse(at+".type", "%s mounts are not supported; use volume, bind or tmpfs", v.Type)
		return m
	}
	switch {
	case v.Source == "" || paths.IsWindowsAbs(v.Source):
		c.refuse(at, "the source must be a relative path or an absolute path on a Linux node")
	case path.IsAbs(v.Source) && !strings.HasPrefix(v.Source, homeMarker):
		m.Source, m.CreateHostPath = path.Clean(v.Source), bool(bind.CreateHostPath)
		if c.allowsLocalFiles() && strings.HasPrefix(m.Source+"/", c.dir+"/") {
			c.warn(at, "%s is a path on the node; to upload it, use a relative path", m.Source)
		}
	default:
		m.Type = api.MountFile
		m.Source = c.addBindSource(at, v.Source, v.Bind != nil && !bool(bind.CreateHostPath))
	}
	return m
}

// inlineMount converts the mount of a config or secret, whose content is stored
// inline in the spec. A relative target is resolved against dir.
func (c *converter) inlineMount(
	at string, kind api.MountType, dir string, ref types.FileReferenceConfig,
) api.Mount {
	id := func(text string) *int {
		if text == "" {
			return nil
		}
		n, err := strconv.Atoi(text)
		if err != nil {
			c.refuse(at, "uid and gid must be numeric")
		}
		return &n
	}
	m := api.Mount{
		Type: kind, Source: ref.Source, Target: containerPath(dir, cmp.Or(ref.Target, ref.Source)),
		UID: id(ref.UID), GID: id(ref.GID),
	}
	if ref.Mode != nil {
		m.Mode = new(int(*ref.Mode))
	}
	return m
}

// containerPath returns the clean path of target, which may be relative to dir.
func containerPath(dir, target string) string {
	if path.IsAbs(target) {
		return path.Clean(target)
	}
	return path.Join(dir, target)
}

// mountsOf yields the spec's mounts of one type.
func mountsOf(spec api.AppSpec, kind api.MountType) iter.Seq[*api.Mount] {
	return func(yield func(*api.Mount) bool) {
		for _, s := range spec.Services {
			for i := range s.Mounts {
				if s.Mounts[i].Type == kind && !yield(&s.Mounts[i]) {
					return
				}
			}
		}
	}
}

// inlineFiles converts the configs or secrets that services mount or use in builds.
func (c *converter) inlineFiles(
	section string, kind api.MountType, model map[string]any,
) map[string]api.InlineFile {
	files, executable := map[string]api.InlineFile{}, map[string]bool{}
	for key := range usedKeys(c.spec, kind) {
		at := section + "." + key
		if raw, ok := asMap(model[section])[key]; ok {
			files[key], executable[key] = c.inlineFile(at, asMap(raw))
		} else {
			c.refuse(at, "used by a service but not defined")
		}
	}
	for m := range mountsOf(c.spec, kind) {
		// Docker Compose mounts the original file, so scripts stay executable.
		if executable[m.Source] && m.Mode == nil {
			m.Mode = new(0o555)
		}
	}
	return files
}

func (c *converter) inlineFile(at string, raw map[string]any) (file api.InlineFile, executable bool) {
	var ext inlineFileExtension
	c.decode(joinKey(at, extensionKey), raw[extensionKey], &ext)
	name, hasFile := raw["file"].(string)
	variable, hasVariable := raw["environment"].(string)
	// If the variable was set, compose-go has stored its value in one of these
	// fields.
	content, hasContent := cmp.Or(raw["content"], raw[types.SecretConfigXValue]).(string)
	inline := hasVariable || hasContent
	switch {
	case hasFile && inline, ext.KeepExisting && (hasFile || inline):
		c.refuse(at, "file, environment, content and x-beckon.keep_existing are mutually exclusive")
	case ext.KeepExisting:
		return api.InlineFile{KeepExisting: true}, false
	case hasFile && c.allowsLocalFiles():
		content, executable = c.readFile(at+".file", name)
	case hasVariable && !hasContent:
		if content, hasContent = c.env[variable]; !hasContent {
			c.reportMissing(at+".environment", "variable %s is not set", variable)
		}
	case !inline && len(c.problems) == 0: // an earlier problem may have removed the source key
		c.refuse(at, "has no content; set file or environment")
	}
	if c.inlineBytes += len(content); c.inlineBytes > maxExpandedBytes {
		c.refuse(at, "configs and secrets are too large; use a relative bind mount")
		return file, false
	}
	return api.InlineFile{Content: []byte(content)}, executable
}
