package kubetest

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/beckon-fleet/beckon/api"
)

func clientFor(config *rest.Config, kind, namespace string) dynamic.ResourceInterface {
	resource := kindNamed(kind).groupResource().WithVersion("v1")
	return dynamic.NewForConfigOrDie(config).Resource(resource).Namespace(namespace)
}

func names(list *unstructured.UnstructuredList) (names []string) {
	for _, item := range list.Items {
		names = append(names, item.GetName())
	}
	return names
}

func TestRBAC(t *testing.T) {
	s := New(t)
	s.Apply(
		Secret("default", "own"), Secret("default", "other"), Secret("kube-system", "own"),
		newObject("Role", "default", "secret").Set("rules", []Rule{{
			APIGroups: []string{""}, Resources: []string{"secrets"}, Verbs: []string{"get", "list", "create"},
			ResourceNames: []string{"own"},
		}}),
		newObject("RoleBinding", "default", "secret").
			Set("roleRef", Object{"kind": "Role", "name": "secret"}).
			Set("subjects", []Object{{"kind": "ServiceAccount", "name": "agent"}}),
	)
	agent, otherNamespace := s.ServiceAccount("default", "agent"), s.ServiceAccount("kube-system", "agent")
	agent.Grant(ReadRules(1)...)
	expired := s.ServiceAccount("default", "agent")
	expired.ExpireToken()

	const secrets = "/api/v1/namespaces/default/secrets"
	for _, tt := range []struct {
		account      *ServiceAccount
		method, path string
		want         int
	}{
		{agent, "GET", secrets + "/own", 200},
		{agent, "GET", secrets + "?fieldSelector=metadata.name%3Down", 200},
		{agent, "GET", secrets, 403},
		{agent, "GET", secrets + "/other", 403},
		{agent, "DELETE", secrets + "/own", 403},
		{agent, "POST", secrets, 403}, // the name is not known at authorization
		{agent, "GET", "/api/v1/namespaces/kube-system/secrets/own", 403},
		{agent, "GET", "/api/v1/namespaces/kube-system", 200},
		{agent, "GET", "/api/v1/namespaces/default", 403},
		{agent, "GET", "/api/v1/nodes", 200},
		{agent, "GET", "/api/v1/nodes/a/proxy", 403},
		{agent, "GET", "/apis/storage.k8s.io/v1/storageclasses", 200},
		{agent, "GET", "/apis/apps/v1/storageclasses", 403},
		{agent, "GET", "/api/v1/pods?watch=true", 403},
		{otherNamespace, "GET", secrets + "/own", 403},
		{otherNamespace, "GET", "/api/v1/nodes", 403},
		{otherNamespace, "GET", "/version", 200},
		{expired, "GET", "/version", 401},
	} {
		client, err := rest.HTTPClientFor(tt.account.Config())
		if err != nil {
			t.Fatal(err)
		}
		req, _ := http.NewRequest(tt.method, s.config.Host+tt.path, nil)
		res, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != tt.want {
			t.Errorf("%s %s from namespace %s = %d, want %d",
				tt.method, tt.path, tt.account.namespace, res.StatusCode, tt.want)
		}
	}
}

func TestPaging(t *testing.T) {
	s := NewInMemory(t)
	s.AddPods("shop", 3)
	s.AddPods("excluded", 1)
	pods := clientFor(s.AdminConfig(), "Pod", "")
	expect := func(options metav1.ListOptions, want ...string) (next string) {
		t.Helper()
		options.Limit, options.FieldSelector = 2, "metadata.namespace!=excluded"
		list, err := pods.List(t.Context(), options)
		if err != nil || !slices.Equal(names(list), want) {
			t.Fatalf("List(%+v) = %v, %v, want %v", options, list, err, want)
		}
		return list.GetContinue()
	}
	expect(metav1.ListOptions{ResourceVersion: "0"}, "pod-00000", "pod-00001", "pod-00002")
	next := expect(metav1.ListOptions{}, "pod-00000", "pod-00001")
	s.Delete(Pod("shop", "pod-00002"))
	if last := expect(metav1.ListOptions{Continue: next}, "pod-00002"); last != "" {
		t.Errorf("continue token of the last page = %q, want none", last)
	}
	s.Compact()
	if _, err := pods.List(t.Context(), metav1.ListOptions{Continue: next}); !apierrors.IsResourceExpired(err) {
		t.Errorf("List() with an expired token = %v, want 410", err)
	}
}

func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewInMemory(t)
		s.Apply(Pod("shop", "a"))
		pods := clientFor(s.AdminConfig(), "Pod", "")
		var version string
		// events returns the events that a watch receives while change runs.
		events := func(options metav1.ListOptions, change func()) string {
			options.AllowWatchBookmarks = true
			w, err := pods.Watch(t.Context(), options)
			if err != nil {
				return fmt.Sprint(apierrors.ReasonForError(err))
			}
			synctest.Wait()
			change()
			synctest.Wait()
			s.CloseWatches()
			var events []string
			for event := range w.ResultChan() {
				if event.Type == watch.Error {
					return fmt.Sprint(apierrors.ReasonForError(apierrors.FromObject(event.Object)))
				}
				o := event.Object.(*unstructured.Unstructured)
				events, version = append(events, string(event.Type)+":"+o.GetName()), o.GetResourceVersion()
			}
			return strings.Join(events, " ")
		}
		expect := func(got, want string) {
			t.Helper()
			if got != want {
				t.Errorf("events = %q, want %q", got, want)
			}
		}

		streaming := metav1.ListOptions{SendInitialEvents: new(true), ResourceVersionMatch: "NotOlderThan"}
		expect(events(streaming, func() { s.Apply(Pod("shop", "b"), Pod("shop", "a"), Node("n")) }),
			"ADDED:a BOOKMARK: ADDED:b")
		s.Apply(Pod("shop", "a").Set("status.phase", "Failed"))
		s.Delete(Pod("shop", "b"))
		expect(events(metav1.ListOptions{ResourceVersion: version}, s.SendBookmarks), "MODIFIED:a DELETED:b BOOKMARK:")
		s.Compact()
		expect(events(metav1.ListOptions{ResourceVersion: version}, func() {}), "Expired")
		s.SetStreamingLists(false)
		expect(events(streaming, nil), "Invalid")
	})
}

func TestUpdateDetectsConflicts(t *testing.T) {
	s := NewInMemory(t)
	s.Apply(Secret("default", "identity"))
	secrets := clientFor(s.AdminConfig(), "Secret", "default")
	secret := &unstructured.Unstructured{Object: s.Get("Secret", "default", "identity").Set("stringData.key", "a")}
	if _, err := secrets.Update(t.Context(), secret, metav1.UpdateOptions{}); err != nil {
		t.Fatal(err)
	}
	if got := s.Get("Secret", "default", "identity").Get("data.key"); got != "YQ==" {
		t.Errorf("data.key = %v, want YQ==", got)
	}
	if _, err := secrets.Update(t.Context(), secret, metav1.UpdateOptions{}); !apierrors.IsConflict(err) {
		t.Errorf("Update() with an old resource version = %v, want 409", err)
	}
}

func TestBuilders(t *testing.T) {
	var got, want []string
	for _, o := range OneOfEach("shop") {
		got = append(got, o.Kind())
		if !strings.Contains(string(encode(o)), FakeCredential) {
			t.Errorf("%s does not contain FakeCredential", o.Kind())
		}
	}
	for _, info := range api.KubeKinds() {
		want = append(want, string(info.Kind))
	}
	if !slices.Equal(got, want) {
		t.Errorf("kinds of OneOfEach() = %v, want %v", got, want)
	}
	if size := len(encode(Pod("shop", "web"))); size < 10<<10 {
		t.Errorf("a pod has %d bytes, want at least 10 KiB", size)
	}
}
