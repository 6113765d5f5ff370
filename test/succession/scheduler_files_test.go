package succession

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
)

// restartScheduler starts the scheduler again, and returns the error of its first query.
func (r *rounds) restartScheduler() error {
	r.startScheduler(r.schedulerDir)
	_, err := r.scheduler.World.Look(r.context())
	return err
}

// The intruder misleads a command that shares the scheduler's directory, and keeps the real replicas unreachable.
func TestSchedulerRefusesUnconfirmedFile(t *testing.T) {
	deployOn(t, fullEquipment, 4, defaultSettings, func(d *deployment) {
		x := newIntruder(d)
		defer x.close()
		x.tactics = []tactic{hide, hide}
		x.must(x.checkTurn())
		x.must(x.checkTurn())
		saved := x.read(x.currentDir())[config.ClusterFile]
		_, stop := x.divert(x.firstCluster(), reconfig.Operators(x.operators()))
		misled := manage.Cluster{Dir: x.schedulerDir, Confirm: func(string, manage.Plan) error { return nil }}
		_, err := misled.Reconfigure(x.context(), manage.Change{}, x.operator)
		x.must(err)
		err = x.restartScheduler()
		stop()
		if !strings.Contains(fmt.Sprint(err), "do not confirm") ||
			!bytes.Equal(saved, x.read(x.currentDir())[config.ClusterFile]) {
			d.t.Fatalf("want a refusal that keeps the saved file, got %v", err)
		}
		x.must(vfs.WriteFile(clusterdir.File(x.schedulerDir), saved, 0o644))
		x.must(x.restartScheduler())
	})
}

// An operator gives the stopped scheduler a genuine file, although no replica answers at a saved address.
func TestSchedulerAcceptsConfirmedFile(t *testing.T) {
	deployOn(t, fullEquipment, 4, defaultSettings, func(d *deployment) {
		r := newRounds(d)
		defer r.close()
		r.startParties()
		saved := r.firstCluster()
		for i := range saved.Replicas {
			unused, err := testcluster.Addresses(i + 1)
			r.must(err)
			saved.Replicas[i].ClientAddress = unused.ClientAddress
		}
		r.must(vfs.WriteFile(clusterdir.File(r.currentDir()), saved.Encode(), 0o644))
		for _, change := range []func(){func() { r.change(r.manager, settingChange("name=other")) }, r.force} {
			r.event(yearEvent{"change", change})
			given := r.read(r.manager.Dir)[config.ClusterFile]
			r.must(vfs.WriteFile(clusterdir.File(r.schedulerDir), given, 0o644))
			r.must(r.restartScheduler())
			if !bytes.Equal(given, r.read(r.currentDir())[config.ClusterFile]) {
				d.t.Error("the confirmed file was not saved")
			}
		}
	})
}
