package host

import (
	"maps"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/wire"
)

// TestSilentKeys: a replica that was renewed can introduce updates under two keys.
func TestSilentKeys(t *testing.T) {
	t.Parallel()
	first, session, permanent := wire.ClientID{1}, wire.ClientID{2}, wire.ClientID{3}
	c := config.Cluster{Clients: [][32]byte{{4}},
		Replicas: []config.Replica{{PublicKey: first[:]}, {PublicKey: session[:], Identity: permanent[:]}}}
	if got := silentKeys(c); got != nil {
		t.Errorf("where replicas submit: %v", got)
	}
	c.NoReplicaUpdates = true
	if got := silentKeys(c); !maps.Equal(got, map[wire.ClientID]bool{first: true, session: true, permanent: true}) {
		t.Errorf("where they do not: %v", got)
	}
}
