package cluster

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// headcountDatabase is a headcount as an app.Database.
type headcountDatabase struct {
	state    *savedHeadcount
	position []byte
}

func (d *headcountDatabase) Position() ([]byte, error)       { return d.position, nil }
func (d *headcountDatabase) Snapshot() (app.Snapshot, error) { return d.state.Snapshot() }
func (d *headcountDatabase) Restore(from io.Reader) error    { return d.state.Restore(from) }
func (d *headcountDatabase) Clear() error                    { d.state.count.Store(0); return nil }

func (d *headcountDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = bytes.Clone(position)
	return d.state.Deliver(batch), nil
}

// survivorKinds start r1 with each kind of application that has snapshots. db is what outlives a run.
var survivorKinds = map[string]func(c *counting, db *headcountDatabase){
	"memory":   func(c *counting, _ *headcountDatabase) { c.launch(0, &savedHeadcount{}) },
	"database": func(c *counting, db *headcountDatabase) { c.launch(0, app.Durable(db)) },
	"socket, memory": func(c *counting, _ *headcountDatabase) {
		c.openSocket(0)
		c.serve(0, &savedHeadcount{}, app.Position{})
	},
	"socket, stored": func(c *counting, db *headcountDatabase) {
		c.openSocket(0)
		c.serve(0, db.state, db.state.after)
	},
	"socket, database": func(c *counting, db *headcountDatabase) {
		c.openSocket(0)
		c.serve(0, app.Durable(db), app.Position{})
	},
}

// startKind starts a cluster in which r1 has a kind of application, and returns a function that restarts r1.
func startKind(t *testing.T, kind string) (c *counting, restart func()) {
	c = newCounting(t, newPlan(t, 1, 0, durableReplicas))
	db := &headcountDatabase{state: &savedHeadcount{}}
	restart = func() { survivorKinds[kind](c, db) }
	restart()
	for i := 1; i < len(c.all); i++ {
		c.open(i, &savedHeadcount{})
	}
	c.submit(0, 0, 0)
	return c, restart
}

// forceAlone makes r1 the whole cluster.
func (c *counting) forceAlone(settings ...string) error {
	change := manage.Change{Survivors: true, From: 1}
	change.Settings = append(settings, "f=0")
	_, err := c.manager().Reconfigure(c.t.Context(), change, c.key)
	return err
}

// TestEveryKindSurvives forces a change from a restarted survivor, with each kind of application.
//
//make:test-long
//make:test-virtual socket,_stored
func TestEveryKindSurvives(t *testing.T) {
	often(t)
	for kind := range survivorKinds {
		vtime.Run(t, kind, func(t *testing.T) {
			c, restart := startKind(t, kind)
			vtime.Elapse(5 * time.Second)
			lose(t, c.all...)
			restart()
			vtime.Elapse(10 * time.Second)
			if err := c.forceAlone("application_version=1"); !strings.Contains(fmt.Sprint(err), "not version 1") {
				t.Fatalf("a version that the application lacks: %v", err)
			}
			if err := c.forceAlone(); err != nil {
				t.Fatal(err)
			}
			c.submit(0)
		})
	}
}

// Under rules 1, an epoch ends at its next scheduled checkpoint. A forced change takes one at once.
func TestRareCheckpointsUnderFirstRules(t *testing.T) {
	often(t)
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := startCounting[savedHeadcount](t, newPlan(t, 1, 0, func(c *config.Cluster, n *config.Node) {
			durableReplicas(c, n)
			c.Rules, c.Limits.CheckpointOrdinals = config.ReleaseRules, 1<<30
		}))
		c.submit(0, 1)
		change := manage.Change{Edits: config.Edits{Settings: []string{fmt.Sprint("rules=", config.NewestRules)}}}
		_, err := c.manager().Reconfigure(t.Context(), change, c.key)
		if !strings.Contains(fmt.Sprint(err), "force the") {
			t.Fatalf("got %v, want a refusal that names the remedy", err)
		}
		c.submit(2)
		lose(t, c.all[2:]...)
		change.Survivors, change.Absent = true, []int{3, 4}
		if _, err := c.manager().Reconfigure(t.Context(), change, c.key); err != nil {
			t.Fatal(err)
		}
		c.open(2, &savedHeadcount{})
		c.open(3, &savedHeadcount{})
		c.submit(0, 1, 2, 3)
	})
}
