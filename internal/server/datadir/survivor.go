package datadir

import (
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
)

// A survivor's directory is trustworthy, but may be old. The replica may have signed with its session key in this
// epoch and in later ones, so its loss covers them all. The only exception is an epoch that operators force afterwards.

// MarkSurvivor is prime recover --survivor. Its record replaces that of Forget.
func (d *Dir) MarkSurvivor(cfg config.Config, why string) error {
	s, err := d.MarkerSituation(cfg)
	if err == nil {
		cfg, err = d.Resume(cfg)
	}
	if err != nil {
		return err
	}
	refuse := func(cause string) error {
		return &config.Problem{File: d.path, What: fmt.Sprintf("r%d cannot be a survivor: %s", cfg.Node.ID, cause),
			Remedy: "restore its whole data directory, or name it in --replace-replica of prime change --survivors"}
	}
	hasLog, err := d.hasLog(cfg.Cluster.Epoch)
	switch {
	case err != nil:
		return err
	case len(cfg.Cluster.Replicas) == 1:
		return &config.Problem{File: d.path, What: "the only replica of a cluster needs no forced reconfiguration",
			Remedy: "start it without prime recover"}
	case !hasLog || !s.Durable || s.Marker == membership.EphemeralMarker:
		return refuse(fmt.Sprintf("it has no write-ahead log of epoch %d", cfg.Cluster.Epoch))
	case !cfg.Speaks():
		return refuse("its session key is missing")
	}
	return d.declareLoss(cfg, membership.Loss{Survivor: true}, why)
}

// NoteOffer records at a survivor that operators are forcing a configuration. The replica may then enter that epoch by
// any route, for example by following the survivors that have accepted the change first.
func (d *Dir) NoteOffer(next *config.Cluster) error {
	l, err := d.Loss()
	if l == nil || !l.Survivor || l.Offered == digestText(next) {
		return err
	}
	l.Offered = digestText(next)
	return d.rewriteLoss(l)
}

// LimitLoss limits a survivor's loss to the previous epoch if cfg is the configuration that NoteOffer has recorded.
func (d *Dir) LimitLoss(cfg config.Config) error {
	l, err := d.Loss()
	if l == nil || !l.Survivor || l.Offered != digestText(&cfg.Cluster) {
		return err
	}
	l.Epoch, l.Survivor, l.Offered = cfg.Cluster.Epoch-1, false, ""
	return d.rewriteLoss(l)
}

func digestText(c *config.Cluster) string { return fmt.Sprintf("%x", c.Digest()) }

func (d *Dir) rewriteLoss(l *Loss) error {
	if err := d.storeLoss(*l); err != nil {
		return fmt.Errorf("%w: cannot write %s: %w; the data directory must be writable and have free space", ErrStorage,
			RenewalFile, err)
	}
	return nil
}
