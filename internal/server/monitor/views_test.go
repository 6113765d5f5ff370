package monitor

import (
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/trace"
)

func TestLogSaysWhyTheLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	slow := host.Suspicion{View: 5, Turnaround: 80 * time.Millisecond, Limit: 75 * time.Millisecond}
	for _, c := range []struct {
		self   group.ID
		reason trace.Reason
		known  host.Suspicion
		want   string
	}{
		{2, "", slow, `too slow or unreachable; voting to replace it" view=5 leader=r1 turnaround=80ms limit=75ms`},
		{2, "", host.Suspicion{View: 5, Faulty: true, Turnaround: time.Second}, "the leader is proven faulty"},
		{2, core.ReasonResigned, host.Suspicion{View: 5}, "the leader has resigned"},
		{2, "", host.Suspicion{View: 5, Limit: time.Second}, "after unclean restarts"},
		{1, "", slow, "after unclean restarts"}, // a leader never finds itself too slow
	} {
		log := new(strings.Builder)
		m := newMonitor(t, log)
		m.views.self = c.self
		out := host.Output{Suspicions: []host.Suspicion{{View: 4, Faulty: true}, c.known}}
		out.Emit(trace.Event{Kind: trace.Suspected, View: 5, Peer: 1, Reason: c.reason})
		m.Output(0, &out)
		if !strings.Contains(log.String(), c.want) {
			t.Errorf("want %q in %s", c.want, log)
		}
	}
}
