package store

import (
	"math/rand/v2"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
)

// stamped is a store whose updates are bare requests. It adds the clock that a frontend would have sent.
type stamped struct{ *Store }

func (s stamped) Deliver(batch []app.Record) [][]byte {
	var updates [][]byte
	for i, r := range batch {
		if r.Update() {
			batch[i].Payload = EncodeUpdate(time.Unix(0, r.Time), []Item{{ID: r.Seq, Request: r.Payload}})
			updates = append(updates, batch[i].Payload)
		}
	}
	defer func() {
		for _, update := range updates {
			clear(update) // the store must not keep a payload
		}
	}()
	return s.Store.Deliver(batch)
}

// TestApplicationChecker runs the application checker on the store.
func TestApplicationChecker(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	apptest.Check(t, func(_ int, dir string) (stamped, error) {
		s, err := Open(Options{Dir: dir})
		return stamped{s}, err
	}, apptest.Options{Count: 30, Update: func(r *rand.Rand) []byte {
		for {
			if request := (dice{r}).request(r.Int64N(20)); proto.Size(request) < 4000 {
				encoded, err := proto.MarshalOptions{}.MarshalAppend([]byte{etcdKind}, request)
				if err != nil {
					t.Fatal(err)
				}
				return encoded
			}
		}
	}})
}
