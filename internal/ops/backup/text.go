package backup

import (
	"fmt"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sys/figures"
)

// RestoredText describes the backup from which a cluster started.
func RestoredText(r *reconfig.Restored) string {
	return fmt.Sprintf("from a backup as of %s: ordinal %d, epoch %d of cluster %.16s", figures.Moment(r.Time), r.Ordinal,
		r.Epoch, figures.Printable(r.Cluster))
}

// Verdict says what the check of a backup has shown, with or without a trusted configuration.
func Verdict(trusted bool) string {
	if !trusted {
		return "all blocks match the signatures, but the signers' keys come from the backup itself; " +
			"pass the cluster's cluster.toml to --trust to verify them"
	}
	return "all blocks match the signatures of replicas of the trusted cluster"
}
