package agent

import "context"

// answerHere answers the other programs of this machine. An agent that cannot
// does all its other work: its folder may be in a place where nothing can stand
// beside it.
func (a *Agent) answerHere(ctx context.Context) {
	if a.cfg.DisableLocalAPI {
		return
	}
	if err := a.local.Run(ctx); err != nil {
		a.cfg.Log.Warn("the agent does not answer other programs of this machine", "err", err)
	}
}
