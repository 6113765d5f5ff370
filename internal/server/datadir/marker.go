package datadir

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sys/dirlock"
)

// markerFormat is the only format of the start marker that any release writes or accepts.
const markerFormat = 1

// marker is the content of the start marker, which is durable before the replica's first signature in an epoch.
type marker struct {
	Format      int       `json:"format"`
	Cluster     string    `json:"cluster"` // in hexadecimal
	Replica     int       `json:"replica"`
	Incarnation uint32    `json:"incarnation"`
	Started     time.Time `json:"started"`
	Durable     bool      `json:"durable,omitempty"` // everything has been logged since then
	Epoch       uint32    `json:"epoch,omitempty"`   // of the last start; 0 stands for 1, as in release 1
	// Born is the birth time of the marker's own file, in Unix nanoseconds; 0 if unknown. A copy is a younger file.
	Born int64 `json:"born,omitempty"`
}

// marker returns the start marker and its kind. A damaged one has the fields that could be read.
func (d *Dir) marker() (m marker, kind membership.Marker) {
	switch exists, err := d.decode(dirlock.MarkerFile, &m); {
	case !exists:
		return m, membership.NoMarker
	case err != nil || m.Started.IsZero():
		// A later format may have other fields, and may compute its checksum differently.
		text, _ := d.text(dirlock.MarkerFile)
		var header struct{ Format int }
		_ = json.Unmarshal(text, &header) // an unreadable number stays 0
		m.Format = header.Format
		repairable := writtenWith(text, "format", markerFormat)
		if m.Format == markerFormat && !errors.Is(err, errChecksum) || m.Format == 0 || repairable {
			m = marker{} // it is not a later format, either
		}
		return m, membership.DamagedMarker
	case m.Durable:
		return m, membership.DurableMarker
	}
	return m, membership.EphemeralMarker
}

// MarkerSituation returns the part of Situation that its methods CheckMarker and Begun need.
func (d *Dir) MarkerSituation(cfg config.Config) (membership.Situation, error) {
	s := membership.Situation{Setup: membership.SetupOf(&cfg)}
	m, kind := d.marker()
	s.Marker, s.Marked, s.Copied = kind, max(m.Epoch, 1), d.Copied()
	if (m.Format != 0 || !m.Started.IsZero()) && m.Format != markerFormat { // its fields may mean something else
		return s, fmt.Errorf("%w, and %s has format %d, but this version of Prime supports only format %d. Start the "+
			"replica with the version that wrote the file; if no other version has run here, correct the number. Do not "+
			"delete the file", d.errUsed(), d.join(dirlock.MarkerFile), m.Format, markerFormat)
	}
	if d.chain != nil {
		if all := d.chain.After(0); len(all) > 0 {
			last := all[len(all)-1]
			s.Chain = last.Change.Epoch
			s.Pledged = s.Chain == s.Epoch && d.pledged.Epoch+1 == s.Epoch && d.pledged.Change == last.Digest()
		}
	}
	return s, nil
}

// Used reports whether a durable replica has run in the directory.
func (d *Dir) Used() bool {
	_, kind := d.marker()
	return kind == membership.DurableMarker
}

// Marked reports whether any replica has run in the directory.
func (d *Dir) Marked() bool {
	_, kind := d.marker()
	return kind != membership.NoMarker
}

// Begun reports whether a durable replica has created the log of an epoch in the directory.
func (d *Dir) Begun(epoch uint32) bool {
	m, kind := d.marker()
	return kind == membership.DurableMarker && epoch <= max(m.Epoch, 1)
}

// Copied reports whether the file system shows the directory to be a copy of the one in which the replica last ran.
func (d *Dir) Copied() bool {
	m, kind := d.marker()
	born := d.birthOf(dirlock.MarkerFile)
	return kind == membership.DurableMarker && m.Born != 0 && born != 0 && m.Born != born
}

// Mark records that the replica runs in this directory, in the epoch of cfg. The directory is then no longer a copy.
func (d *Dir) Mark(cfg config.Config, incarnation uint32) error {
	m, kind := d.marker()
	durable, epoch := cfg.Node.Storage.Mode == config.StorageDurable, cfg.Cluster.Epoch
	switch {
	case kind == membership.NoMarker || kind == membership.DamagedMarker || m.Durable != durable:
		m = marker{Cluster: hex.EncodeToString(cfg.Cluster.ID[:]), Replica: cfg.Node.ID, Incarnation: incarnation,
			Started: time.Now(), Durable: durable}
	case !d.Copied() && epoch <= max(m.Epoch, 1):
		text, _ := d.text(dirlock.MarkerFile)
		if lacksChecksum(text) || m.Born == 0 && d.birthOf(dirlock.MarkerFile) != 0 {
			_ = d.writeMarker(m) // a migration: the old marker stays valid if it fails
		}
		return nil
	}
	if m.Epoch = epoch; epoch == 1 {
		m.Epoch = 0
	}
	return d.writeMarker(m)
}

// Admit must return before the replica signs. The marker commits the start. Every start then removes the statement
// that the replica is new, so that no copy of a directory with signatures carries it.
func (d *Dir) Admit(cfg config.Config, incarnation uint32) error {
	if err := d.Mark(cfg, incarnation); err != nil {
		return err
	}
	if loss, _ := d.Loss(); loss.Precedes(cfg) { // see membership.Plan.Withdraw
		_ = d.WithdrawLoss() // otherwise the next start does
	}
	return d.remove(config.NewFile)
}

// MarkNew durably states that the replica has never run with its key.
func (d *Dir) MarkNew() error {
	return d.create(config.NewFile, func() error { return config.MarkNew(d.path) })
}

func (d *Dir) writeMarker(m marker) error {
	err := d.replace(dirlock.MarkerFile, func(born int64) ([]byte, error) {
		m.Format, m.Born = markerFormat, born
		return json.MarshalIndent(m, "", "  ")
	})
	if err != nil {
		return fmt.Errorf("cannot write the start marker: %w; the data directory must be writable and have free space", err)
	}
	return nil
}

func (d *Dir) errUsed() error {
	when := "before"
	if m, _ := d.marker(); !m.Started.IsZero() {
		when = "on " + m.Started.UTC().Format(time.RFC3339)
	}
	return fmt.Errorf("%w: a replica was started in %s %s", dirlock.ErrUsed, d.path, when)
}

// MarkerError explains why the marker does not let a replica resume with a storage mode; nil if it does.
func (d *Dir) MarkerError(durable bool) error {
	path := d.join(dirlock.MarkerFile)
	switch _, kind := d.marker(); {
	case kind == membership.NoMarker, kind == membership.DurableMarker && durable:
		return nil
	case kind == membership.DurableMarker:
		return fmt.Errorf("%w and has been durable since; set storage.mode to \"durable\" in node.toml", d.errUsed())
	case kind == membership.DamagedMarker:
		return fmt.Errorf("%w, and %s is damaged; restore the file, or replace the replica with `prime change "+
			"--replace-replica`. A durable replica with peers and rules 2 or later instead gets a new key when it starts. "+
			"Do not delete the file", d.errUsed(), path)
	case durable:
		return fmt.Errorf("%w and kept no record of what it signed, so it cannot become "+
			"durable now: it could equivocate, and its peers would prove it faulty. Replace it with `prime change "+
			"--replace-replica`, or create a new cluster with `prime init`. Do not delete %s", d.errUsed(), path)
	}
	return fmt.Errorf("%w and kept no record of what it signed; after a restart it "+
		"could equivocate, and its peers would prove it faulty. Set storage.mode to \"durable\" in node.toml: in a "+
		"cluster with rules 2 or later it then rejoins with a new key. If all replicas have stopped and lost their state, "+
		"add reset = \"automatic\" to each replica's cluster.toml, above [limits], and start them: the cluster is reset "+
		"to an empty state. Otherwise replace the replica with `prime change --replace-replica`, or create a new cluster "+
		"with `prime init`. Do not delete %s", d.errUsed(), path)
}
