package operator

import (
	"bufio"
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/quota"
)

// serveIdle answers requests in epoch 7. Its result is nil if a session begins.
func serveIdle(t *testing.T) (*Conn, <-chan error) {
	here, there := net.Pipe()
	t.Cleanup(func() { here.Close() })
	ended := make(chan error, 1)
	go func() {
		defer there.Close()
		s, in := NewServer(config.Cluster{Epoch: 7}), bufio.NewReader(there)
		for {
			if session, err := s.ServeIdle(there, in, nil, quota.Party{}, nil); session || err != nil {
				ended <- err
				return
			}
		}
	}()
	return newConn(here, here, bufio.NewReader(here), ""), ended
}

func TestSessionNeedsItsEpoch(t *testing.T) {
	for _, admitted := range []uint32{0, 7} {
		synctest.Test(t, func(t *testing.T) {
			c, ended := serveIdle(t)
			for _, epoch := range []uint32{6, 8, 1<<32 - 1, admitted} {
				if a, err := c.Session(t.Context(), epoch); err != nil || a.Epoch != 7 || (a.Refused == "") != (epoch == admitted) {
					t.Errorf("epoch %d: %+v, %v", epoch, a, err)
				}
			}
			if _, err := c.Configuration(t.Context(), 7); <-ended != nil || err != errInSession || c.Broken() {
				t.Errorf("a late request of a search returned %v", err)
			}
		})
	}
}

func TestIdleConnectionOnlyReads(t *testing.T) {
	for _, ask := range []string{askVote, askDecide, askRenew, askChallenge, askPrepare, askCheckpoint, "new"} {
		synctest.Test(t, func(t *testing.T) {
			c, ended := serveIdle(t)
			_, _ = c.ask(context.Background(), &question{Ask: ask}, smallFrame)
			if err := <-ended; err == nil || !strings.Contains(err.Error(), "not allowed") || !c.Broken() {
				t.Errorf("%s: %v", ask, err)
			}
		})
	}
}
