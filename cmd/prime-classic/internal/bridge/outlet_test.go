package bridge

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
)

// longQueue is a socket that never blocks its writer.
type longQueue struct {
	ipc.Sender
	unread atomic.Int64
}

func (q *longQueue) Write(b []byte) (int, error) {
	q.unread.Add(1)
	return len(b), nil
}

func (q *longQueue) Unread() int { return int(q.unread.Load()) }
func (*longQueue) Close() error  { return nil }

func TestOnlyReadsAreProgress(t *testing.T) {
	for _, c := range []struct{ writes, reads int64 }{{1, 0}, {0, 0}, {0, 1}, {1, 1}, {2, 1}} { // per second
		synctest.Test(t, func(t *testing.T) {
			q := new(longQueue)
			q.unread.Store(100)
			o := newOutlet(t.Context(), q, activity{&site{others: true}, 1})
			for elapsed := time.Second; elapsed < 3*hangTime; elapsed += time.Second {
				q.unread.Add(-c.reads)
				for range c.writes {
					o.push(item{})
				}
				pass(time.Second)
				if got := o.hung(); got != (c.reads == 0 && elapsed >= hangTime) {
					t.Fatalf("%+v: hung is %v after %v", c, got, elapsed)
				}
			}
		})
	}
}
