package manage_test

import (
	"crypto/ed25519"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/manage"
)

// textDatabase is a database in memory. Like one of release 1.9.0, it reports no schema.
type textDatabase struct {
	text
	position []byte
}

func (d *textDatabase) Position() ([]byte, error) { return d.position, nil }
func (d *textDatabase) Clear() error              { d.state = ""; return nil }

func (d *textDatabase) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	d.position = append([]byte(nil), position...)
	return d.Deliver(batch), nil
}

type schemaDatabase struct{ textDatabase }

func (*schemaDatabase) Report() app.Report { return app.Report{} }

func openDatabase(cfg config.Config) (*prime.Replica, error) {
	return prime.Open(cfg, app.Durable(new(textDatabase)))
}

func openSchema(cfg config.Config) (*prime.Replica, error) {
	return prime.Open(cfg, app.Durable(new(schemaDatabase)))
}

// runningRules8 starts four replicas under rules 8, and has them execute an update.
func runningRules8(t *testing.T, key ed25519.PrivateKey,
	open func(config.Config) (*prime.Replica, error)) (*testcluster.Cluster, []*prime.Replica) {
	t.Helper()
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	l := testcluster.New(t, testcluster.Options{F: 1,
		Configure: func(c *config.Cluster, _ *config.Node) { c.Rules = 8 }})
	must(0, manage.InstallOperators(l.Dir, operatorsOf(1, key)))
	replicas := testcluster.Start(l, open)
	must(testcluster.Submit(t.Context(), replicas[0], []byte("a")))
	return l, replicas
}

// The file is written before the survivor reports its schema.
func TestForcedChangeNeverMigrates(t *testing.T) { vtime.Test(t, testForcedChangeNeverMigrates) }

func testForcedChangeNeverMigrates(t *testing.T) {
	for _, raise := range []string{"application_version=1", "rules=9"} {
		key, file := newKey(), filepath.Join(t.TempDir(), "change.json")
		l, replicas := runningRules8(t, key, openDatabase)
		for _, lost := range replicas[1:] {
			lost.CloseNow()
		}
		ctx, c, change := t.Context(), manage.Cluster{Dir: l.Dir, Confirm: accept}, shrinking(file)
		change.Settings = append(change.Settings, raise)
		ends(t, manage.OutcomeWritten, 2)(c.Reconfigure(ctx, change, key))
		replicas[0].CloseNow()
		testcluster.Open(t, l.Load(1), openSchema)
		refused := func(_ *manage.Result, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), "r1 has a database") {
				t.Errorf("%s: got %v, want a refusal of the migration", raise, err)
			}
		}
		change.Out += ".second"
		refused(c.Reconfigure(ctx, change, key))
		refused(c.Sign(ctx, file, key))
		refused(c.Submit(ctx, file))
		ends(t, manage.OutcomeRunning, 2)(c.Reconfigure(ctx, shrinking(""), key))
	}
}

func TestOnlyDatabasesGetAdviceOnQueries(t *testing.T) {
	vtime.Test(t, testOnlyDatabasesGetAdviceOnQueries)
}

func testOnlyDatabasesGetAdviceOnQueries(t *testing.T) {
	for hasSchema, open := range map[bool]func(config.Config) (*prime.Replica, error){false: open, true: openSchema} {
		l, _ := runningRules8(t, newKey(), open)
		for edit, addsViews := range map[string]bool{"rules=9": true, "limits.sessions=20000": false} {
			said, change := "", setting(edit)
			change.DryRun = true
			c := manage.Cluster{Dir: l.Dir, Progress: func(p manage.Progress) { said += p.Text + "\n" }}
			must(c.Reconfigure(t.Context(), change))
			if strings.Contains(said, "SerialQueries") != (hasSchema && addsViews) {
				t.Errorf("%s, schema %v:\n%s", edit, hasSchema, said)
			}
		}
	}
}
