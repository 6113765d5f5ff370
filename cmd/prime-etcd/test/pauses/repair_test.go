package pauses

import (
	"bytes"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/cmd/prime-etcd/internal/store"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/manage"
)

// misspelling is a store with a bug: it changes one value.
type misspelling struct{ *store.Store }

func (s misspelling) Deliver(batch []app.Record) [][]byte {
	for i := range batch {
		batch[i].Payload = bytes.ReplaceAll(batch[i].Payload, []byte("right"), []byte("wrong"))
	}
	return s.Store.Deliver(batch)
}

// TestRepair follows docs/operate/divergence.md after r2 and r4 have stored another value than r1 and r3.
func TestRepair(t *testing.T) {
	betweenSites(t, 10*time.Millisecond, func(s *site) {
		for _, r := range []*replica{&s.replicas[1], &s.replicas[3]} {
			r.stop()
			r.faulty = true
			s.start(r)
			s.awaitReplicas()
		}
		_, err := s.client(s.fronts[0]).Put(s.ctx, "key", "right")
		s.check(err)
		backup := func() error {
			_, err := s.manager.Backup(s.ctx, root+"/backup", manage.BackupOptions{Key: s.fronts[0].key})
			return err
		}
		if err := backup(); err == nil || !s.replicas[0].Status().Votes.Differ {
			s.t.Fatalf("the backup of differing states: %v", err)
		}
		for i := range s.replicas {
			s.replicas[i].stop()
			s.replicas[i].faulty = false
		}
		s.fronts[0].stop()
		s.fronts[1].stop()
		s.start(&s.replicas[0])
		s.start(&s.replicas[1])
		<-time.After(10 * time.Second)
		s.manager.Confirm = func(string, manage.Plan) error { return nil }
		forced, err := s.manager.Reconfigure(s.ctx, manage.Change{Survivors: true, From: 1, Absent: []int{3, 4}}, s.operator)
		s.check(err)
		s.cluster = forced.Next
		for _, r := range []*replica{&s.replicas[2], &s.replicas[3]} {
			s.start(r)
			wait.Until(s.t, r.dir+" enters the epoch", func() bool { return r.Status().Epoch == s.cluster.Epoch })
		}
		s.awaitReplicas()
		s.serve(&s.fronts[0])
		s.putLoad(1, 0, time.Second)
		s.check(backup())
		<-time.After(5 * time.Second)
		s.awaitReplicas() // a quorum would have overruled a replica that has kept its state
		got, err := s.client(s.fronts[0]).Get(s.ctx, "key")
		if s.check(err); string(got.Kvs[0].Value) != "right" || got.Kvs[0].Version != 1 {
			s.t.Errorf("after the repair: %v", got.Kvs)
		}
	})
}
