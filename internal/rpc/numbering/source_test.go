package numbering

import (
	"testing"
	"time"

	"github.com/primebft/prime/internal/proto/claim"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/rpc/clientwire"
)

const (
	present = uint64(1e15) // the first number of a block
	hour    = uint64(time.Hour / time.Microsecond)
)

var now = time.UnixMicro(int64(present))

// fixture is the source of a client with four replicas.
type fixture struct {
	*Source
	inFlight uint64
	wanted   bool
}

// newFixture returns a source in the given mode. With ByBlocks, it has won the block after the present, in epoch 1.
func newFixture(mode Mode) *fixture {
	f := new(fixture)
	f.Source = New(Env{
		InFlight:  func(seq uint64) bool { return seq == f.inFlight },
		WantBlock: func() { f.wanted = true },
	}, now)
	f.Configure(Config{N: 4, F: 1, Spare: 1, Window: 8, Retry: 2 * time.Second})
	switch mode {
	case ByClock:
		f.Decide(0, 2, clusterAt(present))
	case ByBlocks:
		f.Decide(2, 0, clusterAt(present))
		f.AddBlock(f.PlanClaim(present, Losses{}, now), 1)
	}
	return f
}

func clusterAt(t uint64) ClusterTime { return NewClusterTime([]uint64{t, t, t, t}, 1) }

func TestModes(t *testing.T) {
	f := newFixture(Undecided)
	for _, step := range []struct {
		with, without int
		want          Mode
	}{{1, 1, Undecided}, {1, 2, ByClock}, {0, 0, ByClock}, {2, 2, ByBlocks}, {0, 4, ByBlocks}} {
		f.Decide(step.with, step.without, ClusterTime{})
		available := f.Available()
		if f.Mode() != step.want || available != (step.want == ByClock) || f.wanted != (step.want == ByBlocks) {
			t.Errorf("%+v: mode %d, available %v, block wanted %v", step, f.Mode(), available, f.wanted)
		}
	}
}

func TestFastClockStartsAtTheClustersTime(t *testing.T) {
	for cluster, want := range map[uint64]uint64{present - hour: present - hour + 1, present - 1e6: present + 1} {
		f := newFixture(Undecided)
		f.Decide(0, 2, clusterAt(cluster))
		got := f.Take()
		if got != want {
			t.Errorf("the first number is %d, want %d", got, want)
		}
	}
}

func TestCounterSkipsAPendingNumber(t *testing.T) {
	f := newFixture(ByClock)
	f.inFlight = present + 1
	got := f.Take()
	if got != present+2 {
		t.Errorf("got %d", got)
	}
}

func TestWindow(t *testing.T) {
	for _, x := range []struct {
		mode    Mode
		pending int
		oldest  uint64
		want    bool
	}{
		{ByClock, 0, 0, true}, {ByClock, 1, present - 6, true}, {ByClock, 1, present - 7, false},
		{ByClock, 1, present + hour, true}, {ByBlocks, 7, 1, true}, {ByBlocks, 8, present, false},
	} {
		if newFixture(x.mode).WindowOpen(x.pending, x.oldest) != x.want {
			t.Errorf("%+v does not hold", x)
		}
	}
}

func TestResume(t *testing.T) {
	for name, x := range map[string]struct {
		mode              Mode
		seq               uint64
		taken, ok, survey bool
	}{
		"in flight":          {mode: ByClock, seq: 7},
		"earlier fast clock": {mode: ByClock, seq: present + 1, ok: true},
		"beyond own numbers": {mode: ByClock, seq: present + 2, taken: true},
		"far ahead":          {mode: ByClock, seq: present + clientwire.Ahead + 1, survey: true},
		"reserved":           {mode: ByBlocks, seq: present + claim.Block + 1, taken: true, ok: true},
		"still in the block": {mode: ByBlocks, seq: present + claim.Block + 2, taken: true},
		"another's block":    {mode: ByBlocks, seq: present + 2*claim.Block + 1, ok: true},
		"future block":       {mode: ByBlocks, seq: present + hour},
	} {
		f := newFixture(x.mode)
		f.inFlight = 7
		if x.taken {
			f.Take()
		}
		survey, err, next := f.ResumeNeedsSurvey(x.seq), f.Resume(x.seq, clusterAt(present)), f.Take()
		if survey != x.survey || (err == nil) != x.ok || x.ok && next == x.seq {
			t.Errorf("%s: survey %v, error %v, next number %d", name, survey, err, next)
		}
	}
}

func TestSharedKeyIsReportedOnce(t *testing.T) {
	for _, mode := range []Mode{ByClock, ByBlocks} {
		f := newFixture(mode)
		f.NotePending(5)
		for i, reply := range []struct {
			from group.ID
			seq  uint64
		}{{1, 4}, {1, 6}, {2, 5}, {2, 6}, {3, 6}} {
			shared := f.NoteReply(reply.from, reply.seq)
			if shared != (mode == ByClock && i == 3) {
				t.Errorf("mode %d, reply %d: shared %v", mode, i, shared)
			}
		}
	}
}

func TestSurvey(t *testing.T) {
	const early, late = present - hour, present + hour
	for name, x := range map[string]struct {
		answers, refused []uint64
		wait             time.Duration // until the survey ends
		want             uint64        // the next number
	}{
		"slow clock":        {[]uint64{late, late, late}, nil, 0, late + 1},
		"false high answer": {[]uint64{1 << 62, late, late}, nil, 0, late + 1},
		"false low answer":  {[]uint64{1, late, late}, nil, 0, late + 1},
		"fast clock":        {[]uint64{early, early, early}, []uint64{present + 1}, 0, early + 1},
		"nothing refused":   {[]uint64{early, early, early}, nil, 0, present + 2},
		"two do not know":   {[]uint64{0, 0, late, late}, nil, 0, present + 2},
		"one is silent":     {[]uint64{0, late, late}, nil, 2 * time.Second, present + 2e6 + 1},
		"two are silent":    {[]uint64{late, late}, nil, 10 * time.Second, present + 10e6 + 1},
	} {
		f, complete, end := newFixture(ByClock), false, now
		f.Take()
		f.BeginSurvey(now)
		f.NoteAnswer(4, 1<<62, now)
		f.DiscardAnswers()
		for i, answer := range x.answers {
			complete = f.NoteAnswer(group.ID(i+1), answer, now)
		}
		if f.AwaitsAnswer(1) || f.AwaitsAnswer(4) != (len(x.answers) < 4) {
			t.Errorf("%s: the wrong replicas are awaited", name)
		}
		for !complete && !f.SurveyExpired(end) {
			end = end.Add(time.Second)
		}
		f.EndSurvey(x.refused, end)
		got := f.Take()
		if got != x.want || end.Sub(now) != x.wait || f.Surveying() {
			t.Errorf("%s: number %d after %v, want %d after %v", name, got, end.Sub(now), x.want, x.wait)
		}
	}
}
