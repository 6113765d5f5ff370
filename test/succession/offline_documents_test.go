package succession

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// TestOfflineWithoutDocuments: after three of four replicas were replaced, too few have the first documents. Receipts
// and backups still verify with the first files.
func TestOfflineWithoutDocuments(t *testing.T) {
	since := feature.ProvenMembers.Since()
	deploy(t, 4, func(c *config.Cluster) { c.Rules = since - 1 }, func(d *deployment) {
		d.rotate(d.servers[0])
		for id := 2; id <= 4; id++ {
			if id == 4 {
				d.verifyOffline()
			}
			s := d.newMachine(d.servers[id-1].listed)
			file, plan := d.sign(manage.Change{Absent: []int{id}, Edits: config.Edits{Replace: []config.Replica{s.listed}}})
			d.commit(file, plan, s)
		}
		d.verifyOffline()
		d.change(d.manager, manage.Change{Edits: config.Edits{Settings: []string{fmt.Sprint("rules=", since)}}})
		d.verifyOffline()
	})
}

// verifyOffline verifies new receipts and a new backup with the first files.
func (d *deployment) verifyOffline() {
	anchor, result := d.managerWith(d.first).Dir, d.signedResult(d.clusterFile("client", d.first))
	full, err := receipt.GetFull(d.context(), result)
	d.must(err)
	compact, err := receipt.GetCompact(d.context(), result)
	d.must(err)
	trust, err := receipt.LoadTrust(anchor)
	d.must(err)
	trust.AcceptRetiredKeys = true // the subject is the derivation of keys
	for _, r := range []*receipt.Receipt{full, compact} {
		r, err = receipt.Read(bytes.NewReader(r.Encode()))
		d.must(err)
		_, err = r.Verify(trust)
		d.must(err)
	}
	manager, file := d.managerWith(d.first), d.newPath("backup")
	_, err = manager.Backup(d.context(), file, manage.BackupOptions{Key: d.shared})
	d.must(err)
	b, err := manage.CheckBackup(d.context(), file, anchor)
	if d.must(err); !b.Trusted {
		d.t.Errorf("epoch %d: the backup is not trusted", d.epoch)
	}
}
