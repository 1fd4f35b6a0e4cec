package api_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
)

func TestCodeTableIsWellFormed(t *testing.T) {
	name := regexp.MustCompile(`^[a-z][a-z_]*$`)
	descriptions := map[string]api.Code{}
	for _, code := range api.Codes() {
		switch {
		case !name.MatchString(string(code)) || len(code) > 40: // must fit in Result.Reason
			t.Errorf("code %q is not snake_case of at most 40 bytes", code)
		case code.Status() < 400 || code.Status() > 599 || http.StatusText(code.Status()) == "":
			t.Errorf("%s.Status() = %d, want a standard error status", code, code.Status())
		case code.ExitCode() < 1 || code.ExitCode() > 125:
			t.Errorf("%s.ExitCode() = %d, want 1 to 125", code, code.ExitCode())
		case len(code.Description()) < 20 || !strings.HasSuffix(code.Description(), "."):
			t.Errorf("%s.Description() = %q, want a full sentence", code, code.Description())
		case descriptions[code.Description()] != "":
			t.Errorf("%s and %s have the same description", code, descriptions[code.Description()])
		case !slices.Contains([]api.Action{api.ActionRetry, api.ActionGiveUp, api.ActionRetrySlowly, api.ActionStop},
			code.Action()):
			t.Errorf("%s has an unknown action", code)
		}
		descriptions[code.Description()] = code
	}
	if codes := api.Codes(); !slices.IsSorted(codes) || len(codes) < 30 {
		t.Errorf("Codes() = %v, want at least 30 sorted codes", codes)
	}
}

func TestCodeProperties(t *testing.T) {
	for code, want := range map[api.Code]struct {
		status int
		action api.Action
		exit   int
	}{
		api.Invalid:            {http.StatusBadRequest, api.ActionGiveUp, 2},
		api.NodeRevoked:        {http.StatusForbidden, api.ActionStop, 77},
		api.NodeUnknown:        {http.StatusUnauthorized, api.ActionRetrySlowly, 3},
		api.CertificateExpired: {http.StatusUnauthorized, api.ActionRetrySlowly, 3},
		api.CommandExpired:     {http.StatusGone, api.ActionGiveUp, 5},
		api.CommandCanceled:    {http.StatusGone, api.ActionGiveUp, 5},
		api.AckedElsewhere:     {http.StatusConflict, api.ActionGiveUp, 5},
		api.ResultConflict:     {http.StatusConflict, api.ActionGiveUp, 5},
		api.TokenUsed:          {http.StatusConflict, api.ActionGiveUp, 5},
		api.MachineEnrolled:    {http.StatusConflict, api.ActionGiveUp, 5},
		api.TooLarge:           {http.StatusRequestEntityTooLarge, api.ActionGiveUp, 2},
		api.NotFound:           {http.StatusNotFound, api.ActionGiveUp, 4},
		api.Unavailable:        {http.StatusServiceUnavailable, api.ActionRetry, 6},
		api.UpgradeRequired:    {http.StatusUpgradeRequired, api.ActionRetrySlowly, 7},
		"future_name":          {http.StatusInternalServerError, api.ActionRetry, 1},
		"":                     {http.StatusInternalServerError, api.ActionRetry, 1},
	} {
		if code.Status() != want.status || code.Action() != want.action || code.ExitCode() != want.exit {
			t.Errorf("%s: got {%d %s %d}, want %v", code, code.Status(), code.Action(), code.ExitCode(), want)
		}
	}
	for _, code := range api.Codes() {
		if code.Action() == api.ActionStop && code != api.NodeRevoked {
			t.Errorf("%s has the stop action, which is reserved for node_revoked", code)
		}
	}
}

func TestErrorJSONRoundTrip(t *testing.T) {
	original := api.Errorf(api.TokenUsed, "the token %s was used", "tok_1").WithCause(errors.New("a secret"))
	original.Instance = "urn:uuid:1"
	data, err := json.Marshal(original)
	want := `{"type":"/problems/token_used","title":"Conflict","status":409,` +
		`"detail":"the token tok_1 was used","code":"token_used",` +
		`"action":"give_up","instance":"urn:uuid:1"}`
	if err != nil || string(data) != want {
		t.Errorf("Marshal() = %s, %v; want %s", data, err, want)
	}
	decoded := new(api.Error)
	if err := json.Unmarshal(data, decoded); err != nil {
		t.Fatal(err)
	}
	wrapped := fmt.Errorf("join: %w", decoded)
	if !errors.Is(wrapped, api.TokenUsed) || errors.Is(wrapped, api.TokenExpired) ||
		api.AsError(wrapped) != decoded || decoded.Error() != "token_used: the token tok_1 was used" {
		t.Errorf("decoded error = %v, want the original code and detail", wrapped)
	}
	if !errors.Is(original, api.TokenUsed) ||
		errors.Unwrap(original).Error() != "a secret" || errors.Unwrap(decoded) != nil {
		t.Error("the cause must be available on the original error and not on the decoded one")
	}
}

func TestVersionMismatchJSONRoundTrip(t *testing.T) {
	e := api.Errorf(api.UpgradeRequired, "too old")
	e.VersionMismatch = &api.VersionMismatch{
		Reason: e.Detail, AgentVersion: "0.1.0", AgentProtocol: 1, SupportedMin: 2, SupportedMax: 3, Upgrade: "agent",
	}
	data, err := json.Marshal(e)
	want := `{"type":"/problems/upgrade_required","title":"Upgrade Required","status":426,` +
		`"detail":"too old","code":"upgrade_required","action":"retry_slowly",` +
		`"error":"too old","agent_version":"0.1.0","agent_protocol":1,` +
		`"supported_min":2,"supported_max":3,"upgrade":"agent"}`
	if err != nil || string(data) != want {
		t.Errorf("Marshal() = %s, %v; want %s", data, err, want)
	}
	decoded := new(api.Error)
	if err := json.Unmarshal(data, decoded); err != nil || *decoded.VersionMismatch != *e.VersionMismatch {
		t.Errorf("Unmarshal() = %+v, %v; want the original version details", decoded, err)
	}
}

func TestAsErrorHidesInternalDetails(t *testing.T) {
	e := api.AsError(fmt.Errorf("open /etc/beckon/ca.key: %w", io.ErrUnexpectedEOF))
	data, err := json.Marshal(e)
	if err != nil || e.Code != api.Internal ||
		strings.Contains(string(data), "ca.key") || !errors.Is(e, io.ErrUnexpectedEOF) {
		t.Errorf("Marshal() = %s, %v; want an internal error without the cause", data, err)
	}
}

// An agent follows the server's action for an unknown code, unless that would
// discard its identity.
func TestNextAction(t *testing.T) {
	for _, c := range []struct {
		problem api.Error
		want    api.Action
	}{
		{api.Error{Code: "future_name", Action: api.ActionGiveUp}, api.ActionGiveUp},
		{api.Error{Code: "future_name", Action: api.ActionRetrySlowly}, api.ActionRetrySlowly},
		{api.Error{Code: "future_name", Action: api.ActionStop}, api.ActionRetry},
		{api.Error{Code: "future_name"}, api.ActionRetry},
		{api.Error{Code: api.NodeRevoked, Action: api.ActionRetry}, api.ActionStop},
		{api.Error{Code: api.TokenUsed, Action: api.ActionRetrySlowly}, api.ActionGiveUp},
	} {
		if got := c.problem.NextAction(); got != c.want {
			t.Errorf("%+v: got %s, want %s", c.problem, got, c.want)
		}
	}
}
