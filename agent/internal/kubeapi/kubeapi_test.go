package kubeapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/agent/internal/kubeapi"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

func TestInClusterConfig(t *testing.T) {
	server := kubetest.New(t)
	account := server.ServiceAccount("default", "agent")
	account.Grant(kubetest.ReadRules(0)...)
	env := map[string]string{}
	for _, pair := range account.Env() {
		name, value, _ := strings.Cut(pair, "=")
		env[name] = value
	}
	cfg, err := kubeapi.InClusterConfig(account.Dir, func(name string) string { return env[name] })
	if err != nil {
		t.Fatal(err)
	}
	// Loopback addresses are never proxied, so check the setting itself.
	if proxy, err := cfg.Proxy(new(http.Request)); proxy != nil || err != nil {
		t.Errorf("Proxy() = %v, %v; want no proxy", proxy, err)
	}
	client, err := kubeapi.NewClient(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := client.Version(t.Context()); got != kubetest.Version || err != nil {
		t.Errorf("Version() = %q, %v; want %s", got, err, kubetest.Version)
	}

	account.RotateToken()
	if _, err := client.ClusterUID(t.Context()); err == nil || kubeapi.IsRejected(err) {
		t.Errorf("ClusterUID() with the old token = %v, want a transient error", err)
	}
	want := server.Get("Namespace", "", "kube-system").Get("metadata.uid")
	if got, err := client.ClusterUID(t.Context()); got != want || err != nil {
		t.Errorf("ClusterUID() after a 401 response = %q, %v; want %v", got, err, want)
	}
}

func TestInClusterConfigOutsideAPod(t *testing.T) {
	for env, want := range map[string]string{"": "runs in a pod", "1": "service account token"} {
		_, err := kubeapi.InClusterConfig(t.TempDir(), func(string) string { return env })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("InClusterConfig() = %v, want an error with %q", err, want)
		}
	}
}
