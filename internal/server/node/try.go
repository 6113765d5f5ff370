package node

import (
	"path/filepath"
	"slices"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/threshold"
)

// Try says why no replica could be opened with a configuration, as far as that can be told without its folder and its
// links. It changes nothing.
func Try(cfg config.Config, scheme threshold.Scheme) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	shared, err := host.NewShared(cfg.Cluster)
	if err != nil {
		return err
	}
	keys, err := openKeys(cfg, shared, scheme)
	if err != nil {
		return err
	}
	if _, err := keys.signer(cfg); err != nil {
		return err
	}
	_, err = shared.NewCore(localOf(cfg, 0, false))
	return err
}

// CheckFiles reads the small state files that Open reads, and returns one error for each that would prevent a start. It
// reads neither the write-ahead log nor checkpoints, and changes nothing.
func CheckFiles(cfg config.Config) []error {
	if cfg.Node.Storage.Mode != config.StorageDurable {
		return nil
	}
	var errs [5]error
	log, _ := logOf(cfg.Cluster.Epoch)
	_, errs[0] = delivery.OpenTrust(cfg.Dir, nil)
	_, errs[1] = readEnding(cfg.Dir)
	_, errs[2] = readUsageFile(cfg.Dir)
	errs[3] = checkLogLink(filepath.Join(cfg.Dir, log))
	if !feature.OneExecutionRule.In(cfg.Cluster.Rules) {
		_, errs[4] = readRule(filepath.Join(cfg.Dir, ruleFile(cfg.Cluster.Epoch)))
	}
	return slices.DeleteFunc(errs[:], func(err error) bool { return err == nil })
}
