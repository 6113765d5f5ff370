package datadir

import (
	"errors"
	"fmt"
	"slices"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/recovery"
)

// Usage is the content of ApplicationFile. Checkpoints depend on how the application transfers state, so that may
// change only with the application version, at all replicas alike.
type Usage struct {
	First   uint32 `json:"first_epoch"` // of the stream; the record is void once the cluster has been reset
	Version int    `json:"application_version"`
	Way     string `json:"way"` // an app.Way; empty until an application has executed something
	// Older says, without a Way, that the directory has checkpoints from before this file, which show the way instead.
	Older bool `json:"older_checkpoints,omitempty"`
}

// Usage returns the recorded usage; zero if there is none.
func (d *Dir) Usage() (u Usage, err error) {
	if _, err := d.decode(ApplicationFile, &u); err != nil {
		return Usage{}, fmt.Errorf("%w: %w", ErrStorage, d.damaged(ApplicationFile, err))
	}
	return u, nil
}

// SetUsage records the usage. If a way cannot be recorded, it removes the earlier record, which would admit any
// application.
func (d *Dir) SetUsage(u Usage) error {
	err := d.encode(ApplicationFile, u)
	if err != nil && u.Way != "" {
		return errors.Join(err, d.remove(ApplicationFile))
	}
	return err
}

// FirstUse returns the record that the application has not been seen empty yet, or nil. founding says that the replica
// is in the first epoch of the stream, and knows of no loss. Its first start then creates the record, before Mark.
func (d *Dir) FirstUse(founding bool) (delivery.FirstUse, error) {
	usage, err := d.Usage()
	switch {
	case err != nil:
	case usage.Way != "": // a release that ignores the record may have delivered since
		err = d.remove(firstUseFile)
	case founding && !d.Used() && !d.Joined():
		err = d.Write(firstUseFile, nil)
	}
	if err != nil || !d.has(firstUseFile) {
		return nil, err
	}
	d.checksFirstUse.Store(true)
	return firstUse{d}, nil
}

// withdrawFirstUse removes the record if an open replica learns that it has run before, in another directory.
// A loss that prime recover declares is no such evidence.
func (d *Dir) withdrawFirstUse() error {
	if !d.checksFirstUse.Load() {
		return nil
	}
	return d.remove(firstUseFile)
}

// firstUse implements delivery.FirstUse.
type firstUse struct{ dir *Dir }

func (f firstUse) Path() string  { return f.dir.join(firstUseFile) }
func (f firstUse) Remove() error { return f.dir.remove(firstUseFile) }

// OpenRecovery returns the stored verdicts on the application's state.
func (d *Dir) OpenRecovery() (*recovery.File, recovery.Trust, error) {
	if d.trustErr != nil {
		return nil, recovery.Trust{}, fmt.Errorf("%w; if that does not help, %s", unreadable(d.trustErr),
			recovery.RecordRemedy)
	}
	if _, err := d.decode(recovery.RecordFile, new(struct{})); err != nil {
		return nil, recovery.Trust{}, d.damaged(recovery.RecordFile, err)
	}
	return recovery.Load(d.path, recoveryFiles{d})
}

// CondemnApplication is prime recover --application.
func (d *Dir) CondemnApplication(cfg config.Config) error {
	refuse := func(why, remedy string) error {
		return &config.Problem{File: d.path, What: "cannot replace the application's state: " + why, Remedy: remedy}
	}
	s, err := d.MarkerSituation(cfg)
	usage, _ := d.Usage() // a damaged record shows nothing
	_, _, damage := d.OpenRecovery()
	switch {
	case err != nil:
		return err
	case s.Alone:
		return refuse("no other replica has it", "restore a backup, or remove the file "+recovery.RecordFile+" to keep it")
	case !s.Durable || !d.Used():
		return refuse("no durable replica has run in this directory", "check --dir, or omit --application")
	case damage == nil && usage.Way != "" && usage.Way != app.EnginesWay.String():
		return refuse("the application has no snapshots", "omit --application")
	}
	if err := d.remove(ResultsFile); err != nil { // those of the wrong state would make a correct replay differ
		return err
	}
	return recovery.Condemn(recoveryFiles{d})
}

// recoveryFiles implements recovery.Directory.
type recoveryFiles struct{ *Dir }

func (f recoveryFiles) Remove(name string) error { return f.remove(name) }

// CheckState returns one error for each file beside the log that would keep a durable replica from opening it.
func (d *Dir) CheckState(cfg config.Config) []error {
	if cfg.Node.Storage.Mode != config.StorageDurable {
		return nil
	}
	var errs [5]error
	_, _, errs[0] = d.OpenRecovery()
	_, errs[1] = d.Ending()
	_, errs[2] = d.Usage()
	_, errs[3] = d.hasLog(cfg.Cluster.Epoch)
	_, errs[4] = d.rule(cfg.Cluster.Epoch)
	return slices.DeleteFunc(errs[:], func(err error) bool { return err == nil })
}
