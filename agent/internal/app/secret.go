package app

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/beckon-fleet/beckon/api"
)

// furnish puts what the secret sets of an app hold into the environment of its next
// instance: a later set counts before an earlier, and all before env. versions says
// which they are. Without one of them nothing is run.
func furnish(p *api.DeployPayload, given []api.SecretSet) (versions string, err error) {
	if len(p.Secrets) == 0 {
		return "", nil
	}
	sets := map[string]api.SecretSet{}
	for _, set := range given {
		sets[set.Name] = set
	}
	env, words := maps.Clone(p.Env), []string(nil)
	if env == nil {
		env = map[string]string{}
	}
	for _, name := range p.Secrets {
		set, ok := sets[name]
		if !ok {
			return "", fmt.Errorf("server did not send the required secret set %s; deploy the app again", name)
		}
		maps.Copy(env, set.Values)
		words = append(words, fmt.Sprintf("%s=%d", name, set.Version))
	}
	p.Env = env
	return strings.Join(words, ","), nil
}

// refurnish removes the instance that an earlier try has made, where the secrets have
// changed since: the server says of the deployment what it gave last.
func (d *deployment) refurnish(ctx context.Context) error {
	if d.target.id == "" || d.target.secrets == d.secrets {
		return nil
	}
	if err := d.discard(ctx, d.target); err != nil {
		return err
	}
	d.target = instance{}
	return nil
}
