package delivery

import (
	"fmt"

	"github.com/primebft/prime/app"
)

// versions is as which version of itself the application acts. Only the goroutine that calls it uses them.
type versions struct {
	told   bool // it knows now
	as     int  // … this
	before int  // version in the epoch before the one that runs
}

// CheckVersion says, as an error, that an application does not know a version of itself. A process of its own says what
// it knows when it attaches; asked says that this matters already.
func CheckVersion(a app.Application, version int, asked bool) error {
	if _, ok := a.(process); ok && !asked {
		return nil
	}
	newest := 0
	if v, ok := a.(app.Versioned); ok {
		newest = v.NewestVersion()
	}
	if version > newest {
		return fmt.Errorf("its application supports versions up to %d, not version %d: install the new application first",
			newest, version)
	}
	return nil
}

// act has the application execute what follows, from an ordinal on, as a version of itself.
func (v *versions) act(application app.Application, version int, from uint64) error {
	if v.told && v.as == version {
		return nil
	}
	if a, ok := application.(app.Versioned); ok {
		if err := a.Version(version, from); err != nil {
			return fmt.Errorf("the application cannot switch to version %d at ordinal %d: %w", version, from, err)
		}
	}
	v.told, v.as = true, version
	return nil
}

// deliver gives the application the batch of a turn, which is of one epoch.
func (d *Deliverer) deliver(t *turn) ([][]byte, error) {
	batch, version := t.batch, d.o.Version
	if batch[0].Epoch < d.o.Running {
		version = d.versions.before
	}
	if d.db != nil {
		d.has = batch[len(batch)-1].Position()
		return d.versions.applyDatabase(d.o.App, d.db, batch, version)
	}
	if err := d.versions.act(d.o.App, version, batch[0].Ordinal); err != nil {
		return nil, err
	}
	if err := d.keep(t, version); err != nil {
		return nil, err
	}
	return d.calls.deliver(batch)
}
