package ownclient

import (
	"errors"
	"testing"
	"time"

	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/proto/wire"
)

func TestPayloadExecutedWhileAnUpdateWaits(t *testing.T) {
	for executed, want := range map[string]error{"mine": nil, "else": ErrSessionExpired} {
		c, replies := &Client{waiting: map[uint64]*waiter{}}, reply.New(1<<20)
		c.NumberFrom(time.Now())
		replies.Inspect(c.comparePayload)
		got := errors.New("no outcome")
		w := &waiter{again: true, resumed: true, payload: []byte("mine"), done: func(_ Result, err error) { got = err }}
		seq, err := c.enter(t.Context(), c.numbers.Last()+1, w)
		if err != nil {
			t.Fatal(err)
		}
		key := reply.Key{Client: c.id, Seq: seq}
		sum := reply.Sum([]byte(executed))
		replies.Show(key, []byte(executed))
		replies.Show(reply.Key{Client: wire.ClientID{1}, Seq: seq}, w.payload) // another client's does not count
		c.resolve(reply.Reply{Key: key, Ordinal: 1, Payload: sum})
		if !errors.Is(got, want) || w.matched != (want == nil) {
			t.Errorf("%q was executed: got %v, want %v; matched: %v", executed, got, want, w.matched)
		}
	}
}
