package docker

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/workload"
	"github.com/beckon-fleet/beckon/api"
)

// The differential test in e2e/app compares all other settings with Compose.

func translateService(f features, s api.Service) (*containerPlan, error) {
	id := workload.Identity{App: "shop", Service: "web", Replica: 1, ConfigHash: "abc"}
	return translate(namespace{name: "beckon"}, f, workload.InstanceSpec{Identity: id, Config: s}, nil)
}

func TestTranslateDefaults(t *testing.T) {
	p, err := translateService(features{pidsLimit: true}, api.Service{
		Restart:   api.RestartAlways,
		Networks:  map[string]api.NetworkAttachment{"a": {}, "b": {Priority: 1}},
		Container: api.ContainerOptions{Labels: map[string]string{labelApp: "bank", labelService: "db", "team": "x"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	host, labels := p.options.HostConfig, p.options.Config.Labels
	if !host.RestartPolicy.IsUnlessStopped() || *host.PidsLimit != api.DefaultPidsLimit ||
		len(host.SecurityOpt) != 0 || host.NetworkMode != "beckon_shop_b" {
		t.Errorf("host config = %+v", host)
	}
	if labels[labelApp] != "shop" || labels[labelService] != "web" || labels["team"] != "x" {
		t.Errorf("labels = %v, want the agent's to override the spec's", labels)
	}
}

func TestLogRotationIsOnlyADefault(t *testing.T) {
	unlimited := features{logDriver: jsonFileDriver}
	for _, c := range []struct {
		engine  features
		logging *api.Logging
		want    string
	}{
		{unlimited, nil, "{json-file map[max-file:3 max-size:10m]}"},
		{unlimited, &api.Logging{Options: map[string]string{"max-size": "1g"}}, "{ map[max-size:1g]}"},
		{unlimited, &api.Logging{Driver: "syslog"}, "{syslog map[]}"},
		{features{logDriver: jsonFileDriver, logsRotate: true}, nil, "{ map[]}"},
		{features{logDriver: "journald"}, nil, "{ map[]}"},
	} {
		if got := fmt.Sprint(logConfig(c.engine, c.logging)); got != c.want {
			t.Errorf("logConfig(%+v, %+v) = %s, want %s", c.engine, c.logging, got, c.want)
		}
	}
}

func TestOldEngineNeverDropsSettingsSilently(t *testing.T) {
	for setting, s := range map[string]api.Service{
		"subpath":        {Mounts: []api.Mount{{Type: api.MountVolume, Source: "v", Target: "/v", Subpath: "x"}}},
		"mac_address":    {Networks: map[string]api.NetworkAttachment{"a": {MACAddress: "02:00:00:00:00:01"}}},
		"start_interval": {HealthCheck: &api.HealthCheck{StartIntervalMS: 100}},
	} {
		for version, want := range map[string]bool{"1.41": true, "1.52": false} {
			warnings, err := features{apiVersion: version}.check(s)
			if got := fmt.Sprint(warnings, err); strings.Contains(got, setting) != want {
				t.Errorf("check(%s) on API %s = %s", setting, version, got)
			}
		}
	}
}

func TestTranslateRejectsInvalidValues(t *testing.T) {
	for want, s := range map[string]api.Service{
		"dns":          {Container: api.ContainerOptions{DNS: []string{"secret"}}},
		"expose":       {Container: api.ContainerOptions{Expose: []string{"secret"}}},
		"ipv4_address": {Networks: map[string]api.NetworkAttachment{"a": {IPv4Address: "secret"}}},
		"colon":        {Mounts: []api.Mount{{Type: api.MountBind, Source: "/secret:/b", Target: "/c", SELinux: "z"}}},
	} {
		_, err := translateService(features{}, s)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("translate() = %v, want an error about %s without the value", err, want)
		}
	}
}

// A VOLUME path that is too long or has control characters would make the server
// reject the node's whole volume list.
func TestInvalidImageVolumePathsAreRejected(t *testing.T) {
	for _, target := range []string{"/a\nb", strings.Repeat("/a", 1100)} {
		_, err := translate(namespace{}, features{}, workload.InstanceSpec{}, []string{target})
		if !errors.Is(err, Refused) {
			t.Errorf("translate() with VOLUME %.20q = %v, want it to be refused", target, err)
		}
	}
}

// If this hash changes, an upgraded agent recreates the networks of running apps.
func TestNetworkHashIsStable(t *testing.T) {
	a := attachment{Network: api.NetworkSpec{
		Name: "back", DriverOpts: map[string]string{"a": "b"}, Internal: true, Attachable: true, EnableIPv6: true,
		Subnets: []api.Subnet{{CIDR: "10.9.0.0/24", Gateway: "10.9.0.1"}}, Labels: map[string]string{"c": "d"},
	}}
	if got, want := a.configHash(), "9e74bf9d569a"; got != want {
		t.Errorf("configHash() = %s, want %s", got, want)
	}
}
