package clientwire

import (
	"testing"

	"github.com/primebft/prime/internal/core/session"
)

// The constant is repeated so that clients do not link the session table.
func TestAheadIsThatOfSessions(t *testing.T) {
	if want := uint64(session.Ahead.Microseconds()); Ahead != want {
		t.Errorf("Ahead is %d, want %d", Ahead, want)
	}
}
