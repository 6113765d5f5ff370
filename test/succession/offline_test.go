package succession

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// saveAnchor returns a directory with the current cluster.toml and operators.toml.
func (c cluster) saveAnchor() string {
	const dir = root + "/offline-anchor"
	c.must(vfs.MkdirAll(dir, 0o755))
	for _, name := range []string{config.ClusterFile, reconfig.OperatorsFile} {
		text, err := vfs.ReadFile(c.Dir(1) + "/" + name)
		c.must(err)
		c.must(vfs.WriteFile(dir+"/"+name, text, 0o644))
	}
	return dir
}

// verifyReceipt verifies the file of a receipt.
func (c cluster) verifyReceipt(r *receipt.Receipt, anchor string) error {
	trust, err := receipt.LoadTrust(anchor)
	c.must(err)
	trust.AcceptRetiredKeys = true // the subject is the derivation of keys
	r, err = receipt.Read(bytes.NewReader(r.Encode()))
	c.must(err)
	_, err = r.Verify(trust)
	return err
}

func (c cluster) signedResult() client.Result {
	conn := c.Client()
	defer conn.Close()
	result, err := conn.Submit(c.t.Context(), []byte("add"))
	c.must(err)
	return result
}

// TestOfflineFromFirstFile: receipts and backups verify with the first files after rotations, replacements and a forced
// change. A single survivor cannot sign a roster, so the completion proves its epoch, and a compact receipt lacks that.
//
//make:test-long
func TestOfflineFromFirstFile(t *testing.T) {
	for survivors := 1; survivors <= 2; survivors++ {
		t.Run(fmt.Sprint(survivors, " survivors"), func(t *testing.T) {
			run(t, func(t *testing.T, c cluster) {
				first := c.saveAnchor()
				early, err := receipt.GetCompact(t.Context(), c.signedResult())
				c.must(err)
				for id := 1; id <= 4; id++ {
					c.Replace(id)
				}
				c.renewKeys(1, 2)
				c.signedResult()
				c.Checkpoint()
				vtime.Elapse(5 * time.Second)
				c.forceWithSpares(survivors)

				c.must(c.verifyReceipt(early, c.Dir(1)))
				result := c.signedResult()
				full, _ := receipt.GetFull(t.Context(), result)
				c.must(c.verifyReceipt(full, first))
				compact, warning := receipt.GetCompact(t.Context(), result)
				if err := c.verifyReceipt(compact, first); (err == nil) != (survivors > 1) || (err == nil) != (warning == nil) {
					t.Errorf("the compact receipt: %v; warning: %v", err, warning)
				}
				// The default receipt has the documents that bridge a gap, and none of later epochs.
				manager, key := c.Operator()
				_, err = manager.Reconfigure(t.Context(), settingChange("limits.sessions=20000"), key)
				c.must(err)
				bridged, _ := receipt.Get(t.Context(), c.signedResult())
				c.must(c.verifyReceipt(bridged, first))
				if last := bridged.Changes[len(bridged.Changes)-1].Epoch(); bridged.Epoch != result.Epoch+1 ||
					last != map[int]uint32{1: result.Epoch, 2: 0}[survivors] {
					t.Errorf("a receipt of epoch %d has documents up to epoch %d", bridged.Epoch, last)
				}
				_, err = manager.Backup(t.Context(), root+"/backup", manage.BackupOptions{})
				c.must(err)
				_, err = manage.CheckBackup(t.Context(), root+"/backup", first)
				c.must(err)
			})
		})
	}
}

// forceWithSpares replaces all but the first replicas by force.
func (c cluster) forceWithSpares(survivors int) {
	change := c.forced()
	for id := survivors + 1; id <= 4; id++ {
		c.Kill(id)
		change.Replace = append(change.Replace, c.newSpare(id))
	}
	manager, d := c.sign(change)
	_, err := manager.Submit(c.t.Context(), changeFile)
	c.must(err)
	for _, spare := range change.Replace {
		c.startSpare(spare.ID, d)
	}
	vtime.Elapse(15 * time.Second)
}

// A change from old files does not repeat the remaining steps of earlier changes.
func TestNoStepsOfEarlierChanges(t *testing.T) {
	run(t, func(t *testing.T, c cluster) {
		old := manage.Cluster{Dir: c.saveAnchor()}
		c.Replace(1)
		_, key := c.Operator()
		r, err := old.Reconfigure(t.Context(), settingChange("limits.sessions=20000"), key)
		if c.must(err); strings.Contains(fmt.Sprint(r.Left), "stop it") {
			t.Error(r.Left)
		}
	})
}
