package front

import (
	"context"
	"io"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// endlessRenewals is a client that sends renewals as fast as the frontend reads them.
type endlessRenewals struct {
	pb.Lease_LeaseKeepAliveServer
	ctx      context.Context
	onAnswer func() error
}

func (e endlessRenewals) Context() context.Context { return e.ctx }

func (e endlessRenewals) Send(*pb.LeaseKeepAliveResponse) error { return e.onAnswer() }

func (e endlessRenewals) Recv() (*pb.LeaseKeepAliveRequest, error) {
	return &pb.LeaseKeepAliveRequest{ID: 1}, nil
}

func TestRenewalsInFlightAreLimited(t *testing.T) {
	const total, ofStream = 6, 2
	f, ctx := start(t, func(l *limits) { l.renewals, l.renewalsOfStream = total, ofStream })
	for ofOthers, most := range map[int64]int64{0: total, total: ofStream} {
		f.renewals.Store(ofOthers)
		answers := 0
		err := leaseService{s: f.Server}.LeaseKeepAlive(endlessRenewals{ctx: ctx, onAnswer: func() error {
			if own := f.renewals.Load() - ofOthers; own > most {
				t.Errorf("%d renewals are in flight beside %d of other streams, want at most %d", own, ofOthers, most)
			}
			answers++
			if answers == 2*total {
				return io.ErrClosedPipe
			}
			return nil
		}})
		is(t, err, io.ErrClosedPipe)
		if left := f.renewals.Load() - ofOthers; left != 0 {
			t.Errorf("%d renewals still count after their stream has ended", left)
		}
	}
}
