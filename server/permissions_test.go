package server

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
	"github.com/beckon-fleet/beckon/server/internal/rest"
)

// readPermissions parses testdata/permissions.txt. It returns a map from each route
// ("METHOD PATTERN") to the name of its section, which states who may call the route.
func readPermissions(t *testing.T) map[string]string {
	text, err := os.ReadFile("testdata/permissions.txt")
	if err != nil {
		t.Fatal(err)
	}
	sections, section := map[string]string{}, ""
	for line := range strings.SplitSeq(string(text), "\n") {
		if strings.HasPrefix(line, "[") {
			section = strings.Trim(line, "[]")
		} else if line != "" && line[0] != '#' {
			sections[line] = section
		}
	}
	return sections
}

// routesOf returns the method and pattern of every route that a router serves.
func routesOf(router http.Handler) (routes []string) {
	for _, route := range router.(*rest.Router).Routes() {
		for method := range route.Handlers {
			if method != "*" {
				routes = append(routes, method+" "+route.Pattern)
			}
		}
	}
	slices.Sort(routes)
	return routes
}

// routeCaller is a client whose permissions are tested.
type routeCaller struct {
	name   string
	client *http.Client
	token  string
	// sections lists the sections of permissions.txt whose routes the client may call,
	// in addition to the public routes.
	sections []string
	denial   api.Code // the error for all other routes
}

// check calls a route and checks that c is allowed or denied according to the route's
// section. It sends an invalid body, which the server must reject only after it has
// authorized the caller.
func (c routeCaller) check(t *testing.T, baseURL, route, section string) {
	method, pattern, _ := strings.Cut(route, " ")
	path := strings.Replace(pathParam.ReplaceAllString(pattern, "shop"), "*", "shop/manifests/1", 1)
	req, err := http.NewRequestWithContext(t.Context(), method, baseURL+path, strings.NewReader("invalid"))
	if err != nil {
		t.Fatal(err)
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	resp, err := c.client.Do(req)
	if err != nil {
		t.Fatalf("%s as %s: %v", route, c.name, err)
	}
	defer resp.Body.Close()
	var problem api.Error
	if resp.Header.Get("Content-Type") == "application/problem+json" {
		_ = json.NewDecoder(resp.Body).Decode(&problem) // a response to HEAD has no body
	}
	status := resp.StatusCode
	ok := status == c.denial.Status() && cmp.Or(problem.Code, c.denial) == c.denial
	allowed := section == "public" || slices.Contains(c.sections, section)
	if allowed {
		ok = status < 500 && !slices.Contains([]int{401, 403, 429}, status) && problem.Code != c.denial
	}
	// The test nodes are machines, so the Kubernetes inventory routes may reject them.
	// TestAgentEndpointsAreLimitedByKind covers those routes.
	if !ok && (problem.Code != api.WrongNodeKind || !strings.HasPrefix(path, "/agent/v1/inventory/")) {
		t.Errorf("%s as %s = %d %s, want allowed: %t", route, c.name, status, problem.Detail, allowed)
	}
}

// operatorCallers returns a caller for each scope, with and without an app limit.
func (s *testServer) operatorCallers() (callers []routeCaller) {
	add := func(name, token string, denial api.Code, sections ...string) {
		callers = append(callers, routeCaller{name, http.DefaultClient, token, slices.Clone(sections), denial})
	}
	add("anonymous", "", api.OperatorTokenMissing)
	add("an unknown scope", s.tokenWithScope("root"), api.InsufficientScope)
	var all, limited []string
	for _, scope := range []string{"read", "operate", "deploy", "admin"} {
		all, limited = append(all, scope, scope+"+limited"), append(limited, scope+"+limited")
		add(scope, s.tokenWithScope(api.Scope(scope)), api.InsufficientScope, all...)
		if scope != "admin" { // an admin token cannot be limited to apps
			var created api.CreatedOperatorToken
			body := fmt.Sprintf(`{"name": %q, "scope": %[1]q, "apps": ["shop"]}`, scope)
			s.asAdmin("POST", api.CreateOperatorToken.Path, body).decode(s.t, 201, &created)
			add(scope+"+limited", created.Token, api.InsufficientScope, limited...)
		}
	}
	return callers
}

func (s *testServer) agentCallers() []routeCaller {
	_, approved := s.join("approved")
	_, revoked := s.join("revoked")
	s.mustSucceed("POST", "/api/v1/nodes/revoked/revoke", `{}`)
	var token api.CreatedJoinToken
	s.asAdmin("POST", api.CreateJoinToken.Path, `{"name": "unapproved"}`).decode(s.t, 201, &token)
	_, unapproved := s.joinWithToken(token.Token)
	return []routeCaller{
		{"an admin token", s.client(http2, nil), s.token, nil, api.CertificateMissing},
		{"a revoked node", s.client(http2, revoked), "", nil, api.NodeRevoked},
		{"an unapproved node", s.client(http2, unapproved), "", []string{"unapproved node"}, api.AwaitingApproval},
		{"a node", s.client(http2, approved), "", []string{"unapproved node", "node"}, api.AwaitingApproval},
	}
}

// Every route of both APIs admits exactly the callers in testdata/permissions.txt.
func TestRoutePermissions(t *testing.T) {
	testenv.SkipIfShort(t)
	t.Parallel()
	s := startServer(t, Config{})
	sections := readPermissions(t)
	operatorRoutes, agentRoutes := routesOf(s.api.OperatorHandler()), routesOf(s.api.AgentHandler())
	for route := range sections {
		if !slices.Contains(operatorRoutes, route) && !slices.Contains(agentRoutes, route) {
			t.Errorf("%s is listed, but is not a route", route)
		}
	}
	for _, c := range s.agentCallers() {
		for _, route := range agentRoutes {
			c.check(t, s.agentURL, route, cmp.Or(sections[route], "node"))
		}
	}
	for _, c := range s.operatorCallers() {
		for _, route := range operatorRoutes {
			c.check(t, s.operatorURL, route, cmp.Or(sections[route], "admin"))
		}
		if !testenv.IsFull() || len(c.sections) == 0 {
			continue
		}
		// The console calls the API with a session, which the registry does not accept.
		c.name += " session"
		c.token, _ = s.signIn(c.token)
		registry := routeCaller{c.name, c.client, c.token, nil, api.OperatorTokenInvalid}
		for _, route := range operatorRoutes {
			switch {
			case strings.HasSuffix(route, " /v2/*"):
				registry.check(t, s.operatorURL, route, sections[route])
			case route != "POST "+api.CreateSignInLink.Path: // see TestSessionCannotExtendItself
				c.check(t, s.operatorURL, route, cmp.Or(sections[route], "admin"))
			}
		}
	}
}
