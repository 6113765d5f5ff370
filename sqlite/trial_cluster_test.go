package sqlite_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/admin"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/survey"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/primetest"
	"github.com/primebft/prime/sqlite"
)

// uniqueNames executes each payload as SQL. Its versions 1 and 2 need distinct names.
var uniqueNames = sqlite.Rules{
	Migrations: []string{"CREATE TABLE names (name)", "CREATE UNIQUE INDEX one_each ON names (name)", ""},
	Log:        slog.New(slog.DiscardHandler),
	Execute: func(tx *sqlite.Tx, r app.Record) ([]byte, error) {
		_, err := tx.Exec(string(r.Payload))
		return []byte("done"), err
	},
}

const addName = "INSERT INTO names VALUES ('secret')"

// migrating is a cluster in virtual time, in which only a test can make a trial take time.
type migrating struct {
	*testing.T
	*primetest.Cluster[app.Application]
	client   *client.Client
	takes    atomic.Int64 // each trial at r2
	trials   atomic.Int64 // that have begun
	running  atomic.Int64
	progress []string
}

type slowTrial struct {
	*sqlite.DB
	c  *migrating
	id int
}

func (s slowTrial) TryMigration(ctx context.Context, trial app.Trial) (app.TrialResult, error) {
	s.c.trials.Add(1)
	s.c.running.Add(1)
	defer s.c.running.Add(-1)
	result, err := s.DB.TryMigration(ctx, trial)
	if s.id != 2 {
		return result, err
	}
	takes := time.Duration(s.c.takes.Load())
	select {
	case <-ctx.Done():
		return app.TrialResult{}, ctx.Err()
	case <-time.After(takes):
		result.Pause += takes
		return result, err
	}
}

func testMigrating(t *testing.T, rules sqlite.Rules, test func(*migrating)) {
	testMigratingBuilds(t, func(int) sqlite.Rules { return rules }, test)
}

func testMigratingBuilds(t *testing.T, rulesOf func(id int) sqlite.Rules, test func(*migrating)) {
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	vtime.TestOn(t, vtime.NewNetwork(), func(t *testing.T) {
		c := &migrating{T: t}
		c.Cluster = primetest.New(t, func(id int, dir string) (app.Application, error) {
			db, err := sqlite.Open(filepath.Join(dir, "test.db"), rulesOf(id))
			if err != nil {
				return nil, err
			}
			return app.Durable(slowTrial{db, c, id}), nil
		})
		c.client = c.Client()
		test(c)
	})
}

func (c *migrating) submit(sql, want string) {
	c.Helper()
	if result, err := c.client.Submit(c.Context(), []byte(sql)); err != nil || string(result.Value) != want {
		c.Errorf("%s: got %q, %v, want %q", sql, result.Value, err, want)
	}
}

func (c *migrating) operator(confirm func(string, manage.Plan) error) (manage.Cluster, ed25519.PrivateKey) {
	operator, key := c.Operator()
	operator.Confirm, operator.Timeout = confirm, 0
	operator.Progress = func(p manage.Progress) { c.progress = append(c.progress, p.Text) }
	return operator, key
}

func toVersion(version int) manage.Change {
	return manage.Change{Edits: config.Edits{Settings: []string{fmt.Sprint("application_version=", version)}}}
}

// raise changes the application version. confirm may be nil.
func (c *migrating) raise(version int, confirm func(string, manage.Plan) error) (*manage.Result, error) {
	operator, key := c.operator(confirm)
	return operator.Reconfigure(c.Context(), toVersion(version), key)
}

// expect compares each replica's application version, schema and warnings about the database.
func (c *migrating) expect(want string) {
	c.Helper()
	c.WaitConverged()
	for _, id := range c.IDs() {
		s := c.Replica(id).Status()
		got := fmt.Sprintf("version %d, schema %d", s.Application.Version, s.Application.Database.Schema)
		for _, t := range s.Troubles {
			if strings.HasPrefix(t.Name, "database-") || t.Name == "no-votes" {
				got += ", " + t.Name
			}
		}
		if got != want || s.Health.Condition != prime.HealthOK && s.Health.Condition != prime.HealthBusy {
			c.Errorf("r%d is %s with %q, want %q", id, s.Health.Condition, got, want)
		}
	}
}

func (c *migrating) expectPage(h http.Handler, path string, want ...string) {
	c.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost"+path, nil))
	for _, text := range want {
		if !strings.Contains(w.Body.String(), text) || strings.Contains(w.Body.String(), "secret") {
			c.Errorf("%s lacks %q, or quotes the data:\n%s", path, text, w.Body)
		}
	}
}

func TestFailedMigrationIsReported(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.submit(addName, "done")
		c.submit(addName, "done")
		r, err := c.raise(1, nil)
		const want = "r1, r2, r3, r4: the trial of the migration failed: migration 1: line 1: UNIQUE constraint failed"
		if r != nil || !errors.Is(err, manage.ErrUnavailable) || !strings.HasPrefix(err.Error(), want) {
			c.Fatalf("got %v, %v, want no result and %q", r, err, want)
		}
		c.expect("version 0, schema 0")

		c.submit("DELETE FROM names WHERE rowid = 1", "done")
		c.trials.Store(0)
		questions := 0
		r, err = c.raise(1, func(string, manage.Plan) error { questions++; return nil })
		if err != nil || r.Outcome != manage.OutcomeRunning || questions != 1 || c.trials.Load() != 4 {
			c.Fatalf("got %v, %v after %d questions and %d trials", r, err, questions, c.trials.Load())
		}
		c.expect("version 1, schema 1")
		c.submit(addName, "rejected")
	})
}

// fullDisk has 40 MiB free.
type fullDisk struct{ vfs.FS }

func (fullDisk) Space(string) (vfs.Capacity, error) { return vfs.Capacity{Free: 40 << 20}, nil }

// Without a trial, the change succeeds, and a replica whose disk is too small stops at the first record.
func TestMigrationStopsAllReplicas(t *testing.T) {
	rules := uniqueNames
	rules.Migrations = []string{"CREATE TABLE names (name)", "UPDATE names SET name = zeroblob(7000000)"}
	testMigrating(t, rules, func(c *migrating) {
		c.submit(addName, "done")
		c.submit(addName, "done")
		dir := filepath.Dir(strings.TrimPrefix(fmt.Sprint(c.App(3)), "SQLite database "))
		defer vfs.Mount(dir, fullDisk{vfs.For(dir)})()
		const want = "r3: the trial of the migration failed: it needs more than the 40.0 MiB that are free in "
		if r, err := c.raise(1, nil); r != nil || !strings.HasPrefix(fmt.Sprint(err), want+dir) {
			c.Fatalf("got %v, %v, want %q", r, err, want+dir)
		}
		c.submit(addName, "done")
		c.expect("version 0, schema 0")
	})
}

func TestMigrationFailsAfterItsTrial(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.submit(addName, "done")
		c.takes.Store(int64(2 * time.Second))
		addDuplicate := func(_ string, p manage.Plan) error {
			if p.Pause > 0 {
				c.submit(addName, "done")
			}
			return nil
		}
		for range 2 { // a script that repeats the command must not succeed
			r, err := c.raise(1, addDuplicate)
			if !errors.Is(err, manage.ErrMigration) || r == nil || r.Outcome != manage.OutcomeMigrationFailed {
				c.Fatalf("got %v, %v", r, err)
			}
		}
		c.Checkpoint()
		c.Restart(1)
		c.LoseDisk(3)
		c.Restart(3)
		c.expect("version 1, schema 0, database-migration")
		c.Reconfigure(config.Edits{Settings: []string{"limits.sessions=20000"}}) // other changes still succeed

		handler := admin.Handler(c.Replica(1))
		c.expectPage(handler, "/", "version 1, at ordinal", "schema 0 (migration 1 has failed)")
		c.expectPage(handler, "/metrics", "prime_application_version 1\n", "prime_database_schema 0\n",
			"prime_database_size_bytes 28672\n", `prime_trouble{trouble="database-migration"} 1`)
		follower, _ := c.Follower()
		c.expectPage(admin.FollowerHandler(follower), "/metrics", "prime_follower_application_version 1\n",
			"prime_follower_database_schema 0\n", "prime_follower_database_warnings 1\n")

		c.submit("DELETE FROM names WHERE rowid = 1", "done")
		if _, err := c.raise(2, nil); err != nil {
			c.Fatal(err)
		}
		c.expect("version 2, schema 2")
	})
}

func TestLongTrialBlocksNothing(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		const takes = 90 * time.Second
		c.takes.Store(int64(takes))
		var questions []string
		operator, key := c.operator(func(question string, _ manage.Plan) error {
			questions = append(questions, question)
			return nil
		})
		done := make(chan error, 1)
		go func() {
			r, err := operator.Reconfigure(c.Context(), toVersion(1), key)
			if err == nil && r.Pause != takes {
				err = fmt.Errorf("the pause is %s", r.Pause)
			}
			done <- err
		}()
		c.Wait("the trials", func() bool { return c.trials.Load() == 4 && c.running.Load() == 1 })
		c.submit(addName, "done")
		c.LoseDisk(4)
		c.Restart(4)
		c.expect("version 0, schema 0")
		if c.Config().Epoch != 2 || c.running.Load() != 1 {
			c.Errorf("epoch %d runs, with %d trials; want a key rotation during one", c.Config().Epoch, c.running.Load())
		}
		if err := <-done; err != nil {
			c.Fatal(err)
		}
		c.expect("version 1, schema 1")
		if !slices.Contains(questions, "pause updates for about 1m30s?") {
			c.Errorf("the questions were %q", questions)
		}
		lines := strings.Count(strings.Join(c.progress, "\n"), "r2: trying the migration, for ")
		if lines < 7 || lines > 10 {
			c.Errorf("%d lines show the progress of r2: %q", lines, c.progress)
		}
	})
}

func TestDeclinedPauseChangesNothing(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.takes.Store(int64(1001 * time.Millisecond))
		declined := errors.New("declined")
		r, err := c.raise(1, func(_ string, p manage.Plan) error {
			if p.Pause == 0 {
				return nil
			} else if !p.Until.IsZero() {
				c.Error("the change has been signed")
			}
			return declined
		})
		if r != nil || !errors.Is(err, declined) || errors.Is(err, manage.ErrPending) {
			c.Fatalf("got %v, %v", r, err)
		}

		vtime.Elapse(4 * time.Second) // the result stands for a while
		c.takes.Store(int64(time.Hour))
		operator, key := c.operator(nil)
		ctx, cancel := context.WithTimeout(c.Context(), 10*time.Second)
		defer cancel()
		if r, err := operator.Reconfigure(ctx, toVersion(1), key); r != nil || c.running.Load() != 1 ||
			!strings.Contains(fmt.Sprint(err), "nothing has changed") {
			c.Fatalf("an interrupt gives %v, %v, with %d trials", r, err, c.running.Load())
		}
		c.Wait("the trial to be abandoned", func() bool { return c.running.Load() == 0 })
		c.expect("version 0, schema 0")
	})
}

func TestStopForAnotherBuildNeedsConfirmation(t *testing.T) {
	rules := uniqueNames
	rules.SQLite = map[int]string{1: "3.55.0"}
	testMigrating(t, rules, func(c *migrating) {
		declined := errors.New("declined")
		r, err := c.raise(1, func(question string, p manage.Plan) error {
			if p.Stopping == nil {
				return nil
			}
			if question != "stop r1, r2, r3, r4 until you start the other build?" ||
				!slices.Equal(p.Stopping, c.IDs()) || !strings.Contains(p.Text, "version 1 needs another build") {
				c.Errorf("the question is %q, about %v: %s", question, p.Stopping, p.Text)
			}
			return declined
		})
		if r != nil || !errors.Is(err, declined) {
			c.Fatalf("got %v, %v", r, err)
		}
		c.submit(addName, "done")
		c.expect("version 0, schema 0")
	})
}

func TestDifferentPendingScriptsAreRefused(t *testing.T) {
	builds := func(id int) sqlite.Rules {
		rules := uniqueNames
		rules.Migrations = []string{rules.Migrations[0], fmt.Sprintf("ALTER TABLE names ADD n DEFAULT %d", id%2)}
		return rules
	}
	testMigratingBuilds(t, builds, func(c *migrating) {
		const want = "different migrations or settings for this change (r1, r3 versus r2, r4)"
		if r, err := c.raise(1, nil); r != nil || !strings.Contains(fmt.Sprint(err), want) {
			c.Fatalf("got %v, %v, want %q", r, err, want)
		}
		c.submit(addName, "done")
		c.expect("version 0, schema 0")
	})
}

func TestForcedChangeRunsNoMigration(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.submit(addName, "done")
		c.WaitConverged()
		for _, id := range []int{2, 3, 4} {
			c.Kill(id)
		}
		vtime.Elapse(5 * time.Second)
		operator, key := c.operator(func(string, manage.Plan) error { return nil })
		forced := toVersion(1)
		forced.Survivors, forced.From, forced.Settings = true, 1, append(forced.Settings, "f=0")
		r, err := operator.Reconfigure(c.Context(), forced, key)
		if !errors.Is(err, manage.ErrInvalid) || !strings.Contains(err.Error(), "raise it afterwards") {
			c.Fatalf("got %v, %v", r, err)
		}
		forced.Settings = []string{"f=0", "application_version=0"}
		if err := c.offerMigration(forced); !strings.Contains(fmt.Sprint(err), "raise it afterwards") {
			c.Fatalf("the survivor answers the offer with %v", err)
		}
		for _, change := range []manage.Change{forced, toVersion(1)} {
			if _, err := operator.Reconfigure(c.Context(), change, key); err != nil {
				c.Fatal(err)
			}
		}
		if schema := c.Replica(1).Status().Application.Database.Schema; schema != 1 {
			c.Errorf("the survivor has schema %d", schema)
		}
	})
}

// offerMigration offers r1 a forced change with a higher application version, as a command of release 1.9.0 would.
func (c *migrating) offerMigration(forced manage.Change) error {
	cluster, key := c.operator(func(string, manage.Plan) error { return nil })
	forced.Out = filepath.Join(c.TempDir(), "forced.json")
	if _, err := cluster.Reconfigure(c.Context(), forced, key); err != nil {
		c.Fatal(err)
	}
	written, _, err := clusterdir.ReadChangeWithKey(forced.Out)
	if err != nil {
		c.Fatal(err)
	}
	written.Change.Next.ApplicationVersion++
	d, err := reconfig.NewDocument(written.Change)
	if err != nil {
		c.Fatal(err)
	}
	d.Sign(key)
	_, err = survey.Ask(c.Context(), c.Config().Replicas[0], time.Minute,
		func(o *operator.Conn, ctx context.Context) ([32]byte, error) { return o.Offer(ctx, d) })
	return err
}

// A command of release 1.9.0, or a Byzantine replica with the signed change, requests only votes.
func TestVoteNeedsTrial(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.submit(addName, "done")
		c.submit(addName, "done")
		cluster, key := c.operator(nil)
		change := toVersion(1)
		change.Out = filepath.Join(c.TempDir(), "change.json")
		_, err := cluster.Reconfigure(c.Context(), change, key)
		d, _, unread := clusterdir.ReadChangeWithKey(change.Out)
		if err := errors.Join(err, unread); err != nil {
			c.Fatal(err)
		}
		const want = "UNIQUE constraint failed"
		_, err = survey.Ask(c.Context(), c.Config().Replicas[0], time.Minute,
			func(o *operator.Conn, ctx context.Context) (reconfig.Vote, error) { return o.Vote(ctx, d) })
		if !strings.Contains(fmt.Sprint(err), want) {
			c.Errorf("the vote returns %v", err)
		}
		if _, err := cluster.Submit(c.Context(), change.Out); !errors.Is(err, manage.ErrPending) ||
			!strings.Contains(err.Error(), want) {
			c.Errorf("Submit returns %v", err)
		}
		c.expect("version 0, schema 0")

		c.submit("DELETE FROM names", "done")
		vtime.Elapse(time.Second)
		if _, err := cluster.Submit(c.Context(), change.Out); err != nil {
			c.Fatal(err)
		}
		c.expect("version 1, schema 1")
	})
}

func TestOnlyOperatorsRequestTrials(t *testing.T) {
	testMigrating(t, uniqueNames, func(c *migrating) {
		c.submit(addName, "done")
		vtime.Elapse(2 * time.Second) // the replica samples the agreed time
		_, key := c.Operator()
		cluster, until := c.Config(), time.Now().Add(time.Minute).UnixNano()
		request := func(key ed25519.PrivateKey, id [32]byte, version int, until int64) *reconfig.TrialRequest {
			r := &reconfig.TrialRequest{Version: version, Rules: cluster.Rules, Until: until}
			signer, err := reconfig.NewSigner(key)
			if err := errors.Join(err, r.Sign(id, signer)); err != nil {
				c.Fatal(err)
			}
			return r
		}
		edited := request(key, cluster.ID, 2, until)
		edited.Version = 1
		for r, want := range map[*reconfig.TrialRequest]string{
			{Version: 1, Until: until}:                              "lacks an operator's signature",
			request(c.ClientKey(), cluster.ID, 1, until):            "lacks an operator's signature",
			request(key, [32]byte{1}, 1, until):                     "lacks an operator's signature",
			edited:                                                  "lacks an operator's signature",
			request(key, cluster.ID, 1, until-2*int64(time.Minute)): "has expired",
			request(key, cluster.ID, 3, until):                      "supports versions up to 2",
			request(key, cluster.ID, 0, until):                      "<nil>",
		} {
			_, err := survey.Ask(c.Context(), cluster.Replicas[0], time.Minute,
				func(o *operator.Conn, ctx context.Context) (app.TrialResult, error) {
					return o.TryMigration(ctx, operator.Migration{Request: r})
				})
			if !strings.Contains(fmt.Sprint(err), want) || c.trials.Load() != 0 {
				c.Errorf("got %v after %d trials, want %q", err, c.trials.Load(), want)
			}
		}
	})
}

// Advance deletes expired sessions. One of them is still referred to, so no session expires any more, and no caller
// gets that error.
func TestFailingAdvanceIsReported(t *testing.T) {
	rules := uniqueNames
	rules.Migrations = []string{`CREATE TABLE sessions (id INTEGER PRIMARY KEY, expires INTEGER NOT NULL);
		CREATE TABLE uploads (session INTEGER REFERENCES sessions);
		INSERT INTO sessions VALUES (1, 0), (2, 0); INSERT INTO uploads VALUES (1)`}
	rules.Advance = func(tx *sqlite.Tx, now int64) error {
		if _, err := tx.Exec("DELETE FROM sessions WHERE expires <= ?", now); err != nil {
			return fmt.Errorf("secret: %w", err)
		}
		return nil
	}
	testMigrating(t, rules, func(c *migrating) {
		c.submit("SELECT 1", "done")
		c.expect("version 0, schema 0, database-advance")
		c.expectPage(admin.Handler(c.Replica(1)), "/", "Advance fails")
		c.submit("DELETE FROM uploads", "done")
		c.submit("SELECT 1", "done")
		c.expect("version 0, schema 0")
	})
}
