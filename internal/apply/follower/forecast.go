package follower

import (
	"time"

	"github.com/primebft/prime/app"
)

const (
	// checkpointTime is the ordered time after which replicas make a checkpoint at the latest.
	checkpointTime = time.Hour
	// updateOverhead is about what a signed update adds to a request besides its payload.
	updateOverhead = 32 + 8 + 4 + 64
	// mostPast is for how many ordinals a forecast can be corrected afterwards.
	mostPast = 4096
)

// forecast repeats the rule by which replicas choose the ordinals of checkpoints, for replicas of release 3, which do
// not flag them. The rule counts bytes of requests, which records show only approximately. A wrong forecast costs one
// comparison, and the next stable checkpoint corrects it.
type forecast struct {
	mostOrdinals, mostBytes int // between two checkpoints; 0: no limit

	update int        // bytes of the last one
	last   uint64     // ordinal
	past   []executed // the ordinals up to last

	// Since the last checkpoint.
	ordinals, bytes int
	began           int64 // ordered time; 0: unknown
}

// executed is what one ordinal counts for.
type executed struct {
	bytes int
	time  int64
}

// requestBytes estimates a record's share of the request that contained it. An ordinal without updates usually had
// only a duplicate of the update before it.
func (f *forecast) requestBytes(r *app.Record) int {
	if !r.NoOp() {
		f.update = updateOverhead + len(r.Payload)
	}
	return f.update
}

// add counts an ordinal, and reports whether a checkpoint is expected after it. A gap means that the follower has
// installed a checkpoint.
func (f *forecast) add(ordinal uint64, e executed) bool {
	if ordinal != f.last+1 {
		f.past, f.ordinals, f.bytes, f.began = nil, 0, 0, 0
	}
	f.last, f.past = ordinal, append(f.past[max(0, len(f.past)+1-mostPast):], e)
	return f.count(e)
}

func (f *forecast) count(e executed) (due bool) {
	if f.ordinals, f.bytes = f.ordinals+1, f.bytes+e.bytes; f.began == 0 {
		f.began = e.time
	}
	due = f.mostOrdinals > 0 && f.ordinals >= f.mostOrdinals || f.mostBytes > 0 && f.bytes >= f.mostBytes ||
		e.time-f.began >= int64(checkpointTime)
	if due {
		f.ordinals, f.bytes, f.began = 0, 0, e.time
	}
	return due
}

// rebase counts again from a checkpoint, if its ordinal is among the past ones.
func (f *forecast) rebase(ordinal uint64) {
	if ordinal > f.last || f.last-ordinal >= uint64(len(f.past)) {
		return
	}
	from := f.past[len(f.past)-1-int(f.last-ordinal):]
	f.ordinals, f.bytes, f.began = 0, 0, from[0].time
	for _, e := range from[1:] {
		f.count(e)
	}
}
