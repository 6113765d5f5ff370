package transporttest

import (
	"net"
	"testing"

	"github.com/primebft/prime/internal/sys/ports"
)

// Listen listens on a loopback port that stays free while a replica is down: systems give outgoing connections higher
// ones, and then nobody can listen there. The port 1000 above, where a replica serves operators, is given to nobody
// else.
func Listen(tb testing.TB) net.Listener {
	tb.Helper()
	l, err := ports.Listen()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = l.Close() })
	return l
}
