package clientwire

import (
	"fmt"
	"math"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
)

// heard is an answer in epoch 1, and whose it is.
type heard struct {
	from group.ID
	Answer
}

// says is a result as of an ordinal, with a mark.
func says(from group.ID, mark, asOf uint64, result string) heard {
	return heard{from, Answer{Epoch: 1, Marked: true, Mark: mark, AsOf: asOf, Status: Answered, Result: []byte(result)}}
}

// marks is a mark alone.
func marks(from group.ID, mark uint64) heard {
	return heard{from, Answer{Epoch: 1, Marked: true, Mark: mark, Status: NotYet}}
}

func (h heard) with(s Status) heard { h.Status, h.Result = s, nil; return h }
func (h heard) in(e uint32) heard   { h.Epoch = e; return h }
func (h heard) unmarked() heard     { h.Marked, h.Mark = false, 0; return h }

// verdict is all that a tally says, in words.
func verdict(t *Tally) string {
	if b, ok := t.Believed(); ok {
		return fmt.Sprintf("%s %q as of %d", b.Status, b.Result, b.AsOf)
	}
	if why, ok := t.Refused(); ok {
		return why.String()
	}
	barrier, ok := t.Barrier()
	switch {
	case !ok:
		return "no barrier"
	case t.Orderable():
		return fmt.Sprint("unequal at ", barrier)
	}
	return fmt.Sprint("ask for ", barrier)
}

func TestTally(t *testing.T) {
	t.Parallel()
	const far = math.MaxUint64
	for _, x := range []struct {
		name  string
		f, k  int
		heard []heard
		want  string
	}{
		{"all alike", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), says(3, 5, 5, "a")}, `answered "a" as of 5`},
		{"nothing ordered yet", 1, 0, []heard{says(1, 0, 0, ""), says(2, 0, 0, ""), marks(3, 0)}, `answered "" as of 0`},
		{"alone", 0, 0, []heard{says(1, 5, 6, "a")}, `answered "a" as of 6`},
		{"equal as of different ordinals", 1, 0, []heard{says(1, 5, 9, "a"), says(2, 5, 7, "a"), marks(3, 6)},
			`answered "a" as of 7`},
		{"no quorum of marks", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a")}, "no barrier"},
		{"one replica thrice", 1, 0, []heard{says(1, 5, 5, "a"), says(1, 5, 6, "a"), says(1, 5, 7, "a")}, "no barrier"},
		{"an answer without a mark", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), marks(3, 0).unmarked()},
			"no barrier"},
		{"a mark of another epoch", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), marks(3, 5).in(2)}, "no barrier"},
		{"a stranger", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), marks(5, 5), marks(0, 5)}, "no barrier"},
		{"a result of another epoch", 1, 0, []heard{says(1, 5, 5, "a"), marks(2, 5), marks(3, 5), says(4, 5, 5, "a").in(2)},
			"ask for 5"},
		{"a liar and one who lags", 1, 0, []heard{says(1, 4, 4, "old"), says(2, 4, 9, "old"), says(3, 5, 5, "new")},
			"unequal at 5"},
		{"who lagged has come", 1, 0,
			[]heard{says(1, 4, 4, "old"), says(2, 4, 9, "old"), says(3, 5, 5, "new"), says(1, 5, 5, "new")},
			`answered "new" as of 5`},
		{"a liar is first", 1, 0, []heard{says(1, 5, 5, "lie"), marks(2, 5), marks(3, 5)}, "ask for 5"},
		{"a liar says it twice", 1, 0, []heard{says(1, 5, 5, "lie"), says(1, 5, 6, "lie"), marks(2, 5), marks(3, 5)},
			"ask for 5"},
		{"a liar claims too much", 1, 0, []heard{says(1, far, far, "lie"), says(2, 5, 5, "a"), says(3, 5, 5, "a")},
			fmt.Sprint("ask for ", uint64(far))},
		{"and the last correct mark undoes that", 1, 0,
			[]heard{says(1, far, far, "lie"), says(2, 5, 5, "a"), says(3, 5, 5, "a"), marks(4, 5)}, `answered "a" as of 5`},
		{"the lowest mark of each counts", 1, 0,
			[]heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), marks(3, 6), marks(3, 5), marks(3, 7)}, `answered "a" as of 5`},
		{"a late answer replaces no newer one", 1, 0,
			[]heard{says(1, 5, 6, "b"), says(1, 5, 5, "a"), says(2, 6, 6, "b"), marks(3, 5)}, `answered "b" as of 6`},
		{"others write", 1, 0, []heard{says(1, 5, 5, "a"), says(2, 5, 6, "b"), says(3, 5, 7, "c")}, "unequal at 5"},
		{"no query", 1, 0, []heard{says(1, 5, 5, "").with(NoQuery), says(2, 5, 5, ""), says(3, 5, 5, "").with(NoQuery)},
			`no query "" as of 5`},
		{"only a liar takes it for a query", 1, 0, []heard{says(1, 5, 5, "").with(NoQuery), says(2, 5, 5, ""), marks(3, 5)},
			"ask for 5"},
		{"a liar refuses", 1, 0, []heard{marks(1, 5).with(NotReader), marks(2, 5).with(NoQuerier)}, "no barrier"},
		{"f+1 refuse",
			1, 0, []heard{marks(1, 5).with(NotReader), marks(2, 5).with(NotReader)}, "the key is not an admitted reader"},
		{"being busy passes", 1, 0, []heard{marks(1, 5).with(Busy), marks(2, 5).with(Busy), marks(3, 5).with(Busy)},
			"ask for 5"},
		{"k: 2f+1 are no quorum", 1, 1, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), says(3, 5, 5, "a")}, "no barrier"},
		{"k: three lag", 1, 1, []heard{says(1, 5, 5, "a"), says(2, 5, 5, "a"), says(3, 5, 5, "a"), marks(4, 6)}, "ask for 6"},
		{"k: f+1 refuse, and a quorum is left", 1, 1, []heard{marks(1, 5).with(NoQuerier), marks(2, 5).with(NoQuerier)},
			"no barrier"},
		{"two liars agree", 2, 0,
			[]heard{says(1, 5, 5, "lie"), says(2, 5, 5, "lie"), says(3, 5, 5, "a"), says(4, 5, 5, "a"), marks(5, 5)},
			"unequal at 5"},
	} {
		tally := NewTally(group.MustNew(x.f, x.k), 1)
		for _, h := range x.heard {
			tally.Add(h.from, &h.Answer)
			clear(h.Result) // the memory is used again
		}
		if got := verdict(tally); got != x.want {
			t.Errorf("%s: %s, want %s", x.name, got, x.want)
		}
	}
}
