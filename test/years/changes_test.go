package years

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/proctest"
)

// zero is the position of an update whose client was not told where it is.
var zero app.Position

// lies are what a compromised replica does. None is so loud that a machine with six replicas has no time for anything
// else.
var lies = []string{
	"delay+false-measures+selective", "equivocate", "two-proposals+wrong-votes", "liar+late", "mute",
	"lying-reports+silent-change", "false-acks+hide", "wrong-checkpoints+wrong-segment", "omit-rows+stale-rows",
	"two-reports+two-replays", "no-checkpoints+silent-helper",
}

// lie makes a member, which does not run, the one that lies.
func (w *world) lie(m *member) {
	w.t.Helper()
	how := lies[w.draws.IntN(len(lies))]
	w.say("%s begins to lie: %s", m.name, how)
	w.liar = m
	w.members.change(func() { m.lies = how })
}

// corrupt has a correct member lie from now on, as if an intruder had taken over its machine.
func (w *world) corrupt(m *member) {
	w.t.Helper()
	w.stop(m)
	w.lie(m)
	w.start(m)
}

// clean makes a machine what it was when it was new, and has its replica get a new key.
func (w *world) clean(m *member, why string) {
	w.t.Helper()
	w.stop(m)
	epoch := w.members.epoch()
	w.members.change(func() { m.lies, m.forgot = "", epoch })
	w.wipe(m)
	w.must("recover", "--dir", m.folder, "--why", why)
	w.start(m)
}

// cleaned waits until a member that was cleaned is back. If it was the liar, another one is corrupted.
func (w *world) cleaned(m *member, key string) {
	w.t.Helper()
	lied := w.liar == m
	if lied {
		w.liar = nil
	}
	w.settle()
	w.members.change(func() { m.forgot = 0 })
	if m.key == key {
		w.wrong("%s was cleaned, and runs with the key that it had before", m.name)
	}
	w.takesPart(m)
	if lied {
		others := slices.DeleteFunc(w.correct(), func(o *member) bool { return o == m })
		w.corrupt(others[w.draws.IntN(len(others))])
		w.settle()
	}
}

// cleanLiar gives the liar's machine back to its operator.
func (w *world) cleanLiar() {
	w.t.Helper()
	m, key := w.liar, w.liar.key
	done := w.event("liar cleaned", m.name+": cleaned, no liar any more")
	w.clean(m, "it was compromised")
	w.cleaned(m, key)
	done()
}

// changeSetting changes one that does not matter here.
func (w *world) changeSetting() {
	w.t.Helper()
	w.operate(fmt.Sprintf("limits.sessions=%d", 20_000+w.figures.next()))
}

// move takes a member to another address, as if its disk went to another machine.
func (w *world) move(m *member) {
	w.t.Helper()
	port := proctest.Ports(w.t, 2)
	done := w.event("address changed", fmt.Sprintf("%s: moves from port %d to %d", m.name, m.port, port))
	w.stop(m)
	w.operate(fmt.Sprintf("r%d.peers=127.0.0.1:%d", m.id, port),
		fmt.Sprintf("r%d.clients=127.0.0.1:%d", m.id, port+1))
	// It listens where its own copy says, which operators may edit.
	own := filepath.Join(m.folder, config.ClusterFile)
	text, err := os.ReadFile(own)
	w.need(err)
	for i := range 2 {
		text = bytes.ReplaceAll(text, fmt.Appendf(nil, ":%d\"", m.port+i), fmt.Appendf(nil, ":%d\"", port+i))
	}
	w.need(os.WriteFile(own, text, 0o600))
	m.kept[config.ClusterFile] = text
	m.port = port
	w.number()
	w.start(m)
	w.settle()
	w.takesPart(m)
	done()
}

// replace puts a new replica into the place of a member, which runs on, or has stopped for good.
func (w *world) replace(m *member) {
	w.t.Helper()
	runs := w.draws.IntN(2) == 0
	done := w.event("replaced", fmt.Sprintf("%s: a new machine takes its place; it still runs: %v", m.name, runs))
	fresh, public := w.newFolder(m.id)
	if !runs {
		w.stop(m)
	}
	w.dismiss(m)
	w.operate("--replace-replica", public)
	w.admit(fresh)
	if !runs {
		w.start(m) // somebody finds the old machine
	}
	w.removed(m)
	w.settle()
	w.takesPart(fresh)
	done()
}

// dismiss takes a member off the list of those that have to run.
func (w *world) dismiss(m *member) {
	w.members.change(func() {
		m.away = true
		for i, o := range w.members.all {
			if o == m {
				w.members.all = append(w.members.all[:i:i], w.members.all[i+1:]...)
				break
			}
		}
		w.members.old = append(w.members.old, m)
	})
}

// removed demands that a replica that operators have removed ends by itself, and says why; and again when it is
// started.
func (w *world) removed(m *member) {
	w.t.Helper()
	for again := range 2 {
		if again == 1 {
			w.start(m)
		}
		w.ended(m)
		if last := m.run.LastWords(); !strings.Contains(last, "removed") {
			w.wrong("%s was removed, and does not say so at its end:\n%s", m.name, last)
		}
		w.refused(m, "no replica runs")
	}
	w.need(os.RemoveAll(m.folder))
}

// shrink removes two correct members, and adds two new ones to the four that are left.
func (w *world) shrink() {
	w.t.Helper()
	all := w.correct()
	first := w.draws.IntN(len(all))
	second := (first + 1 + w.draws.IntN(len(all)-1)) % len(all)
	gone := []*member{all[first], all[second]}
	done := w.event("members removed and added", fmt.Sprintf("%s and %s leave, and two others come", gone[0].name,
		gone[1].name))
	words := []string{"k=0"}
	for _, m := range gone {
		words = append(words, "--remove-replica", fmt.Sprint("r", m.id))
		w.dismiss(m)
	}
	w.operate(words...)
	for _, m := range gone {
		w.removed(m)
	}
	w.settle()
	w.say("four replicas are left")
	w.proceed(300)
	words = []string{"k=1"}
	var fresh []*member
	for id := 5; id <= 6; id++ {
		m, public := w.newFolder(id)
		fresh = append(fresh, m)
		words = append(words, "--add-replica", public)
	}
	w.operate(words...)
	for _, m := range fresh {
		w.admit(m)
	}
	w.settle()
	w.takesPart(fresh[0])
	w.takesPart(fresh[1])
	done()
}

// cleaning is the command of prime rejuvenate: it says whose turn it is, and waits until somebody has cleaned that one.
const cleaning = `echo "$PRIME_REPLICA" >'%[1]s.new' && mv '%[1]s.new' '%[1]s'
while [ -e '%[1]s' ]; do sleep 0.2; done`

// turn is the member that prime rejuvenate would clean next; nil if that has to wait.
func (w *world) turn() *member {
	w.t.Helper()
	out, _ := w.prime("rejuvenate", "--dir", w.dir, "--dry-run", "--json") // an error: not now
	var next struct {
		Next int
		Safe bool
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&next); err != nil || !next.Safe {
		return nil
	}
	for _, m := range w.members.list() {
		if m.id == next.Next && w.canRenew(m) {
			return m
		}
	}
	return nil
}

// rejuvenate lets the schedule of prime rejuvenate have a replica cleaned, and kills the schedule when that is back.
func (w *world) rejuvenate(m *member) {
	w.t.Helper()
	done := w.event("rejuvenated", m.name+": cleaned, because it is its turn")
	key, turn := m.key, filepath.Join(w.dir, "turn")
	said := &words{}
	schedule, err := procs.Launch("prime rejuvenate", 0, w.dir, []string{w.program, "rejuvenate", "--dir", w.dir,
		"--once", "--json", "--command", fmt.Sprintf(cleaning, turn)}, nil, said.hear)
	w.need(err)
	w.t.Cleanup(func() { _ = os.Remove(turn); _ = schedule.Kill() })
	w.until(patience, "it is its turn", func() string {
		text, err := os.ReadFile(turn)
		if err == nil && strings.TrimSpace(string(text)) != fmt.Sprint("r", m.id) {
			w.wrong("it is the turn of %s, and --dry-run said r%d", text, m.id)
		}
		if err != nil {
			return said.all()
		}
		return ""
	})
	w.clean(m, "its turn")
	w.need(os.Remove(turn))
	w.until(patience, "the schedule says that it has returned", func() string {
		if all := said.all(); !strings.Contains(all, `"event":"returned"`) {
			return all
		}
		return ""
	})
	_ = syscall.Kill(schedule.Pid(), syscall.SIGKILL)
	w.until(patience, "the schedule has ended", func() string {
		_ = os.Remove(turn) // of the next one, whose turn is not over: the command waits for this
		select {
		case <-schedule.Ended():
			return ""
		default:
			return "its command runs"
		}
	})
	w.cleaned(m, key)
	done()
}

// words are what a process prints.
type words struct {
	mu   sync.Mutex
	text strings.Builder
}

func (p *words) hear(line []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.text.Write(append(line, '\n'))
}

func (p *words) all() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return "it says: " + p.text.String()
}
