package node

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/host"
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
