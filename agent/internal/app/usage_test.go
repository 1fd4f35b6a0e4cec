package app_test

import (
	"testing"
	"time"

	"github.com/beckon-fleet/beckon/api"
	"github.com/beckon-fleet/beckon/e2e/harness/testenv"
)

// What an instance uses is known on both runtimes: its memory at the first
// look, and how busy it was at the second.
func TestInstanceResourceUsage(t *testing.T) {
	testenv.SkipUnlessFull(t)
	onBoth(t, func(t *testing.T, b bench) {
		n := b.alone(t)
		if all, omitted := n.Usage(n.ctx); all != nil || omitted != 0 {
			t.Errorf("before anybody has looked there are %+v and %d", all, omitted)
		}
		n.Observe(n.ctx)
		if all, _ := n.Usage(n.ctx); all == nil || len(all) != 0 {
			t.Errorf("where nothing runs there are %+v", all)
		}
		p := n.next("tick", "2ms", "1000000")
		p.Resources.MemBytes = 64 << 20
		n.deploy(p)
		n.Observe(n.ctx)
		all, omitted := n.Usage(n.ctx)
		if len(all) != 1 || omitted != 0 || all[0].CPUCores != nil {
			t.Fatalf("the first look has %+v and omits %d", all, omitted)
		}
		var second api.InstanceMetrics
		n.until("it is seen to be busy", func() bool {
			all, _ := n.Usage(n.ctx)
			second = all[0]
			return second.CPUCores != nil && *second.CPUCores > 0
		})
		if second.DeploymentID != p.DeploymentID || *second.CPUCores > 64 ||
			second.MemBytes == nil || *second.MemBytes < 100<<10 || *second.MemBytes > 64<<20 {
			t.Errorf("it is %+v", second)
		}
		if second.MemLimit != nil && *second.MemLimit != 64<<20 ||
			b.runtime == api.RuntimeDocker && second.MemLimit == nil {
			t.Errorf("its limit is %v", second.MemLimit)
		}
		if second.Restarts == nil || *second.Restarts != 0 ||
			second.StartedAt == nil || time.Since(*second.StartedAt) > time.Hour {
			t.Errorf("its life is %+v", second)
		}
	})
}
