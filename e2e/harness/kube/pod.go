package kube

import (
	"cmp"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/client-go/rest"

	"github.com/beckon-fleet/beckon/e2e/harness/proc"
	"github.com/beckon-fleet/beckon/e2e/harness/suite"
	"github.com/beckon-fleet/beckon/internal/kubetest"
)

// Paths in a container.
const (
	serviceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"
	terminationLog    = "/dev/termination-log"
)

// podTemplate holds the fields of a pod template that affect the agent's process.
type podTemplate struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		ServiceAccountName string
		Containers         []container
		Volumes            []struct {
			Name   string
			Secret struct{ SecretName string }
		}
	}
}

type container struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ SecretKeyRef secretKeyRef }
	}
	VolumeMounts []struct{ Name, MountPath string }
}

type secretKeyRef struct {
	Name, Key string
	Optional  bool
}

func (r *Release) readTemplate() podTemplate {
	var deployment struct {
		Spec struct{ Template podTemplate }
	}
	r.cluster.Get(kubetest.Path("Deployment", r.KubeNamespace, r.Name), &deployment)
	return deployment.Spec.Template
}

// StartPod stops the current pod, if any, and starts a new one with fresh files.
// env holds additional KEY=VALUE pairs. The agent is not restarted if it exits. Its log
// is printed if the test fails.
func (r *Release) StartPod(t testing.TB, env ...string) *proc.Process {
	t.Helper()
	if r.Pod != nil && r.Pod.Running() {
		if code, err := r.Pod.Stop(); code != 0 || err != nil {
			t.Fatalf("agent exit code after SIGTERM = %d (error: %v), want 0", code, err)
		}
	}
	if r.cluster.BinDir == "" {
		r.cluster.BinDir = suite.BinDir(t)
	}
	r.template, r.root = r.readTemplate(), t.TempDir()
	r.mount(t, terminationLog, nil)
	r.mount(t, serviceAccountDir+"/ca.crt", r.cluster.config.CAData)
	r.mount(t, serviceAccountDir+"/namespace", []byte(r.KubeNamespace))
	r.RotateToken(t)
	r.mountVolumes(t)

	spec := proc.Spec{
		Name: "agent", LogDir: t.TempDir(), Dir: "/", Path: filepath.Join(r.cluster.BinDir, "beckon-kube-agent"),
		Args: r.template.Spec.Containers[0].Args, Env: append(r.environment(t), env...),
	}
	if r.Namespace != nil {
		spec = r.Namespace.Enter(spec)
	}
	pod, err := proc.Start(spec)
	must(t, err)
	t.Cleanup(func() {
		if pod.Kill(); t.Failed() {
			t.Logf("== beckon-kube-agent\n%s", pod.Stderr())
		}
	})
	r.Pod = pod
	return pod
}

// mount atomically writes a file of the pod.
func (r *Release) mount(t testing.TB, path string, data []byte) {
	t.Helper()
	path = r.root + path
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path+".new", data, 0o600))
	must(t, os.Rename(path+".new", path))
}

func (r *Release) mountVolumes(t testing.TB) {
	t.Helper()
	secrets := map[string]string{} // by volume name
	for _, volume := range r.template.Spec.Volumes {
		secrets[volume.Name] = volume.Secret.SecretName
	}
	for _, mount := range r.template.Spec.Containers[0].VolumeMounts {
		if secrets[mount.Name] == "" {
			t.Fatalf("volume %s is not a Secret", mount.Name)
		}
		for key, data := range r.cluster.Secret(r.KubeNamespace, secrets[mount.Name]) {
			r.mount(t, mount.MountPath+"/"+key, data)
		}
	}
}

// environment returns the container's environment variables. Absolute paths are
// prefixed with r.root, the directory that stands in for the pod's file system.
func (r *Release) environment(t testing.TB) []string {
	t.Helper()
	server, err := url.Parse(r.cluster.config.Host)
	must(t, err)
	env := []string{
		"KUBERNETES_SERVICE_HOST=" + server.Hostname(), "KUBERNETES_SERVICE_PORT=" + cmp.Or(server.Port(), "443"),
		"BECKON_SERVICE_ACCOUNT_DIR=" + r.root + serviceAccountDir, "GORACE=" + proc.RaceOptions,
		"HOME=/nonexistent", "TMPDIR=/nonexistent", // the image has no writable directory
	}
	for _, v := range r.template.Spec.Containers[0].Env {
		if ref := v.ValueFrom.SecretKeyRef; ref.Name != "" {
			path := kubetest.Path("Secret", r.KubeNamespace, ref.Name)
			status, _, _ := send(r.cluster.client, http.MethodGet, r.cluster.config.Host+path, "", nil)
			if status == http.StatusNotFound && ref.Optional {
				continue
			}
			v.Value = string(r.cluster.Secret(r.KubeNamespace, ref.Name)[ref.Key])
		} else if strings.HasPrefix(v.Value, "/") {
			v.Value = r.root + v.Value
		}
		env = append(env, v.Name+"="+v.Value)
	}
	return env
}

// RotateToken writes a new service account token into the pod, as the kubelet does
// before the previous one expires.
func (r *Release) RotateToken(t testing.TB) {
	t.Helper()
	var response struct{ Status struct{ Token string } }
	path := kubetest.Path("ServiceAccount", r.KubeNamespace, r.template.Spec.ServiceAccountName) + "/token"
	request := kubetest.Object{"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest"}
	r.cluster.call(http.MethodPost, path, "", request, &response)
	r.mount(t, serviceAccountDir+"/token", []byte(response.Status.Token))
}

// TerminationMessage returns what Kubernetes would show in the status of the pod after
// the agent has exited.
func (r *Release) TerminationMessage(t testing.TB) string {
	t.Helper()
	data, err := os.ReadFile(r.root + terminationLog)
	must(t, err)
	return string(data)
}

// Allowed reports whether the pod's service account may make a request. The request
// has no body, so it can change the cluster only if it is a DELETE.
func (r *Release) Allowed(t testing.TB, method, path string) bool {
	t.Helper()
	config := rest.AnonymousClientConfig(r.cluster.config)
	config.BearerTokenFile = r.root + serviceAccountDir + "/token"
	client, err := rest.HTTPClientFor(config)
	must(t, err)
	status, body, err := send(client, method, config.Host+path, "", nil)
	if err != nil || status == http.StatusUnauthorized {
		t.Fatalf("%s %s: status %d, error %v: %s", method, path, status, err, body)
	}
	return status != http.StatusForbidden
}
