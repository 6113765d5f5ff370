package pauses

import (
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// etcd's Go client resumes the watches of a stream one after another.
func TestResumedWatchesDoNotEachCrossTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		<-time.After(30 * 365 * 24 * time.Hour)
		s := newSite(t)
		upgrade(s)
		s.awaitReplicas()
		c := s.client(s.fronts[0])
		put, err := c.Put(s.ctx, "key", "value")
		s.check(err)
		stream, err := pb.NewWatchClient(c.ActiveConnection()).Watch(s.ctx)
		s.check(err)
		began := time.Now()
		resume := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte("key"), StartRevision: put.Header.Revision}}}
		s.check(stream.Send(resume))
		for created, events := 0, 0; events < 100; {
			r, err := stream.Recv()
			if err != nil || r.Canceled {
				t.Fatal(r, err)
			}
			if events += len(r.Events); r.Created {
				if created++; created < 100 {
					s.check(stream.Send(resume))
				}
			}
		}
		if took := time.Since(began); took > 10*roundTrip {
			t.Errorf("resuming 100 watches took %v, with round trips of %v", took, roundTrip)
		}
	})
}
