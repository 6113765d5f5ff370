package node

import (
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/group"
	"github.com/primebft/prime/internal/host"
	"github.com/primebft/prime/internal/sign"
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
	rule, err := sign.ForRule(cfg.Cluster.Verification)
	if err != nil {
		return err
	}
	shares, err := openShares(cfg, shared.Group(), scheme)
	if err != nil {
		return err
	}
	keyring, err := shared.Keyring(shares)
	if err != nil {
		return err
	}
	if _, err := sign.NewSigner(keyring, rule, group.ID(cfg.Node.ID), cfg.Key); err != nil {
		return err
	}
	_, err = shared.NewCore(localOf(cfg, 0, false))
	return err
}
