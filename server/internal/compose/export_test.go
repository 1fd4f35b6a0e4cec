package compose

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/beckon-fleet/beckon/api"
)

// checkRoundTrip exports a valid spec as a Compose file, and checks that LoadDocument
// and LoadFiles both reproduce the spec from it.
func checkRoundTrip(t tester, spec api.AppSpec, placement api.Placement, rollout api.RolloutPolicy) {
	t.Helper()
	must(t, spec.Validate())
	document, err := Export("shop", spec, placement, rollout)
	must(t, err)
	want := Project{
		Name: "shop", Spec: Normalize(spec), Placement: placement, Rollout: rollout, Uploads: map[string]string{},
		Contexts: map[string]string{}, Dockerfiles: map[string]string{},
	}
	if spec.Mirror {
		want.Mirror = new(true)
	}
	for key := range want.Spec.SecretFiles {
		want.Spec.SecretFiles[key] = api.InlineFile{KeepExisting: true}
	}
	ctx := context.Background()
	got, err := LoadDocument(ctx, "", string(document), nil)
	must(t, err)
	wantSame(t, got, want)
	got, err = LoadFiles(ctx, Options{
		Files: []string{"-"}, Stdin: bytes.NewReader(document), Environ: []string{"A=local"},
	})
	must(t, err)
	wantSame(t, got, want)
}

var trickyText = rapid.OneOf(
	rapid.SampledFrom([]string{
		"$A", "${A:-b}", "$$", "${", "<<", "x-a", "null", "~", "no", "true", "010", "1e3", "2001-01-01", "a:",
	}),
	rapid.StringMatching(`[a$#{}:'"\\ \t\n-]{1,12}`),
	rapid.StringMatching(`[^\x00=]{1,8}`),
)

// validValues maps "Type.Field" to the values that randomize may choose, for fields
// that are not free-form. A nil entry means that randomize must not change the field.
var validValues = map[string][]any{
	"Service.Image": nil, "Service.Archive": nil, "Service.Mounts": nil, "Service.Networks": nil,
	"Service.Build": nil, "BuildSpec.Context": nil, "BuildSpec.Git": nil,
	"Service.Env": nil, "Service.DependsOn": nil,

	"Service.Platform":              {"linux/arm64"},
	"Service.PullPolicy":            {"always", "missing", "never"},
	"Service.Secrets":               {[]string{"b", "a"}},
	"Service.Restart":               {"no", "always", "on-failure"},
	"Service.UpdateOrder":           {"stop-first", "start-first"},
	"Service.StopSignal":            {"SIGINT", "9"},
	"Port.Target":                   {80, 443},
	"Port.HostIP":                   {"::1", "10.0.0.1"},
	"Port.Protocol":                 {"tcp", "udp"},
	"HealthCheck.Test":              {[]string{"NONE"}, []string{"CMD-SHELL", "echo $A"}},
	"Readiness.HTTP":                {"/$A?b"},
	"Resources.CPUCores":            {0.01, 2.0, 1.0 / 3},
	"Resources.CPUSet":              {"1", "0-2"},
	"Resources.MemBytes":            {1<<30 + 1},
	"Resources.MemSwapBytes":        {-1, int64(1 << 40)},
	"ContainerOptions.Name":         {"web", "12"},
	"ContainerOptions.Tmpfs":        {map[string]string{"/tmp/": "", "/run": "size=1m,exec"}},
	"ContainerOptions.Ulimits":      {map[string]api.Ulimit{"core": {}, "nofile": {Soft: 1, Hard: -1}}},
	"ContainerOptions.ExtraHosts":   {[]string{"b:::2", "a:host-gateway", "b:::1"}},
	"ContainerOptions.NetworkMode":  {"host", "service:x-db.1"},
	"ContainerOptions.PID":          {"host", "service:x-db.1"},
	"ContainerOptions.IPC":          {"shareable"},
	"ContainerOptions.UTS":          {"host"},
	"ContainerOptions.Cgroup":       {"private"},
	"ContainerOptions.Devices":      {[]api.Device{{Source: "/a"}, {Source: "/b", Target: "/c", Permissions: "r"}}},
	"NetworkAttachment.IPv4Address": {"10.0.0.2"},
	"NetworkAttachment.IPv6Address": {"fd00::2"},
	"NetworkAttachment.MACAddress":  {"02:00:00:00:00:01"},
	"Dependency.Condition":          {api.ServiceHealthy, api.ServiceCompleted},
	"Mount.Propagation":             {"rslave"},
	"Mount.SELinux":                 {"z", "Z"},
	"VolumeSpec.Name":               {"shop_data"},
	"NetworkSpec.Name":              {"shop_default"},
	"Subnet.CIDR":                   {"10.0.0.0/24"},
	"Subnet.IPRange":                {"10.0.0.0/25"},
	"Subnet.Gateway":                {"10.0.0.1"},

	"BuildSpec.Platforms":      {[]string{"linux/arm64", "linux/amd64", "linux/arm64"}},
	"BuildSettings.Strategy":   {"dockerfile", "static", "buildpacks"},
	"BuildSettings.Secrets":    {map[string]string{"a": "token", "b": "token", "key": "key"}},
	"BuildSettings.Network":    {"default", "none"},
	"BuildSettings.ExtraHosts": {[]string{"b:::2", "a:host-gateway", "b:::1"}},
	"StaticSettings.SPA":       {"auto", "yes", "no"},

	"Service.Routes": {[]api.Route{
		{Host: "*.example.com", Path: "/api", StripPath: true, Port: 80, Certificate: "1"},
		{Host: "WWW.example.com", Redirect: "https://example.com", TLS: api.TLSNone},
	}},

	"Mount.Type": nil, "Mount.Source": nil, "Mount.Target": nil,
}

// randomize fills v through reflection, so that it covers fields that are added
// to the spec later. It undoes each change after which valid returns false.
func randomize(t *rapid.T, v reflect.Value, valid func() bool) {
	switch v.Kind() {
	case reflect.Struct:
		for f, value := range v.Fields() {
			choices, listed := validValues[v.Type().Name()+"."+f.Name]
			if listed && choices == nil || rapid.IntRange(0, 4).Draw(t, f.Name) == 0 {
				continue
			}
			if listed {
				value.Set(reflect.ValueOf(rapid.SampledFrom(choices).Draw(t, "choice")).Convert(f.Type))
			} else {
				randomize(t, value, valid)
			}
			if !valid() {
				value.SetZero()
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		randomize(t, v.Elem(), valid)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 0, 3))
		for i := range rapid.IntRange(0, 3).Draw(t, "length") {
			v.SetLen(i + 1)
			randomize(t, v.Index(i), valid)
		}
	case reflect.Map:
		keys := rapid.SampledFrom([]string{"A", "$A", "a.b", "x-a", "<<", "1", "null", "a b"})
		values := rapid.OneOf(trickyText, rapid.Just(""))
		v.Set(reflect.ValueOf(rapid.MapOfN(keys, values, 0, 3).Draw(t, "map")))
	case reflect.String:
		v.SetString(trickyText.Draw(t, "text"))
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "flag"))
	default:
		v.SetInt(rapid.Int64Range(-1, 200).Draw(t, "number"))
	}
}

func drawSpec(t *rapid.T) api.AppSpec {
	var parts struct {
		Service    api.Service
		Env        map[string]string
		Dependency api.Dependency
		Attachment *api.NetworkAttachment
		Volume     api.VolumeSpec
		Network    api.NetworkSpec
		Build      api.BuildSpec
		Mirror     bool
	}
	mounts := []api.Mount{
		{Type: api.MountSecret, Source: "key"},
		{Type: api.MountConfig, Source: "binary"},
		{Type: api.MountVolume, Source: "data"},
		{Type: api.MountVolume},
		{Type: api.MountTmpfs},
		{Type: api.MountConfig, Source: "text"},
		{Type: api.MountBind, Source: "/srv/$A"},
		{Type: api.MountFile, Source: "conf/a"},
		{Type: api.MountFile, Source: "~$A"},
		{Type: api.MountFile, Source: "_parent1/a"},
	}
	for i := range mounts {
		mounts[i].Target = fmt.Sprint("/mnt/$A", i)
	}
	spec := api.AppSpec{
		Files: map[string]api.FileSource{
			"conf":       {Archive: &api.Archive{FileID: "1", SHA256: fmt.Sprintf("%064d", 1), SizeBytes: 9}},
			"~$A":        {Archive: &api.Archive{FileID: "f"}, SingleFile: true},
			"_parent1/a": {},
		},
		Configs: map[string]api.InlineFile{
			"binary": {Content: rapid.SliceOf(rapid.SampledFrom([]byte("\xff\x00$A\n"))).Draw(t, "binary")},
			"text":   {Content: []byte(trickyText.Draw(t, "text"))},
		},
		SecretFiles: map[string]api.InlineFile{"key": {Content: []byte("secret")}, "token": {Content: []byte("t")}},
	}
	repository := api.ParseGitSource("git@example.com:shop.git#v1:a/$A")
	if rapid.Bool().Draw(t, "git") {
		parts.Build.Git = &repository
		spec.Source = &api.ComposeSource{
			GitSource: repository, Files: []string{"a.yaml"}, Profiles: []string{"1"},
			Variables: map[string]string{"x-a": "$A", "B": ""},
		}
	} else {
		parts.Build.Context = &api.Archive{FileID: "c"}
	}
	assemble := func() bool {
		web := parts.Service
		web.Image, web.Env, web.Mounts = "web", parts.Env, mounts
		web.DependsOn = map[string]api.Dependency{"x-db.1": parts.Dependency}
		if parts.Attachment != nil {
			web.Networks = map[string]api.NetworkAttachment{"default": *parts.Attachment}
		}
		spec.Services = map[string]api.Service{"web": web, "x-db.1": {Build: &parts.Build, PullPolicy: "always"}}
		spec.Mirror = parts.Mirror
		spec.Volumes = map[string]api.VolumeSpec{"data": parts.Volume, "unused": {}}
		spec.Networks = map[string]api.NetworkSpec{"default": parts.Network}
		return spec.Validate() == nil
	}
	randomize(t, reflect.ValueOf(&parts).Elem(), assemble)
	for i := range mounts {
		randomize(t, reflect.ValueOf(&mounts[i]).Elem(), assemble)
	}
	assemble()
	return spec
}

func TestExportRoundTrips(t *testing.T) {
	chdirToNewProject(t, map[string]string{"conf/a": "must not replace the upload"})
	rapid.Check(t, func(t *rapid.T) {
		placement := api.Placement{Labels: api.Labels{"x-site": "$A", "gpu": "true"}}
		checkRoundTrip(t, drawSpec(t), placement, api.RolloutPolicy{})
	})
}

func TestExportProcessApp(t *testing.T) {
	spec := api.AppSpec{Services: map[string]api.Service{"web": {
		Archive: &api.Archive{FileID: "f"}, Command: []string{"./run", "$PORT"},
	}}}
	checkRoundTrip(t, spec, api.Placement{Node: "web-1"}, api.RolloutPolicy{})
	document, err := Export("shop", spec, api.Placement{}, api.RolloutPolicy{})
	must(t, err)
	wantSame(t, string(document), `name: shop
services:
  web:
    command:
      - ./run
      - "$$PORT"
    x-beckon:
      archive:
        file_id: f
`)
	if _, err := Export("shop", spec.Redact(), api.Placement{}, api.RolloutPolicy{}); err == nil {
		t.Error("Export() accepted a redacted spec")
	}
}
