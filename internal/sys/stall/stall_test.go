package stall

import (
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// A transfer may take many timeouts, but no piece may take a whole one.
func TestDeadlineFollowsProgress(t *testing.T) {
	const timeout, pieces = 10 * time.Second, 8
	for pause, want := range map[time.Duration]error{9 * time.Second: nil, 11 * time.Second: os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			slowly := func(transfer func([]byte) (int, error)) {
				for range pieces {
					select {
					case <-time.After(pause):
						_, _ = transfer(make([]byte, Piece))
					case <-t.Context().Done():
					}
				}
			}
			go slowly(far.Read)
			d := &Deadline{Set: near.SetWriteDeadline, Timeout: timeout}
			if err := d.Write(near, make([]byte, pieces*Piece)); !errors.Is(err, want) {
				t.Errorf("write with pauses of %v: %v, want %v", pause, err, want)
			}
			go slowly(far.Write)
			d = &Deadline{Set: near.SetReadDeadline, Timeout: timeout}
			if err := errors.Join(d.Extend(), d.ReadBody(near, make([]byte, pieces*Piece))); !errors.Is(err, want) {
				t.Errorf("read with pauses of %v: %v, want %v", pause, err, want)
			}
		})
	}
}
