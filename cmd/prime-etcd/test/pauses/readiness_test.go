package pauses

import (
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/primebft/prime/config"
)

func TestFrontendThatCannotWriteIsNotReady(t *testing.T) {
	betweenSites(t, time.Millisecond, func(s *site) {
		f := &s.fronts[2]
		s.change(config.Edits{AddReaders: f.keys()})
		s.serve(f)
		etcd := s.client(*f)
		want := func(ready bool) {
			s.check(f.store.Barrier(s.ctx))
			r, err := healthpb.NewHealthClient(etcd.ActiveConnection()).Check(s.ctx, &healthpb.HealthCheckRequest{})
			s.check(err)
			if (r.Status == healthpb.HealthCheckResponse_SERVING) != ready {
				s.t.Errorf("the frontend is %v, want ready: %t", r.Status, ready)
			}
		}
		want(false)
		s.change(config.Edits{AddClients: f.keys()})
		want(true)
	})
}
