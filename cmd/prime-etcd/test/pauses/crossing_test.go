package pauses

import (
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
)

// Writes, a watch and a lease continue through changes, for which the frontends open no connection.
func TestFrontendsKeepTheirConnections(t *testing.T) {
	betweenSites(t, time.Millisecond, func(s *site) {
		w := newWorkload(s)
		s.check(w.write()) // each frontend connects its client at its first update
		s.check(w.write())
		<-time.After(time.Minute)
		if len(s.dials.Take()) != len(s.replicas) {
			s.t.Fatal("the frontends' first connections were not counted")
		}
		added := [][32]byte{client.PublicKey(client.NewKey())}
		for _, edits := range []config.Edits{
			{Settings: []string{"limits.sessions=20000"}},
			{AddClients: added, AddReaders: added},
		} {
			_, err := w.during(func() {
				s.change(edits)
				s.awaitReplicas()
				<-time.After(time.Second)
			})
			s.check(err)
			<-time.After(time.Minute)
			if opened := s.dials.Take(); len(opened) > 0 {
				s.t.Errorf("in epoch %d, the frontends have opened these connections: %v", s.cluster.Epoch, opened)
			}
		}
	})
}
