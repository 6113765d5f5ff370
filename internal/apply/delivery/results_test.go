package delivery

import (
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/reply"
)

// TestResultsForWhoMayAsk: a replica remembers results of its own clients, not of other replicas', and not in memory
// that the application uses again.
func TestResultsForWhoMayAsk(t *testing.T) {
	t.Parallel()
	own, other := [32]byte{1}, [32]byte{2}
	d := newStepper(&gauge{}, func(o *Options) { o.Owner = oneClient{key: own} })
	batch := []app.Record{
		{Client: other, Origin: 2, Seq: 1}, {Client: own, Origin: 1, Seq: 1}, {Client: own, Origin: 1, Seq: 2},
	}
	results := [][]byte{[]byte("theirs"), []byte("ours"), nil}
	d.reply(nil, batch, results, nil)
	copy(results[1], "used again")
	if r, ok := d.o.Replies.Get(reply.Key{Client: own, Seq: 1}); !ok || string(r.Result) != "ours" {
		t.Errorf("the result of an own client is %q", r.Result)
	}
	if r, ok := d.o.Replies.Get(reply.Key{Client: own, Seq: 2}); !ok || len(r.Result) != 0 {
		t.Errorf("an empty result is %q", r.Result)
	}
	if n, _ := d.o.Replies.Len(); n != 2 {
		t.Errorf("%d results are remembered", n)
	}
}
