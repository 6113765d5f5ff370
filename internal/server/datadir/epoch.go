package datadir

import (
	"errors"
	"fmt"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// The directory enters an epoch when its chain stores the reconfiguration. The configuration files follow from that.
// cluster.toml is written last, so a start that finds it behind the chain writes all of them again.

// ErrRemoved is prime.ErrRemoved.
var ErrRemoved = errors.New("replica has been removed from its cluster")

// content is a file that is to be written.
type content struct {
	name string
	text []byte
}

// Chain returns the reconfigurations that the replica knows.
func (d *Dir) Chain() (*reconfig.Chain, error) { return d.chain, d.chainErr }

// Resume completes an interrupted change of epoch, and returns the configuration of the newest epoch. It must be called
// before other goroutines use the directory.
func (d *Dir) Resume(cfg config.Config) (config.Config, error) {
	if d.chainErr != nil {
		return cfg, d.chainErr
	}
	if err := d.enableReset(cfg); err != nil {
		return cfg, err
	}
	if err := d.openRosters(cfg); err != nil {
		return cfg, err
	}
	cfg, err := d.Adopt(cfg)
	if err != nil {
		return cfg, err
	}
	return cfg, d.SaveConfig()
}

// enableReset sets the chain aside if reset was enabled by hand in a stopped cluster that had been reconfigured. The
// earlier changes lead to another configuration, and no reset could follow them.
func (d *Dir) enableReset(cfg config.Config) error {
	all := d.chain.After(0)
	if cfg.Cluster.Reset == config.ResetForbidden || len(all) == 0 {
		return nil
	}
	switch last := &all[len(all)-1].Change; {
	case last.Next.Reset != config.ResetForbidden:
		return nil
	case last.Epoch > cfg.Cluster.Epoch:
		return fmt.Errorf("cannot enable reset: %s is of epoch %d, and the cluster has reached epoch %d; get that "+
			"epoch's file from an operator, and set reset there", config.ClusterFile, cfg.Cluster.Epoch, last.Epoch)
	}
	if err := d.remove(config.StartedFile); err != nil {
		return err
	}
	d.chain, d.chainErr = reconfig.SetChainAside(d.path)
	return d.chainErr
}

// Adopt returns the replica's configuration in the newest epoch of the chain. SaveConfig writes its files, and the
// epoch need not wait for that.
func (d *Dir) Adopt(cfg config.Config) (config.Config, error) {
	later := d.chain.After(cfg.Cluster.Epoch)
	if len(later) == 0 {
		return cfg, nil
	}
	if d.rosters != nil && d.chain.Skipped(later[0]) {
		d.rosters.Settle(cfg.Cluster.Epoch)
	}
	d.SignRosters(cfg, d.chain.Served(cfg.Cluster.Epoch-1)...)
	former, change := cfg.Cluster, &later[len(later)-1].Change
	if len(later) > 1 {
		former = later[len(later)-2].Change.Next
	}
	cfg.Cluster = change.Next
	if err := d.findSelf(&cfg); err != nil {
		return cfg, err
	}
	var files []content
	if len(change.Operators.Keys) > 0 {
		files = append(files, content{reconfig.OperatorsFile, change.Operators.Encode()})
	}
	text := change.Next.Encode()
	files = append(files, content{formerFile, former.Encode()}, content{config.StartedFile, text},
		content{config.ClusterFile, text})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.former, d.unsaved, d.files[config.ClusterFile] = &former, files, nil
	return cfg, nil
}

// findSelf sets the replica's ID and key in a new configuration. The identity key counts only after a recorded loss:
// otherwise the replica has got its new session key in another directory, and runs there.
func (d *Dir) findSelf(cfg *config.Config) error {
	loss, err := d.Loss()
	if err != nil || d.Keys().FindSelf(cfg) {
		return err
	}
	if err := d.reloadKeys(); err != nil { // an operator may have added one
		return err
	}
	if keys := d.Keys(); keys.FindSelf(cfg) || loss != nil && keys.FindPermanent(cfg) {
		return nil
	}
	return d.errRemoved(&cfg.Cluster)
}

// SaveConfig writes the files of the configuration that Adopt has returned, or waits for a call that does.
func (d *Dir) SaveConfig() error {
	d.saving.Lock()
	defer d.saving.Unlock()
	d.mu.Lock()
	files := d.unsaved
	d.mu.Unlock()
	for _, f := range files {
		if err := d.Write(f.name, f.text); err != nil {
			return fmt.Errorf("cannot write %s: %w; the data directory must be writable and have free space", f.name, err)
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.unsaved = nil
	return nil
}

// KeepStarted saves the configuration that the log belongs to, unless the directory has it.
func (d *Dir) KeepStarted(cfg config.Config) error {
	if d.has(config.StartedFile) {
		return nil
	}
	return d.Write(config.StartedFile, cfg.Cluster.Encode())
}

// readFormer reads the previous configuration. It only helps to find peers, so a damaged one is ignored.
func (d *Dir) readFormer() error {
	text, err := fsutil.Read(d.join(formerFile))
	if err != nil && !vfs.IsTooLarge(err) {
		return err
	}
	if c, err := config.ParseCluster(formerFile, text); err == nil {
		d.former = &c
	}
	return nil
}

// Former returns the configuration of the previous epoch; nil if it is unknown.
func (d *Dir) Former(cfg config.Config) *config.Cluster {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.former == nil || d.former.ID != cfg.Cluster.ID {
		return nil
	}
	return d.former
}

// Ending returns how the current epoch ends, or how an earlier one ended; zero if neither is recorded.
func (d *Dir) Ending() (e host.Ended, err error) {
	if _, err := d.decode(EndingFile, &e); err != nil {
		return host.Ended{}, fmt.Errorf("%w: %w", ErrStorage, d.damaged(EndingFile, err))
	}
	return e, nil
}

// SetEnding records how an epoch ends.
func (d *Dir) SetEnding(e host.Ended) error { return d.encode(EndingFile, e) }
