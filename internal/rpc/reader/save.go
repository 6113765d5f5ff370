package reader

import (
	"math"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// saving returns an OnChange that first saves the configuration in ClusterFile.
//
// An application that restarts from ordinal 1 learns the versions of earlier epochs by passing through them, so its
// file stays at the last epoch from which it can start.
func saving(o FollowerOptions) func(config.Cluster) {
	restoresSince := math.MaxInt // the first application version that can start from a checkpoint
	if o.Stateless || delivery.IsProcess(o.App) {
		restoresSince = 0
	} else if app.WayOf(o.App) == app.EnginesWay {
		restoresSince = delivery.SnapshotsSince(o.App)
	}
	return func(next config.Cluster) {
		if v := next.ApplicationVersion; v == 0 || v >= restoresSince {
			reconfig.KeepCurrent(o.ClusterFile, next, o.Log)
		}
		if o.OnChange != nil {
			o.OnChange(next)
		}
	}
}
