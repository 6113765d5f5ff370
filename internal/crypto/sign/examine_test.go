package sign

import (
	"testing"

	"github.com/primebft/prime/internal/proto/wire"
)

// TestPeersPayForWhatIsExamined: each update that a peer brings is examined once, in a request or a SEGMENT, and what
// that costs counts as the peer's: after a slice it is others' turn.
func TestPeersPayForWhatIsExamined(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, 0, Ed25519{}, nil)
	request := c.request(1)
	u := request.Updates[0]
	request.Updates = nil
	for i := range 20 {
		u.Seq, u.Payload = uint64(i+1), []byte{byte(i)}
		request.Updates = append(request.Updates, u)
	}
	env := wire.NewEnvelope(c.keyring.Header(3), request)
	segment := &wire.Segment{To: 2, Ordinals: []wire.SegmentOrdinal{
		{Requests: []wire.SegmentRequest{{Request: env}, {}}}, {Requests: []wire.SegmentRequest{{Request: env}}}}}
	caughtUp := wire.NewEnvelope(c.keyring.Header(3), segment)
	for what, e := range map[string]*wire.Envelope{"request": env, "segment": caughtUp} {
		v, seen := c.verifier(), 0
		v.Examine(func(u *wire.Update) int {
			payload := u.Payload
			if int(payload[0]) != seen%20 {
				t.Errorf("%s: update %d comes as number %d", what, payload[0], seen)
			}
			seen++
			return 3
		})
		i, turns := v.newInspection(), 0
		for at := 0; at != whole; turns++ {
			i.cost = 0
			var why Reason
			if at, why = i.parts(e, at, slice); why != 0 {
				t.Fatal(what, why)
			}
			if i.cost > slice+2 {
				t.Errorf("%s: %d signatures are verified in one turn", what, i.cost)
			}
		}
		if want := map[string]int{"request": 20, "segment": 40}[what]; seen != want || turns < want*3/(slice+2) {
			t.Errorf("%s: %d updates are examined in %d turns, want %d", what, seen, turns, want)
		}
	}
}
