package command_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/server/internal/command"
	"github.com/beckon-fleet/beckon/server/internal/servertest"
	"github.com/beckon-fleet/beckon/server/internal/store"
)

// failingObserver observes every command kind and always returns err.
type failingObserver struct{ err error }

func (failingObserver) Kinds() []api.AnyKind { return api.Kinds }

func (o failingObserver) CommandChanged(*store.Tx, command.Command, api.State, *api.Result) error {
	return o.err
}

func TestNewRequiresOneObserverPerKind(t *testing.T) {
	_, err := command.New(command.Config{})
	for _, k := range api.Kinds {
		if err == nil || !strings.Contains(err.Error(), k.Name()) {
			t.Errorf("New() without observers = %v, want an error naming %s", err, k.Name())
		}
	}
	overlapping := []command.Observer{failingObserver{}, command.DiagnosticsObserver{}}
	if _, err := command.New(command.Config{Observers: overlapping}); err == nil {
		t.Error("New() with two observers for one kind succeeded, want an error")
	}
}

func TestObserverErrorRollsBackTransition(t *testing.T) {
	servertest.EachDB(t, func(t *testing.T, f *servertest.Fleet) {
		id := f.Join(t, "web").SendStop(t).ID
		want := errors.New("observer failed")
		commands, err := command.New(command.Config{
			Store: f.Store, Hub: f.Hub, Authority: f.Authority, Nodes: f.Nodes,
			Observers: []command.Observer{failingObserver{want}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := commands.Cancel(t.Context(), api.CancelCommandRequest{ID: id}); !errors.Is(err, want) {
			t.Errorf("Cancel() = %v, want %v", err, want)
		}
		if s, events := f.CommandStatus(t, id), f.EventKinds(t, id); s.State != api.Queued || len(events) != 1 {
			t.Errorf("state = %s, events = %v; want queued with one event", s.State, events)
		}
	})
}
