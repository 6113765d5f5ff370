package follower

import (
	"slices"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/group"
)

// A follower lacks 40 MiB, and each replica sends one answer of 1 MiB in a second. One sender would need 40 s.
func TestRanges(t *testing.T) {
	const ordinals, step = 640, 50 * time.Millisecond
	var chain app.Chain
	records, digests := make([]app.Record, ordinals), make([]Digest, ordinals)
	right, wrong := make([]byte, 64<<10), slices.Repeat([]byte{1}, 64<<10)
	for o := range records {
		records[o] = app.Record{Ordinal: uint64(o + 1), Index: 1, Total: 1, Payload: right}
		chain.Add(records[o])
		digests[o] = Digest{chain.Sum, Size(records[o : o+1])}
	}
	for fault, limit := range map[string]int{"none": 16, "silent": 22, "wrong": 22, "empty": 22, "short": 24} {
		s, sent, taken := connected(FromBeginning), uint64(0), 0
		s.PreferThroughput()
		arrive := map[int]map[group.ID]Answer{}
		for tick := range limit * int(time.Second/step) {
			now := clock.Instant(time.Duration(tick) * step)
			questions, _ := s.Advance(now)
			for _, q := range slices.Clone(questions) {
				a, o := Answer{Topic: q.Topic, Number: q.Number}, int(q.Ordinal)-1
				if q.Topic == Digests && o < ordinals {
					a.Digests = digests[o:min(ordinals, o+MostDigests)]
					s.Hear(now, q.To, &a)
				} else if q.Topic == Records && o < ordinals && (q.To != 3 || fault != "silent") {
					if a.Records = slices.Clone(q.Batch(records[o:])); q.To == 3 {
						a.Records = spoil(a.Records, fault, wrong)
					}
					at := tick + int(time.Second/step)
					if sent += Size(a.Records); arrive[at] == nil {
						arrive[at] = map[group.ID]Answer{}
					}
					arrive[at][q.To] = a
				}
			}
			for id, a := range arrive[tick] {
				s.Hear(now, id, &a)
			}
			for _, r := range s.Take() {
				if taken++; r.Ordinal != uint64(taken) || r.Payload[0] != 0 {
					t.Fatalf("%s: record %d has ordinal %d, and begins with %d", fault, taken, r.Ordinal, r.Payload[0])
				}
			}
		}
		if faulty := s.Progress().Liars; taken != ordinals || (faulty != 0) != (fault == "wrong") {
			t.Errorf("%s: %d of %d ordinals in %d s; faulty senders: %s", fault, taken, ordinals, limit, faulty)
		}
		if fault == "none" && sent > Size(records)*5/4 {
			t.Errorf("the replicas have sent %d bytes for %d", sent, Size(records))
		}
	}
}

func spoil(records []app.Record, fault string, wrong []byte) []app.Record {
	switch fault {
	case "wrong":
		records[len(records)/2].Payload = wrong
	case "empty":
		return nil
	case "short":
		return records[:1]
	}
	return records
}
