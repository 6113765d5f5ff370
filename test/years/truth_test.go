package years

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/rpc/control"
)

// view is what the trial looks at in the status of a replica.
type view struct {
	State     string
	Why       string // what follows the state
	Excluded  string
	Epoch     uint32
	View      uint64
	Leader    int
	Ordinal   uint64
	Delivered uint64
	Digest    string
	Connected int
	Blacklist []int
}

func viewOf(text []byte) (v view, err error) {
	var s prime.Status
	if err := json.Unmarshal(text, &s); err != nil {
		return v, fmt.Errorf("%w in %.200s", err, text)
	}
	v = view{Excluded: s.Excluded, Epoch: s.Epoch, View: s.View, Leader: s.Leader, Ordinal: s.Ordinal,
		Delivered: s.Delivered, Digest: s.StreamDigest, Connected: s.Connected, Blacklist: s.Blacklist}
	v.State, v.Why, _ = strings.Cut(s.State, ": ")
	return v, nil
}

// words is the state for people.
func (v view) words() string {
	text := fmt.Sprintf("%s in epoch %d at ordinal %d", v.State, v.Epoch, v.Ordinal)
	if v.Why != "" {
		text += ": " + v.Why
	}
	return text
}

const (
	lookEvery  = 500 * time.Millisecond
	lookLimit  = 5 * time.Second
	standstill = time.Minute // so long a replica that takes part may show nothing new while others go on
)

// observe looks at the status of all correct members until the test ends, and judges it.
func (a *members) observe(t *testing.T, s *stream, f *figures) {
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	t.Cleanup(func() { stop(); running.Wait() })
	running.Go(func() {
		look := time.NewTicker(lookEvery)
		defer look.Stop()
		for ctx.Err() == nil {
			var looking sync.WaitGroup
			for _, m := range a.list() {
				looking.Go(func() { a.look(ctx, m, s, f) })
			}
			looking.Wait()
			select {
			case <-look.C:
			case <-ctx.Done():
			}
		}
	})
}

// look asks one member what prime status --json prints.
func (a *members) look(ctx context.Context, m *member, s *stream, f *figures) {
	ctx, cancel := context.WithTimeout(ctx, lookLimit)
	defer cancel()
	a.mu.Lock()
	run := m.run
	a.mu.Unlock()
	c, err := control.Dial(ctx, m.folder)
	if err != nil {
		return
	}
	defer c.Close()
	text, err := c.Status(ctx)
	if err != nil {
		return // it has ended meanwhile, or is frozen
	}
	v, err := viewOf(text)
	if err != nil {
		a.wrong("%s: %v", m.name, err)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if m.run != run || m.away || m.lies != "" {
		return // what it says is out of date, or counts for nothing
	}
	now := time.Now()
	if was := m.word; v.State != was.State || v.Why != was.Why {
		a.said("    %s: %s", m.name, v.words())
	}
	if v.Ordinal != m.word.Ordinal || m.word.State != v.State {
		m.since = now
	}
	m.word = v
	f.saw(v)
	if fault := m.judge(v, now.Sub(m.since), s.position().Ordinal); fault != "" && !m.told {
		m.told = true
		a.wrong("prime status of %s is not true: %s: %+v", m.name, fault, v)
	}
	s.check(claim{m.name, v.Ordinal, end{v.Delivered, v.Digest}})
}

// judge is what is false in the status of a correct member that has been at its ordinal for some time, while the stream
// has come to newest. The caller holds mu.
func (m *member) judge(v view, still time.Duration, newest uint64) string {
	switch v.State {
	case "running":
		switch {
		case v.Epoch <= m.forgot:
			return fmt.Sprintf("it has forgotten what it signed in epoch %d, and takes part in nothing there", m.forgot)
		case still > standstill && newest > v.Ordinal+100:
			return fmt.Sprintf("for %s it has done nothing, and others are at ordinal %d", still.Round(time.Second), newest)
		}
	case "crashed", "application-failed", "application-behind", "resetting":
		return "nothing of this trial can bring a replica there"
	default:
		if v.Why == "" && (v.State == "renewing" || still > standstill) {
			return "it does not say why it is not running"
		}
	}
	if v.Excluded != "" {
		return "it is correct, and has not contradicted itself"
	}
	return ""
}

// settle waits until all members are running by themselves, and judges them as their operators would.
func (w *world) settle() {
	w.t.Helper()
	reached := w.stream.position().Ordinal
	w.until(patience, "all replicas are running", func() string { return w.members.unsettled(reached) })
	cluster := w.config(w.correct()[0].folder)
	for _, m := range w.correct() {
		text := w.must("status", "--dir", m.folder, "--json", "--wait")
		v, err := viewOf([]byte(text))
		if err != nil {
			w.wrong("%s: %v", m.name, err)
		}
		for _, id := range v.Blacklist {
			if i := slices.IndexFunc(w.correct(), func(o *member) bool { return o.id == id }); i >= 0 {
				w.wrong("%s says that %s is proven faulty, which is correct", m.name, w.correct()[i].name)
			}
		}
	}
	for _, m := range w.members.list() {
		r, ok := cluster.Replica(m.id)
		if !ok {
			w.wrong("%s is running, and the cluster has no r%d", m.name, m.id)
		}
		m.met(hex.EncodeToString(r.PublicKey), &w.figures)
	}
}

// met notes the session key that the cluster knows a member by.
func (m *member) met(key string, f *figures) {
	if m.key != "" && m.key != key {
		m.renewed = time.Now()
		f.add("new keys")
	}
	m.key = key
}

// epoch is the newest that a correct member is in.
func (a *members) epoch() (newest uint32) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, m := range a.all {
		newest = max(newest, m.word.Epoch)
	}
	return newest
}

// unsettled is why not all members are running in one epoch, after an ordinal.
func (a *members) unsettled(reached uint64) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	epoch := uint32(0)
	for _, m := range a.all {
		epoch = max(epoch, m.word.Epoch)
	}
	var all []string
	for _, m := range a.all {
		v := m.word
		switch ended := !m.run.Running(); {
		case m.lies != "" && (ended || m.obeys): // its log may be of no use after its lies
		case m.lies != "":
			all = append(all, m.name+" does not lie yet")
		case ended:
			all = append(all, m.name+" has ended")
		case v.State != "running" || v.Epoch != epoch || v.Ordinal < reached || v.Connected < len(a.all)-1:
			all = append(all, fmt.Sprintf("%s is %s in epoch %d at ordinal %d, connected to %d: %s", m.name, v.State, v.Epoch,
				v.Ordinal, v.Connected, v.Why))
		}
	}
	return strings.Join(all, "; ")
}

// TestJudgeFindsLies: a status that is not true is found.
func TestJudgeFindsLies(t *testing.T) {
	for says, lie := range map[string]view{
		"forgotten":             {State: "running", Epoch: 3},
		"done nothing":          {State: "running", Epoch: 4},
		"say why":               {State: "renewing", Epoch: 3},
		"why it is not running": {State: "starting", Epoch: 3},
		"can bring":             {State: "crashed", Epoch: 4},
		"is correct":            {State: "running", Epoch: 4, Ordinal: 999, Excluded: "it contradicted itself"},
	} {
		m := member{forgot: 3}
		if fault := m.judge(lie, 2*standstill, 1000); !strings.Contains(fault, says) {
			t.Errorf("%+v: %q does not say %q", lie, fault, says)
		}
	}
	m := member{forgot: 3}
	if fault := m.judge(view{State: "renewing", Why: "its log is gone", Epoch: 3}, 2*standstill, 1000); fault != "" {
		t.Errorf("the truth is called false: %s", fault)
	}
}
