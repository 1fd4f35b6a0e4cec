package kubetest

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// Request describes a request in the terms of RBAC.
type Request struct {
	User      string // such as system:serviceaccount:NAMESPACE:NAME; empty if unauthenticated
	Verb      string // get, list, watch, create, update, patch or delete
	Group     string
	Resource  string // such as pods or pods/log; empty for other paths, such as /version
	Namespace string
	Name      string // from the path or from a field selector
	Query     url.Values
	Status    int // HTTP status; zero until the response starts
}

func (r Request) groupResource() schema.GroupResource {
	return schema.GroupResource{Group: r.Group, Resource: r.Resource}
}

func parseRequest(r *http.Request) Request {
	req := Request{Query: r.URL.Query(), Verb: cmp.Or(
		map[string]string{http.MethodPost: "create", http.MethodPut: "update"}[r.Method], strings.ToLower(r.Method))}
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	switch {
	case len(parts) > 2 && parts[0] == "api" && parts[1] == "v1":
		parts = parts[2:]
	case len(parts) > 3 && parts[0] == "apis" && parts[2] == "v1":
		req.Group, parts = parts[1], parts[3:]
	default:
		return req
	}
	if len(parts) > 2 && parts[0] == "namespaces" {
		req.Namespace, parts = parts[1], parts[2:]
	}
	req.Resource = parts[0]
	if len(parts) > 1 {
		req.Name = parts[1]
		req.Resource = strings.Join(append(parts[:1], parts[2:]...), "/")
	} else if req.Verb == "get" {
		req.Verb = "list"
		if watch, _ := strconv.ParseBool(req.Query.Get("watch")); watch {
			req.Verb = "watch"
		}
		if selector, err := fields.ParseSelector(req.Query.Get("fieldSelector")); err == nil {
			req.Name, _ = selector.RequiresExactMatch("metadata.name")
		}
	}
	return req
}

// exchange is a request that is being served.
type exchange struct {
	Request
	server *Server
	logged *Request // its entry in the request log, guarded by server.mu
	w      http.ResponseWriter
	r      *http.Request
}

func (x *exchange) writeHeader(status int) {
	x.server.mu.Lock()
	x.logged.Status = status
	x.server.mu.Unlock()
	x.w.Header().Set("Content-Type", "application/json")
	x.w.WriteHeader(status)
}

func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	if s.unavailable.Load() {
		panic(http.ErrAbortHandler)
	}
	x := &exchange{Request: parseRequest(r), server: s, w: w, r: r}
	s.mu.Lock()
	u, interceptor := s.users[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")], s.interceptor
	x.User = u.name
	x.logged = new(x.Request)
	s.requests = append(s.requests, x.logged)
	s.mu.Unlock()

	err := s.authorize(u, x.Request)
	if err == nil && interceptor != nil {
		if code := interceptor(x.Request); code != 0 {
			err = apierrors.NewGenericServerResponse(code, x.Verb, x.groupResource(), x.Name, "injected", 0, false)
		}
	}
	if err == nil {
		err = s.serve(x)
	}
	if err != nil {
		status := statusOf(err)
		x.writeHeader(int(status.Code))
		w.Write(encode(status))
	}
}

func statusOf(err error) metav1.Status {
	statusErr, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok {
		statusErr = apierrors.NewBadRequest(err.Error())
	}
	status := statusErr.Status()
	status.Kind, status.APIVersion = "Status", "v1"
	return status
}

// serve handles an authorized request. It returns an error only if it wrote nothing.
func (s *Server) serve(x *exchange) error {
	if document := discoveryDocument(x.r.URL.Path); document != nil {
		x.writeHeader(http.StatusOK)
		x.w.Write(document)
		return nil
	}
	if x.Verb == "create" && x.Resource == "serviceaccounts/token" {
		return s.serveTokenRequest(x)
	}
	k := kindForResource(x.Group, x.Resource)
	if k == nil || !k.namespaced && x.Namespace != "" {
		return apierrors.NewGenericServerResponse(http.StatusNotFound, x.r.Method, x.groupResource(), "", "", 0, false)
	}
	var result *record
	var err error
	status := http.StatusOK
	switch x.Verb {
	case "list":
		return s.list(x, k)
	case "watch":
		return s.watch(x, k)
	case "get":
		result, err = s.store.get(k, key{x.Namespace, x.Name})
	case "create":
		result, err = s.put(x, k, create)
		status = http.StatusCreated
	case "update", "patch":
		result, err = s.put(x, k, update)
	case "delete":
		result, err = s.store.delete(k, key{x.Namespace, x.Name})
	default:
		err = apierrors.NewMethodNotSupported(k.groupResource(), x.Verb)
	}
	if err != nil {
		return err
	}
	x.writeHeader(status)
	result.write(x.w, true)
	return nil
}
