// Package kubeapi connects to the Kubernetes API from inside a pod.
package kubeapi

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path/filepath"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/transport"
)

// DefaultServiceAccountDir is where the kubelet mounts a pod's service account.
const DefaultServiceAccountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// InClusterConfig is like [rest.InClusterConfig] with the files token and ca.crt in
// dir. Its clients never use a proxy, because the proxy settings apply only to the
// Beckon server. The clients read the token again every minute and after a 401
// response.
func InClusterConfig(dir string, getenv func(string) string) (*rest.Config, error) {
	host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT")
	if host == "" || port == "" {
		return nil, errors.New("KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set; " +
			"this agent runs in a pod, so install it with the command that `beckon token create --kubernetes` prints")
	}
	tokens := transport.NewCachedFileTokenSource(filepath.Join(dir, "token"))
	if _, err := tokens.Token(); err != nil {
		return nil, fmt.Errorf("read service account token: %w", err)
	}
	return &rest.Config{
		Host:            "https://" + net.JoinHostPort(host, port),
		TLSClientConfig: rest.TLSClientConfig{CAFile: filepath.Join(dir, "ca.crt")},
		WrapTransport:   transport.ResettableTokenSourceWrapTransport(tokens),
		Proxy:           func(*http.Request) (*url.URL, error) { return nil, nil },
	}, nil
}
