package control

import (
	"testing"

	labwait "github.com/primebft/prime/internal/lab/wait"
)

// The reader waits in Submit or at its own limit, and has requests left to read. The sockets are real.
func TestHangupWhileTheReaderWaits(t *testing.T) {
	t.Parallel()
	for payload, read := range map[string]int{"block": 1, "held": maxWaiting} {
		f, s, dir := serve(t)
		f.hold = true
		c := dial(t, dir)
		for range read + 3 {
			if _, err := c.Send([]byte(payload)); err != nil {
				t.Fatal(err)
			}
		}
		atLimit := f.locked(func() bool { return f.calls == read })
		labwait.Until(t, "the reader waits", atLimit)
		_ = c.Close()
		labwait.Until(t, "the connection is released", func() bool { return s.Connections().Open == 0 })
		if !atLimit() {
			t.Errorf("%s: abandoned requests were submitted", payload)
		}
	}
}
