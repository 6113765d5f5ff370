package years

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/lab/testcluster"
)

// trouble is what happens to one correct replica, and what its operator does then.
type trouble struct {
	name string
	// forgets says that the replica loses what it signed. It may take part in nothing before it is in another epoch.
	forgets bool
	// rekeyed says that its operator wants a new key for it.
	rekeyed bool
	begin   func(w *world, m *member) // it does not run, or answer, after this
	end     func(w *world, m *member) // it runs
}

// begins with a copy that was made while the replica ran.
const copied = ".copy"

var (
	crash = trouble{name: "killed", begin: (*world).kill, end: (*world).start}
	stop  = trouble{name: "stopped", begin: (*world).stop, end: (*world).start}
	sleep = trouble{name: "frozen", begin: func(w *world, m *member) {
		w.members.change(func() { m.away = true })
		w.need(m.run.Pause())
	}, end: func(w *world, m *member) {
		w.need(m.run.Resume())
		w.members.change(func() { m.away, m.word, m.since = false, view{}, time.Now() })
	}}
	lostDisk = trouble{name: "disk lost", forgets: true, begin: func(w *world, m *member) {
		w.kill(m)
		w.wipe(m)
	}, end: (*world).start}
	// The disk of the log is not there at a start, and is at the next one: before or after the others have given the
	// replica a new key.
	lateDisk = trouble{name: "disk late", forgets: true, begin: func(w *world, m *member) {
		w.kill(m)
		w.need(os.Rename(w.journal(m), m.folder+".journal"))
	}, end: func(w *world, m *member) {
		mounted := w.journal(m)
		if w.draws.IntN(2) == 0 { // the place where it is mounted is there
			w.need(os.Mkdir(mounted, 0o700))
		}
		w.start(m)
		w.answers(m)
		if w.draws.IntN(2) == 0 {
			w.settle()
			w.proceed(100)
		}
		w.kill(m)
		w.members.change(func() { m.forgot = 0 }) // it has its log
		w.need(os.RemoveAll(mounted))
		w.need(os.Rename(m.folder+".journal", mounted))
		w.start(m)
	}}
	oldCopy = trouble{name: "old copy put back", forgets: true, begin: func(w *world, m *member) {
		w.copy(m.folder, m.folder+copied)
		w.proceed(300)
		w.kill(m)
		w.need(os.RemoveAll(m.folder))
		w.copy(m.folder+copied, m.folder) // as a backup is
		w.need(os.RemoveAll(m.folder + copied))
	}, end: (*world).start}
	distrusted = trouble{name: "recovered", forgets: true, rekeyed: true, begin: func(w *world, m *member) {
		w.stop(m)
		w.must("recover", "--dir", m.folder, "--why", "its operator does not trust it")
	}, end: (*world).start}
)

// meanwhile is what operators do in the middle of a trouble.
type meanwhile int

const (
	nothingMeanwhile meanwhile = iota
	changeMeanwhile            // of a setting, while the replica is away
	changeAtReturn             // of a setting, while it comes back
	liarMeanwhile              // the liar is frozen, too
	meanwhiles
)

func (m meanwhile) String() string {
	return [...]string{"", ", a setting changes meanwhile", ", a setting changes while it returns",
		", the liar is frozen, too"}[m]
}

// suffer lets a trouble come over a correct member, and waits until all are running again.
func (w *world) suffer(what *trouble, m *member, also meanwhile) {
	w.t.Helper()
	done := w.event(what.name, fmt.Sprintf("%s: %s%s", m.name, what.name, also))
	key := m.key
	what.begin(w, m)
	if what.forgets {
		w.members.change(func() { m.forgot = m.word.Epoch })
	}
	w.proceed(uint64(w.draws.IntN(w.absence)))
	switch also {
	case changeMeanwhile:
		w.changeSetting()
	case liarMeanwhile:
		_ = w.liar.run.Pause() // an error: it has ended
	}
	what.end(w, m)
	switch also {
	case changeAtReturn:
		w.changeSetting()
	case liarMeanwhile:
		_ = w.liar.run.Resume()
	}
	w.settle()
	w.members.change(func() { m.forgot = 0 })
	if what.rekeyed && m.key == key {
		w.wrong("%s runs with the key that its operator does not trust", m.name)
	}
	if !what.forgets && m.key != key {
		w.wrong("%s got a new key, and had forgotten nothing", m.name)
	}
	w.takesPart(m)
	done()
}

// takesPart checks that a replica introduces a client's update, and executes it.
func (w *world) takesPart(m *member) {
	w.t.Helper()
	key, err := config.ReadKey(filepath.Join(w.dir, config.ClientKeyFile))
	w.need(err)
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	for origin := 0; origin != m.id; {
		w.orders++
		u := update{"operator", w.orders}
		origin, err = testcluster.SubmitAt(ctx, m.folder, m.id, key, u.payload())
		if err != nil {
			w.members.tell(w.t)
			w.t.Fatalf("WRONG: %s introduces no update: %v", m.name, err)
		}
		w.stream.acknowledge(u, zero)
	}
}

// journal is where a member that does not run has its log, or had it.
func (w *world) journal(m *member) string {
	w.t.Helper()
	ends, err := filepath.Glob(filepath.Join(m.folder, "journal*.end"))
	if err != nil || len(ends) != 1 {
		w.t.Fatalf("%s has these logs: %v, %v", m.name, ends, err)
	}
	return strings.TrimSuffix(ends[0], ".end")
}

// answers waits until a member says how it is.
func (w *world) answers(m *member) {
	w.t.Helper()
	w.until(patience, m.name+" answers", func() (instead string) {
		w.members.change(func() {
			if m.word.State == "" {
				instead = "it does not"
			}
		})
		return instead
	})
}

// oldest is how many epochs a copy of cluster.toml may have missed: the replica goes through each of them, in seconds.
const oldest = 8

// wipe leaves in a folder what an operator has a copy of. That is a newer one where an old one says no more where the
// others are.
func (w *world) wipe(m *member) {
	w.t.Helper()
	found := 0
	for _, o := range w.members.list() {
		if _, ok := o.in(m.knew); ok && o != m {
			found++
		}
	}
	if w.members.epoch() > m.knew.Epoch+oldest || found < 4 {
		w.keep(m, w.dir)
	}
	w.need(os.RemoveAll(m.folder))
	w.need(os.Mkdir(m.folder, 0o700))
	for name, text := range m.kept {
		w.need(os.WriteFile(filepath.Join(m.folder, name), text, 0o600))
	}
}

// copy copies a folder whose files may change meanwhile, or go.
func (w *world) copy(from, to string) {
	w.t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		if _, missing := os.Stat(filepath.Join(to, "replica.key")); missing != nil {
			w.t.Fatalf("%v: %s", err, out)
		}
	}
}

func (w *world) need(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// renewable are the correct members that the others would give a new key now.
func (w *world) renewable() (all []*member) {
	for _, m := range w.correct() {
		if w.canRenew(m) {
			all = append(all, m)
		}
	}
	return all
}

func (w *world) canRenew(m *member) bool {
	return m.renewed.IsZero() || time.Since(m.renewed) > membership.RenewalPause
}
