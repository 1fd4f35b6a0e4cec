package kubeapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
)

// Timeout limits a read from the Kubernetes API. It is short because a heartbeat
// may be waiting for the result.
const Timeout = 5 * time.Second

// WriteTimeout limits a write, which also passes through admission control. It allows
// for a mutating and a validating webhook that both reach their default timeout of 10s.
const WriteTimeout = 25 * time.Second

// Client makes the agent's Kubernetes API requests, other than those that list and
// watch resources for the cluster inventory.
type Client struct {
	rest    rest.Interface
	dynamic dynamic.Interface
}

// NewClient returns a Client. It does not use the network.
func NewClient(cfg *rest.Config) (*Client, error) {
	client, err := rest.UnversionedRESTClientFor(dynamic.ConfigFor(cfg))
	if err != nil {
		return nil, fmt.Errorf("create Kubernetes client: %w", err)
	}
	return &Client{rest: client, dynamic: dynamic.New(client)}, nil
}

// ClusterUID returns the UID of the kube-system namespace, which identifies a cluster.
func (c *Client) ClusterUID(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	namespace, err := c.core("namespaces").Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return "", fmt.Errorf("read namespace kube-system: %w", err)
	}
	if namespace.GetUID() == "" {
		return "", errors.New("namespace kube-system has no UID")
	}
	return string(namespace.GetUID()), nil
}

// Version returns the version of the API server, such as v1.35.2.
func (c *Client) Version(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	var info struct {
		GitVersion string `json:"gitVersion"`
	}
	data, err := c.rest.Get().AbsPath("/version").Do(ctx).Raw()
	if err == nil {
		err = json.Unmarshal(data, &info)
	}
	if err != nil {
		return "", fmt.Errorf("read Kubernetes version: %w", err)
	}
	return info.GitVersion, nil
}

// Secrets returns a client for the Secrets in a namespace. The caller sets timeouts.
func (c *Client) Secrets(namespace string) dynamic.ResourceInterface {
	return c.core("secrets").Namespace(namespace)
}

func (c *Client) core(resource string) dynamic.NamespaceableResourceInterface {
	return c.dynamic.Resource(schema.GroupVersionResource{Version: "v1", Resource: resource})
}

// IsRejected reports whether the API server refused a request for a reason that an
// administrator must fix, such as a missing object or permission.
func IsRejected(err error) bool {
	return apierrors.IsForbidden(err) || apierrors.IsNotFound(err) || apierrors.IsInvalid(err)
}
