package rejuvenate

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/operator"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
)

// world is a cluster in virtual time, whose replicas come back a while after they were cleaned.
type world struct {
	t       *testing.T
	cluster config.Cluster
	said    []Answer
	later   []happening
	keys    int
	dir     string
	away    time.Duration // for how long a replica is that is cleaned
	fails   map[int]error // what the command says, by replica
	hangs   bool          // the command runs until its context ends
	renews  bool          // the command gets replicas new keys
	stuck   map[int]bool  // the replicas that enter no epoch until they are cleaned
	blind   error         // why the scheduler reaches no replica
	latency time.Duration // of each query of the cluster
	order   []int         // who was cleaned
	at      []time.Duration
	begun   time.Time
	events  []Event
}

// happening is something that the cluster does at some time.
type happening struct {
	at time.Time
	do func()
}

func newWorld(t *testing.T, f, k int) *world {
	sizes := group.MustNew(f, k)
	w := &world{t: t, dir: t.TempDir(), away: 5 * time.Second, fails: map[int]error{}, renews: true,
		stuck: map[int]bool{}, begun: time.Now()}
	w.cluster = config.Cluster{Name: "test", ID: [32]byte{7}, Epoch: 1, F: f, K: k, Rules: config.NewestRules,
		Limits: config.DefaultLimits()}
	var all []int
	for id := 1; id <= sizes.N(); id++ {
		all = append(all, id)
		r := config.Addresses(id, config.BasePort, config.Host{Host: "127.0.0.1"})
		r.PublicKey = w.key()
		r.Identity = r.PublicKey
		w.cluster.Replicas = append(w.cluster.Replicas, r)
	}
	for range all {
		w.said = append(w.said, Answer{State: operator.State{Executed: 5000, Connected: all, Doing: running}})
	}
	w.begins(1)
	return w
}

func (w *world) key() []byte {
	w.keys++
	return slices.Repeat([]byte{byte(w.keys)}, 32)
}

// begins begins an epoch.
func (w *world) begins(epoch uint32) {
	w.cluster.Epoch = epoch
	sizes, _ := w.cluster.Group()
	for i := range w.said {
		if w.stuck[i+1] {
			continue
		}
		w.said[i].Epoch, w.said[i].Config = epoch, w.cluster.Digest()
		w.said[i].Leader = int(sizes.Leader(group.FirstView(epoch)))
	}
}

func (w *world) in(d time.Duration, do func()) {
	w.later = append(w.later, happening{time.Now().Add(d), do})
}

// Look implements World.
func (w *world) Look(ctx context.Context) (Cluster, error) {
	if w.latency > 0 {
		_ = chans.Sleep(ctx, w.latency) // in virtual time; the schedule checks ctx itself
	}
	for i := 0; i < len(w.later); i++ {
		if h := w.later[i]; !time.Now().Before(h.at) {
			w.later = slices.Delete(w.later, i, i+1)
			h.do()
			i = -1
		}
	}
	if w.blind != nil {
		return Cluster{}, w.blind
	}
	return Judge(w.cluster, w.said)
}

var errAway = errors.New("connection refused")

// Clean implements World.
func (w *world) Clean(ctx context.Context, r Replica) error {
	w.order, w.at = append(w.order, r.ID), append(w.at, time.Since(w.begun))
	if w.hangs {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if err := w.fails[r.ID]; err != nil {
		return err
	}
	var down []int
	for i, s := range w.said {
		if s.Err != nil || s.Epoch != w.cluster.Epoch {
			down = append(down, i+1)
		}
	}
	if len(down) > 0 && !slices.Contains(down, r.ID) || len(down) > max(w.cluster.K, 1) {
		w.t.Errorf("r%d is taken away while %v are down", r.ID, down)
	}
	if len(down) == 0 && w.said[r.ID-1].Leader == r.ID {
		w.t.Errorf("r%d is taken away while it leads", r.ID)
	}
	w.said[r.ID-1].Err = errAway
	w.in(w.away, func() {
		w.said[r.ID-1].Err, w.stuck[r.ID] = nil, false
		if w.renews {
			w.cluster.Replicas = slices.Clone(w.cluster.Replicas)
			w.cluster.Replicas[r.ID-1].PublicKey = w.key()
			w.begins(w.cluster.Epoch + 1)
		}
	})
	return nil
}

// run runs a schedule, which goes on from what the last one knew, for so long.
func (w *world) run(p Plan, long time.Duration) error {
	w.t.Helper()
	m, err := Open(w.dir, w.cluster)
	if err != nil {
		w.t.Fatal(err)
	}
	defer m.Close()
	p.Patience, p.Pause = 15*time.Minute, membership.RenewalPause
	ctx, cancel := context.WithTimeout(w.t.Context(), long)
	defer cancel()
	s := &Schedule{Plan: p, World: w, Memory: m, Tell: func(e Event) { w.events = append(w.events, e) }}
	return s.Run(ctx)
}

// inWorld runs a test in virtual time.
func inWorld(t *testing.T, f, k int, test func(*world)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(newWorld(t, f, k)) })
}

// TestOnce: each replica is cleaned once, one at a time and none while it leads; and a schedule that is ended
// at any time goes on where it was.
func TestOnce(t *testing.T) {
	t.Parallel()
	for _, sizes := range [][2]int{{1, 0}, {1, 1}, {2, 1}, {0, 1}} {
		for _, long := range []time.Duration{time.Hour, 13 * time.Second, 7 * time.Second, 3 * time.Second} {
			t.Run(fmt.Sprint(sizes, long), func(t *testing.T) {
				inWorld(t, sizes[0], sizes[1], func(w *world) {
					err := w.run(Plan{Once: true}, long)
					for tries := 0; errors.Is(err, context.DeadlineExceeded) && tries < 100; tries++ {
						err = w.run(Plan{Once: true}, long)
					}
					cleaned := slices.Sorted(slices.Values(w.order))
					if n := len(w.said); err != nil || len(cleaned) != n || len(slices.Compact(cleaned)) != n {
						t.Errorf("%v; cleaned: %v", err, w.order)
					}
					if last := w.events[len(w.events)-1]; last.Event != EventDone {
						t.Errorf("it ends with %+v", last)
					}
				})
			})
		}
	}
}

// TestEvery: one replica is cleaned in the time that was said, for ever and in turn, also if the schedule was
// away meanwhile; and a clock that was put back holds nothing up.
func TestEvery(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		const day = 24 * time.Hour
		for range 3 { // ends in the middle of a day
			if err := w.run(Plan{Every: day}, 5*day+12*time.Hour); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatal(err)
			}
		}
		for i, at := range w.at {
			if late := at - time.Duration(i)*day; late < 0 || late > time.Minute {
				t.Errorf("the cleaning after %d others is at %s", i, at)
			}
			if i >= 6 && w.order[i] != w.order[i-6] {
				t.Errorf("they are not cleaned in turn: %v", w.order)
			}
		}
		if len(w.at) != 17 {
			t.Errorf("%d replicas were cleaned in 16 days and a half", len(w.at))
		}
		m, err := Open(w.dir, w.cluster)
		if err != nil {
			t.Fatal(err)
		}
		m.Last = time.Now().Add(1000 * day)
		if err := errors.Join(m.save(), m.Close()); err != nil {
			t.Fatal(err)
		}
		if _ = w.run(Plan{Every: day}, time.Hour); len(w.at) != 18 {
			t.Error("it waits for a time that a wrong clock has noted")
		}
	})
}

// TestSickFirst: a replica that does not come back by itself is the next one, and nobody else may be taken away
// before.
func TestSickFirst(t *testing.T) {
	inWorld(t, 1, 1, func(w *world) {
		w.said[4].Err = errAway
		err := w.run(Plan{Once: true}, time.Hour)
		if err != nil || w.order[0] != 5 || w.at[0] < 15*time.Minute {
			t.Errorf("%v: %v at %v", err, w.order, w.at)
		}
	})
}

// TestStops: where something is wrong the schedule stops, and says what and what to do.
func TestStops(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		wrong func(*world)
		says  []string
		clean int // how many replicas the command was run for
	}{
		"two are away": {func(w *world) { w.said[1].Err, w.said[4].Err = errAway, errAway },
			[]string{"r2: connection refused; r5: connection refused", "fix that"}, 0},
		"the next epoch never begins": {func(w *world) {
			for i := range w.said {
				w.said[i].Ending = 7
			}
		}, []string{"the next epoch is about to begin"}, 0},
		"the command fails": {func(w *world) { w.fails[3] = errors.New("exit status 5") },
			[]string{"cannot rejuvenate r3", "exit status 5", "begins with r3"}, 1},
		"the replica stays away": {func(w *world) { w.away = time.Hour },
			[]string{"r3 is not back within 15m0s: connection refused"}, 1},
		"the replica keeps its key": {func(w *world) { w.renews = false },
			[]string{"r3", "prime recover --dir"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, 1, func(w *world) {
				test.wrong(w)
				err := w.run(Plan{Once: true}, 2*time.Hour)
				for _, says := range test.says {
					if err == nil || !strings.Contains(err.Error(), says) {
						t.Errorf("it does not say %q: %v", says, err)
					}
				}
				if len(w.order) != test.clean {
					t.Errorf("the command was run for %v", w.order)
				}
				// When that has been seen to, the schedule goes on.
				w.fails, w.renews, w.away, w.later = nil, true, 5*time.Second, nil
				for i := range w.said {
					w.said[i].Err, w.said[i].Ending = nil, 0
				}
				if err := w.run(Plan{Once: true}, time.Hour); err != nil || len(w.order) != test.clean+6 {
					t.Errorf("%v: %v", err, w.order)
				}
			})
		})
	}
}

// TestMemory: a file that cannot be used is told with what to do, and two schedules cannot run for one cluster.
func TestMemory(t *testing.T) {
	t.Parallel()
	dir, cluster := t.TempDir(), config.Cluster{ID: [32]byte{1}}
	m, err := Open(dir, cluster)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(dir, cluster); err == nil || !strings.Contains(err.Error(), "another schedule runs") {
		t.Error(err)
	}
	if err := errors.Join(m.save(), m.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = Open(dir, config.Cluster{ID: [32]byte{2}})
	if err == nil || !strings.Contains(err.Error(), "another cluster") {
		t.Error(err)
	}
	for _, text := range []string{"", "{", "[]", `{"last": "yesterday"}`} {
		if err := os.WriteFile(filepath.Join(dir, Folder, memoryFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Open(dir, cluster); err == nil || !strings.Contains(err.Error(), "remove it") {
			t.Errorf("%q: %v", text, err)
		}
	}
	huge := fmt.Sprintf(`{"cluster": %q%s}`, m.Cluster, strings.Repeat(" ", vfs.MaxFile))
	if err := os.WriteFile(filepath.Join(dir, Folder, memoryFile), []byte(huge), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(dir, cluster); err == nil || !strings.Contains(err.Error(), "remove it") {
		t.Errorf("a file above the limit: %v", err)
	}
}
