package sweep

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/primebft/prime/manage"
)

// repair follows the manual after a bug has given m2 and m4 another state than m1 and m3. m2 is a survivor of the
// forced reconfiguration, and m4 is absent from it.
func repair(c *cluster) {
	c.boot()
	next := c.updates.Load() + 1
	if c.scenario.secure() { // the replica refuses that one, and a client submits the next
		next++
	}
	for _, name := range []string{"m2", "m4"} {
		c.machine(name).flawedUpdate.Store(next)
	}
	c.advance(1)
	_, err := c.manager.Backup(context.Background(), operatorRoot+"/backup", manage.BackupOptions{Key: c.clientKey})
	for _, m := range c.replicas() {
		if votes := m.up().replica.Status().Votes; err == nil || votes == nil || !votes.Differ {
			c.fatalf("%s does not warn of the divergence; the backup: %v", m.name, err)
		}
	}
	stopAll(c.members...)
	c.injector.arm()
	startAll(c.members[:2]...)
	time.Sleep(time.Second)
	c.prepareForced(manage.Change{From: 1, Absent: []int{3, 4}})
	c.commit()
	// A former survivor, whose log is damaged, starts last.
	for _, m := range slices.Concat(c.members[2:4], c.members[:2]) {
		if m.quit != nil { // it is a survivor
			continue
		}
		m.start()
		c.retry("the start of an absent replica", func(context.Context) error {
			if s := m.up(); s == nil || s.replica.Status().Epoch < c.epoch {
				return errors.Join(fmt.Errorf("%s is not in epoch %d", m.name, c.epoch), m.whyDown())
			}
			return nil
		})
	}
	startAll(c.followers()...)
	c.load(2)
}

// exchangeSurvivor replaces a survivor whose log is damaged by the absent replica that has the same state.
func (c *cluster) exchangeSurvivor(change *manage.Change, damaged *machine) {
	i := slices.Index(change.Absent, damaged.id+2)
	if i < 0 {
		return
	}
	damaged.stop()
	c.members[change.Absent[i]-1].start()
	if change.From == damaged.id {
		change.From = change.Absent[i]
	}
	change.Absent[i] = damaged.id
}
