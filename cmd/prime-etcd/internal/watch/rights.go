package watch

import (
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Range is the keys of a watch, as its client has specified them.
type Range struct{ Key, End []byte }

// authenticate is Options.Recheck for this stream. A client cannot replace the token of a stream, so the stream ends
// when its credentials become invalid. After Unavailable, clients log in again and resume their watches.
//
// A stream whose credentials were never valid stays open, and its watches are refused as in etcd. Otherwise a client
// that cannot log in would retry forever without reporting an error.
func (st *stream) authenticate(ranges []Range) (refusals map[int]error, err error) {
	ctx := st.client.Context()
	switch refusals, err = st.s.o.Recheck(ctx, ranges); {
	case ctx.Err() != nil:
		return nil, ctx.Err()
	case err == nil:
		st.authenticated = true
	case st.authenticated:
		return nil, status.Errorf(codes.Unavailable, "prime-etcd: watch stream closed: %s; authenticate again, and "+
			"resume the watches on a new stream", rpctypes.ErrorDesc(err))
	}
	return refusals, nil
}

// recheck checks the stream's credentials, and cancels the watches that its user may no longer read.
func (st *stream) recheck() error {
	st.rightsChanged = st.s.o.RightsChanged() // first, so that no change is missed
	var watches []*watch
	var ranges []Range
	for _, w := range st.byID {
		if !w.over {
			watches, ranges = append(watches, w), append(ranges, Range{w.Key, w.rangeEnd})
		}
	}
	refusals, err := st.authenticate(ranges)
	for i, refusal := range refusals {
		st.remove(watches[i])
		st.s.o.Refused(st.client.Context(), refusal)
		answer := &pb.WatchResponse{Header: st.s.o.Header(st.KV.Rev()), WatchId: watches[i].id}
		if err := st.sendRefusal(answer, refusal); err != nil {
			return err
		}
	}
	return err
}

// sendRefusal cancels a watch with a reason. If the client would ignore that, the reason ends the stream instead.
func (st *stream) sendRefusal(answer *pb.WatchResponse, reason error) error {
	if st.library == pythonLibrary {
		return reason
	}
	answer.Canceled, answer.CancelReason = true, reason.Error()
	return st.send(answer)
}

// recheckIfChanged must be called between reading events and sending them. No event that follows a change of rights
// is then sent under the previous rights.
func (st *stream) recheckIfChanged() error {
	select {
	case <-st.rightsChanged:
		return st.recheck()
	default:
		return nil
	}
}

// permit returns the reason to refuse a new watch, or an error that ends the stream.
func (st *stream) permit(r *pb.WatchCreateRequest) (refusal, err error) {
	if r.StartRevision < 0 {
		return rpctypes.ErrCompacted, nil
	}
	if refusal = st.s.o.Permit(st.client.Context(), r.Key, r.RangeEnd); refusal == nil {
		st.authenticated = true
	} else if st.authenticated { // the credentials may have become invalid since the last check
		_, err = st.authenticate(nil)
	}
	return refusal, err
}
