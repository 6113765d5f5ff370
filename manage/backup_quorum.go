package manage

import (
	"context"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/sys/chans"
)

const (
	quorumPoll   = 3 * time.Second // between two surveys while a call waits for a checkpoint
	quorumOutage = time.Minute     // after which a call without an explicit timeout gives up
)

// missingQuorum returns why the cluster cannot write a checkpoint, or nil.
func missingQuorum(ctx context.Context, cluster config.Cluster, once bool) error {
	running, _ := survey.Find(ctx, cluster, nil)
	if running == nil {
		return nil
	}
	return running.MissingQuorum(once)
}

// watchQuorum reports a missing quorum while waiting returns true, and calls giveUp if the outage lasts. stop returns
// the last finding, with the remedy.
func (c *call) watchQuorum(cluster config.Cluster, remedy string, waiting func() bool,
	giveUp func()) (stop func() error) {
	var missing error
	stopWatch := background(c.ctx, func(ctx context.Context) {
		for seen := time.Now(); chans.Sleep(ctx, quorumPoll) == nil; {
			var err error
			if waiting() {
				err = missingQuorum(ctx, cluster, false)
			}
			switch {
			case ctx.Err() != nil:
			case err == nil:
				missing, seen = nil, time.Now()
			case missing == nil:
				missing = fmt.Errorf("%w; %s", err, remedy)
				c.report(Progress{Step: StepBackup, Text: missing.Error()})
			case time.Since(seen) >= quorumOutage && c.options.Timeout == 0:
				giveUp()
			}
		}
	})
	return func() error {
		stopWatch()
		return missing
	}
}
