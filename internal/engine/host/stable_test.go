package host

import (
	"testing"

	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestStableOfEveryCore(t *testing.T) {
	t.Parallel()
	for _, number := range []int{1, rules.Newest} {
		e := newEnds(t, number)
		if s := stableOf(e.core); s != nil {
			t.Fatalf("rules %d: a new core has the stable checkpoint %+v", number, s)
		}
		for e.say("decided"); e.last == nil && e.seq < 100; {
			e.say(Filler)
		}
		e.CheckpointWritten(e.now, e.last.Ordinal, wire.Digest{7, 31: 9})
		e.run()
		if s := stableOf(e.core); s == nil || s.Ordinal != e.last.Ordinal || s.Digest != (wire.Digest{7, 31: 9}) {
			t.Errorf("rules %d: the stable checkpoint is %+v, want ordinal %d", number, s, e.last.Ordinal)
		}
	}
}
