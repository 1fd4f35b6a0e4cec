package agent

import (
	"context"
	"errors"

	"github.com/beckon-fleet/beckon/api"
)

func refuseBuild(context.Context, api.BuildPayload) (api.BuildResult, error) {
	return api.BuildResult{}, errors.New("this agent cannot build images yet")
}
