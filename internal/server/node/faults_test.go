package node

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestTellOnce: what peers can repeat is logged once.
func TestTellOnce(t *testing.T) {
	t.Parallel()
	log := new(logBuffer)
	w := &faultWatch{log: slog.New(slog.NewTextHandler(log, nil))}
	against := func(id group.ID) wire.Evidence {
		env := &wire.Envelope{Header: wire.Header{Sender: id}}
		return wire.Evidence{First: env, Second: env}
	}
	for range 100 {
		w.recordEvidence([]wire.Evidence{against(2), against(3)})
	}
	text := log.String()
	for _, line := range []string{"replica=r2 ", "replica=r3 "} {
		if n := strings.Count(text, line); n != 1 {
			t.Errorf("%q is logged %d times: %s", line, n, text)
		}
	}
}
