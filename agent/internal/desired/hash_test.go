package desired

import (
	"os"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestConfigHashCoversResolvedInputs(t *testing.T) {
	hash := func(key string, change func(*Revision)) string {
		r := &Revision{Slots: []Slot{{Service: "web", Replica: 1}}}
		r.Spec.Services = map[string]api.Service{"web": {Mounts: []api.Mount{
			{Type: api.MountConfig, Source: "k", Target: "/a"},
			{Type: api.MountSecret, Source: "k", Target: "/b"},
			{Type: api.MountVolume, Source: "k", Target: "/c"},
			{Type: api.MountFile, Source: "k", Target: "/d"},
		}}}
		r.Spec.Files = map[string]api.FileSource{"k": {}}
		change(r)
		check(t, r.SetConfigHashes(key))
		return r.Slots[0].ConfigHash
	}
	base := hash("key", func(*Revision) {})
	content := map[string]api.InlineFile{"k": {Content: []byte("x")}}
	for name, change := range map[string]func(*Revision){
		"image":   func(r *Revision) { r.Images = map[string]api.NodeImage{"web": {ID: "2"}} },
		"port":    func(r *Revision) { r.Slots[0].Ports = []api.Port{{Published: 1}} },
		"config":  func(r *Revision) { r.Spec.Configs = content },
		"secret":  func(r *Revision) { r.Spec.SecretFiles = content },
		"file":    func(r *Revision) { r.Spec.Files["k"] = api.FileSource{Archive: &api.Archive{FileID: "2"}} },
		"volume":  func(r *Revision) { r.Spec.Volumes = map[string]api.VolumeSpec{"k": {Name: "x"}} },
		"network": func(r *Revision) { r.Spec.Networks = map[string]api.NetworkSpec{"default": {Internal: true}} },
	} {
		if hash("key", change) == base {
			t.Errorf("changing the %s did not change the hash", name)
		}
	}
	if hash("other", func(*Revision) {}) == base {
		t.Error("the hash does not depend on the key")
	}
	if hash("key", func(r *Revision) { r.Number, r.Spec.Files["unused"] = 2, api.FileSource{} }) != base {
		t.Error("an unrelated change altered the hash")
	}
}

// TestConfigHashIsStable pins the hashes that earlier agents computed. If they
// change, the first deploy after an upgrade replaces unchanged services and runs
// their jobs again. Omit new fields from the JSON encoding when they are empty, and
// do not rename or reorder existing ones.
func TestConfigHashIsStable(t *testing.T) {
	data, err := os.ReadFile("testdata/revision.json")
	check(t, err)
	var stored Revision
	check(t, api.UnmarshalStrict(data, &stored))
	computed := stored.clone()
	check(t, computed.SetConfigHashes("key"))
	for i, slot := range computed.Slots {
		if want := stored.Slots[i].ConfigHash; slot.ConfigHash != want {
			t.Errorf("hash of %s = %s, want %s", slot.Name(), slot.ConfigHash, want)
		}
	}
}
