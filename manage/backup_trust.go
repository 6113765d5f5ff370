package manage

import (
	"errors"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/ops/backup"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/shell"
	"github.com/primebft/prime/internal/sys/vfs"
)

// TrustNone, in place of a trusted configuration, accepts a backup of any origin, including a forged one. Only damage
// is detected. It is --trust none.
const TrustNone = "none"

var errNoTrust = errkind.Invalid(errors.New("--trust: a backup cannot be verified against its own keys; specify the " +
	"current cluster.toml of the cluster that was backed up, or --trust none to accept a backup of any origin"))

// anchors are the paths of the configurations that the caller trusts. The history beside them is no anchor: operators
// renew their files so that retired keys can no longer forge a backup.
type anchors struct {
	current, earlier string
	restoring        bool // selects the remedy in errors
}

// verify checks the signers of a backup, and returns the current configuration.
func (a anchors) verify(f *backup.File) (config.Cluster, error) {
	current, operators, err := load(clusterdir.File(a.current))
	if err != nil {
		return current, err
	}
	refusal := f.Trust(current, operators)
	if current.ID != f.Cluster.ID {
		if a.restoring && errors.Is(refusal, backup.ErrUntrusted) {
			refusal = fmt.Errorf("%w; pass the %s of the backup's cluster to --trust; if a cluster restored from it "+
				"has revoked keys since, also add --own-settings and list the permitted keys in the new cluster",
				refusal, config.ClusterFile)
		}
		return current, refusal
	}
	// Otherwise the backup's own lists of keys would apply, and retired keys could choose them.
	predates := f.Cluster.Epoch < current.Epoch
	if a.earlier != "" {
		earlier, operators, err := load(clusterdir.File(a.earlier))
		if err != nil {
			return current, err
		}
		if earlier.Epoch > current.Epoch {
			return current, errkind.Invalid(fmt.Errorf("--trust-earlier: its epoch %d is later than epoch %d of --trust; "+
				"pass the newest configuration to --trust", earlier.Epoch, current.Epoch))
		}
		if refusal != nil && predates {
			refusal = f.Trust(earlier, operators)
		}
	}
	switch {
	case refusal == nil:
		return current, nil
	case predates:
		return current, fmt.Errorf("%w; %s", refusal, a.remedy(f.Cluster.Epoch))
	}
	return current, fmt.Errorf("%w; pass the newest %s to --trust", refusal, config.ClusterFile)
}

// remedy says how to verify a backup from an epoch before the current configuration.
func (a anchors) remedy(epoch uint32) string {
	flag := "use --trust"
	if a.restoring {
		flag = "keep --trust, so that revoked keys stay revoked, and add --trust-earlier"
	}
	text := fmt.Sprintf("if no attacker has both the retired keys and write access to the backup, %s with your %s "+
		"of epoch %d or earlier", flag, config.ClusterFile, epoch)
	var newest uint32
	all := archived(clusterdir.File(a.current))
	for e := range all {
		if e <= epoch {
			newest = max(newest, e)
		}
	}
	if newest > 0 {
		text += ", such as " + shell.Name(all[newest])
	}
	return text
}

// archived returns the paths of the earlier versions that plan.keep has left beside a cluster.toml, by epoch. It omits
// those that it cannot list.
func archived(file string) map[uint32]string {
	all := map[uint32]string{}
	paths, _ := vfs.Match(filepath.Dir(file), "*.epoch-*")
	for _, path := range paths {
		digits := strings.TrimPrefix(filepath.Base(path), filepath.Base(file)+".epoch-")
		if epoch, err := strconv.ParseUint(digits, 10, 32); err == nil {
			all[uint32(epoch)] = path
		}
	}
	return all
}
