package succession

import (
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/manage"
)

// TestNewReplicaJoinsWithLowerF changes from four replicas to three, one of which is new and waits for confirmation.
//
//make:test-long
//make:test-virtual ordinary
func TestNewReplicaJoinsWithLowerF(t *testing.T) {
	for _, kind := range []string{"ordinary", "rebased", "forced"} {
		t.Run(kind, func(t *testing.T) {
			deploy(t, 4, func(*config.Cluster) {}, func(d *deployment) {
				clientFile := d.clusterFile("client", d.first)
				before := d.signedResult(clientFile)
				added, removed := d.newMachine(config.Replica{ID: 3}), d.servers[3]
				defer removed.stop()
				change := manage.Change{Survivors: kind == "forced", Edits: config.Edits{
					Settings: []string{"f=0", "k=1"}, Remove: []int{4}, Replace: []config.Replica{added.listed}}}
				if change.Survivors {
					d.servers[2].stop()
					removed.stop()
				}
				if kind == "ordinary" {
					d.wantStallRefused(change)
				}
				file, plan := d.sign(change)
				if plan.Next.FormerF != 1 {
					d.t.Fatalf("former_f is %d, want 1", plan.Next.FormerF)
				}
				if kind == "rebased" {
					d.rotate(d.servers[0])
				}
				d.servers = d.servers[:3]
				d.commit(file, plan, added)
				d.rotate(added)
				if got := d.load(added).Cluster.FormerF; got != 0 {
					d.t.Errorf("former_f is %d after a rotation, want 0", got)
				}
				if after := d.signedResult(clientFile); after.Ordinal <= before.Ordinal {
					d.t.Errorf("an update has ordinal %d after the change, and %d before", after.Ordinal, before.Ordinal)
				}
			})
		})
	}
}

// wantStallRefused checks that a change is refused without r1, whose confirmation the new replica needs.
func (d *deployment) wantStallRefused(change manage.Change) {
	change.Absent, change.Out = []int{1}, d.newPath("refused")
	_, err := d.manager.Reconfigure(d.context(), change, d.operator)
	if !strings.Contains(fmt.Sprint(err), "2 remaining replicas must confirm") {
		d.t.Errorf("with r1 absent: %v", err)
	}
}
