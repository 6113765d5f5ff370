package clients

import (
	"math"
	"time"

	"github.com/primebft/prime/internal/rpc/clientwire"
)

// behaviour is what the faulty replica does at its client port.
type behaviour struct {
	name string
	// holds says that the replica may keep an update from being introduced, so that h = 1 in the caller's bound.
	holds  bool
	handle func(*mix, *relayed, frame)
}

var (
	correct      = behaviour{"correct", false, func(_ *mix, c *relayed, f frame) { c.pass(f) }}
	silent       = behaviour{"silent", true, func(*mix, *relayed, frame) {}}
	cutOff       = behaviour{"cut off", true, correct.handle} // also from its peers; see mix.misbehave
	lateLarge    = behaviour{"late large results", false, delayLargeResults}
	falseResults = behaviour{"false results", false, falsifyResults}
	falseAnswers = behaviour{"false answers", false, falsifyAnswers}
	noReplies    = behaviour{"no replies", false, dropReplies}

	behaviours = []behaviour{
		silent, cutOff, lateLarge, falseResults, noReplies,
		{"drops updates", true, dropUpdates},
		{"refuses updates", true, refuseUpdates},
		{"slow", true, delayFrames},
		{"disconnects", true, disconnect},
		falseAnswers,
	}
)

func dropUpdates(_ *mix, c *relayed, f frame) {
	if !f.isUpdate() {
		c.pass(f)
	}
}

// refuseUpdates gives a false reason, and sometimes introduces the update nevertheless.
func refuseUpdates(m *mix, c *relayed, f frame) {
	if f.kind != clientwire.KindSubmit {
		c.pass(f)
		return
	}
	s, _ := clientwire.ParseSubmit(f.body())
	why := clientwire.Why(1 + m.random.IntN(int(clientwire.Unavailable)))
	c.pass(frame{bytes: clientwire.AppendDenied(nil, clientwire.Refused{Seq: s.Seq, Why: why, Before: 1})})
	if m.random.IntN(2) == 0 {
		c.passAfter(m.upTo(time.Second), f)
	}
}

func delayFrames(m *mix, c *relayed, f frame) { c.passAfter(m.upTo(m.retry()), f) }

func disconnect(m *mix, c *relayed, f frame) {
	if m.random.IntN(10) == 0 {
		c.close()
	}
	c.pass(f)
}

func dropReplies(_ *mix, c *relayed, f frame) {
	if f.kind != clientwire.KindResult && f.kind != clientwire.KindDigest && f.kind != clientwire.KindAnswer {
		c.pass(f)
	}
}

// delayLargeResults sends each one just before the client would exclude its sender.
func delayLargeResults(m *mix, c *relayed, f frame) {
	if f.isLargeResult() {
		c.passAfter(m.retry()*19/20, f)
	} else {
		c.pass(f)
	}
}

func falsifyResults(m *mix, c *relayed, f frame) {
	switch f.kind {
	case clientwire.KindResult:
		r, _, _ := clientwire.ParseResult(f.body())
		if len(r.Result) > 0 && m.random.IntN(2) == 0 {
			r.Result[0]++
		} else {
			r.Ordinal++
		}
		f.bytes = clientwire.AppendResult(nil, &r)
	case clientwire.KindDigest:
		f.bytes[len(f.bytes)-1]++
	case clientwire.KindProgress:
		p, _ := clientwire.ParseProgress(f.body())
		p.Ordinal, p.Stale = math.MaxUint64, true
		f.bytes = clientwire.AppendProgress(nil, p)
	}
	c.pass(f)
}

// falsifyAnswers answers each query at once, with any status and flags, and extreme ordinals.
func falsifyAnswers(m *mix, c *relayed, f frame) {
	if f.kind != clientwire.KindQuery && f.kind != clientwire.KindAlignedQuery {
		c.pass(f)
		return
	}
	q, _ := clientwire.ParseQuery(f.body()) // both kinds begin alike
	ordinals := []uint64{0, q.AtLeast, math.MaxUint64}
	a := clientwire.Answer{Number: q.Number, Epoch: 1, Marked: true, Mark: ordinals[m.random.IntN(len(ordinals))],
		Status: clientwire.Status(1 + m.random.IntN(int(clientwire.QueryFailed))), Views: m.random.IntN(2) == 0}
	if m.random.IntN(2) == 0 {
		a.Status = clientwire.Answered
	}
	if a.Status.OfState() {
		a.AsOf = ordinals[m.random.IntN(len(ordinals))]
	}
	if a.Status == clientwire.Answered {
		a.Result = []byte("0")
	}
	c.pass(frame{bytes: clientwire.AppendAnswer(nil, &a)})
}
