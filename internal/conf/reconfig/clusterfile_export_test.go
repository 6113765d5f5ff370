package reconfig

import (
	"time"

	"github.com/primebft/prime/config"
)

// SaveCluster and ErrManaged are for the tests of KeepCurrent.
var (
	SaveCluster = func(file string, next config.Cluster, wait time.Duration) error {
		return saveCluster(file, next, next.Encode(), nil, wait)
	}
	ErrManaged = errManaged
)
