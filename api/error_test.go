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

func TestEveryCodeHasItsVerdict(t *testing.T) {
	name := regexp.MustCompile(`^[a-z][a-z_]*$`)
	meanings := map[string]api.Code{}
	for _, code := range api.Codes() {
		switch {
		case !name.MatchString(string(code)) || len(code) > 40: // an agent's reason has 40 bytes
			t.Errorf("%q is no name", code)
		case code.Status() < 400 || code.Status() > 599 || http.StatusText(code.Status()) == "":
			t.Errorf("%s has the status %d", code, code.Status())
		case code.ExitCode() < 1 || code.ExitCode() > 125:
			t.Errorf("%s exits with %d", code, code.ExitCode())
		case len(code.Description()) < 20 || !strings.HasSuffix(code.Description(), "."):
			t.Errorf("%s means %q", code, code.Description())
		case meanings[code.Description()] != "":
			t.Errorf("%s and %s mean the same", code, meanings[code.Description()])
		case !slices.Contains([]api.Action{api.ActionRetry, api.ActionGiveUp, api.ActionRetrySlowly, api.ActionStop}, code.Action()):
			t.Errorf("nobody knows what follows %s", code)
		}
		meanings[code.Description()] = code
	}
	if codes := api.Codes(); !slices.IsSorted(codes) || len(codes) < 30 {
		t.Errorf("the codes are %v", codes)
	}
}

func TestVerdicts(t *testing.T) {
	for code, want := range map[api.Code]struct {
		status int
		then   api.Action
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
		"of_a_newer_server":    {http.StatusInternalServerError, api.ActionRetry, 1},
		"":                     {http.StatusInternalServerError, api.ActionRetry, 1},
	} {
		if code.Status() != want.status || code.Action() != want.then || code.ExitCode() != want.exit {
			t.Errorf("%s: %d, %s, %d", code, code.Status(), code.Action(), code.ExitCode())
		}
	}
	for _, code := range api.Codes() {
		if code.Action() == api.ActionStop && code != api.NodeRevoked {
			t.Errorf("%s ends an identity, which only node_revoked may", code)
		}
	}
}

func TestErrorsHoldAcrossTheWire(t *testing.T) {
	made := api.Errorf(api.TokenUsed, "the token %s was used", "tok_1").WithCause(errors.New("a secret"))
	made.Instance = "urn:uuid:1"
	text, err := json.Marshal(made)
	want := `{"type":"/problems/token_used","title":"Conflict","status":409,"detail":"the token tok_1 was used","code":"token_used","action":"give_up","instance":"urn:uuid:1"}`
	if err != nil || string(text) != want {
		t.Errorf("on the wire it is %s, %v", text, err)
	}
	read := new(api.Error)
	if err := json.Unmarshal(text, read); err != nil {
		t.Fatal(err)
	}
	wrapped := fmt.Errorf("join: %w", read)
	if !errors.Is(wrapped, api.TokenUsed) || errors.Is(wrapped, api.TokenExpired) || api.AsError(wrapped) != read || read.Error() != "token_used: the token tok_1 was used" {
		t.Errorf("read as %v", wrapped)
	}
	if !errors.Is(made, api.TokenUsed) || errors.Unwrap(made).Error() != "a secret" || errors.Unwrap(read) != nil {
		t.Error("the cause is on the wrong side")
	}
}

func TestUpgradeSaysWhichSide(t *testing.T) {
	e := api.Errorf(api.UpgradeRequired, "too old")
	e.VersionMismatch = &api.VersionMismatch{Reason: e.Detail, AgentVersion: "0.1.0", AgentProtocol: 1, SupportedMin: 2, SupportedMax: 3, Upgrade: "agent"}
	text, err := json.Marshal(e)
	want := `{"type":"/problems/upgrade_required","title":"Upgrade Required","status":426,"detail":"too old","code":"upgrade_required","action":"retry_slowly",` +
		`"error":"too old","agent_version":"0.1.0","agent_protocol":1,"supported_min":2,"supported_max":3,"upgrade":"agent"}`
	if err != nil || string(text) != want {
		t.Errorf("on the wire it is %s, %v", text, err)
	}
	read := new(api.Error)
	if err := json.Unmarshal(text, read); err != nil || *read.VersionMismatch != *e.VersionMismatch {
		t.Errorf("read as %+v, %v", read, err)
	}
}

// What has no code may hold what the caller should not read.
func TestUnknownErrorsSayNoMore(t *testing.T) {
	e := api.AsError(fmt.Errorf("open /etc/beckon/ca.key: %w", io.ErrUnexpectedEOF))
	text, err := json.Marshal(e)
	if err != nil || e.Code != api.Internal || strings.Contains(string(text), "ca.key") || !errors.Is(e, io.ErrUnexpectedEOF) {
		t.Errorf("on the wire it is %s, %v", text, err)
	}
}

// A newer server has codes that this agent does not know, and says what to do
// about them. It cannot end an identity by one.
func TestUnknownCodeSaysWhatNext(t *testing.T) {
	for _, c := range []struct {
		problem api.Error
		want    api.Action
	}{
		{api.Error{Code: "of_a_newer_server", Action: api.ActionGiveUp}, api.ActionGiveUp},
		{api.Error{Code: "of_a_newer_server", Action: api.ActionRetrySlowly}, api.ActionRetrySlowly},
		{api.Error{Code: "of_a_newer_server", Action: api.ActionStop}, api.ActionRetry},
		{api.Error{Code: "of_a_newer_server"}, api.ActionRetry},
		{api.Error{Code: api.NodeRevoked, Action: api.ActionRetry}, api.ActionStop},
		{api.Error{Code: api.TokenUsed, Action: api.ActionRetrySlowly}, api.ActionGiveUp},
	} {
		if got := c.problem.NextAction(); got != c.want {
			t.Errorf("%+v: got %s, want %s", c.problem, got, c.want)
		}
	}
}
