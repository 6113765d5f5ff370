package equal

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
)

// errDiffer is what the test is about. Other errors say that it could not go on.
var errDiffer = errors.New("the answers differ")

// pair is etcd and a front, which have had the same requests.
type pair struct {
	dice
	ctx         context.Context
	etcd, front *side
	began       time.Time

	watches    map[int64]*pb.WatchCreateRequest
	operations int            // that both have answered alike
	seen       map[string]int // calls, errors and events
}

func differ(what, ofEtcd, ofFront any) error {
	return fmt.Errorf("%w\n   to: %.3000v\n etcd: %.3000v\nfront: %.3000v", errDiffer, what, ofEtcd, ofFront)
}

// do sends an operation to both.
func (p *pair) do(o operation) error {
	want, wantErr := p.etcd.call(p.ctx, o)
	got, gotErr := p.front.call(p.ctx, o)
	what := fmt.Sprint(path.Base(o.method), " ", o.request)
	if !proto.Equal(status.Convert(wantErr).Proto(), status.Convert(gotErr).Proto()) {
		return differ(what, wantErr, gotErr)
	}
	p.operations++
	if wantErr != nil {
		p.seen[status.Convert(wantErr).Message()]++
		return nil
	}
	p.seen[path.Base(o.method)]++
	if !p.alike(want, got) {
		return differ(what, want, got)
	}
	if r, ok := want.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		p.revision = max(p.revision, r.GetHeader().GetRevision())
	}
	if r, ok := o.request.(*pb.CompactionRequest); ok {
		p.compacted = r.Revision
	}
	return nil
}

// alike compares all but who has answered, orders that etcd leaves to chance, and seconds that have gone by.
func (p *pair) alike(want, got proto.Message) bool {
	for _, m := range []proto.Message{want, got} {
		_ = protorange.Range(m.ProtoReflect(), func(v protopath.Values) error {
			if part, ok := v.Index(-1).Value.Interface().(interface{ Interface() proto.Message }); ok {
				p.level(part.Interface())
			}
			return nil
		})
	}
	return proto.Equal(want, got)
}

func (p *pair) level(m proto.Message) {
	switch m := m.(type) {
	case *pb.ResponseHeader:
		m.ClusterId, m.MemberId, m.RaftTerm = min(m.ClusterId, 1), min(m.MemberId, 1), min(m.RaftTerm, 1)
	case *pb.LeaseLeasesResponse:
		slices.SortFunc(m.Leases, func(a, b *pb.LeaseStatus) int { return cmp.Compare(a.ID, b.ID) })
	case *pb.LeaseTimeToLiveResponse:
		slices.SortFunc(m.Keys, bytes.Compare)
		if gone := m.GrantedTTL - m.TTL; m.TTL > 0 && gone >= 0 && gone <= int64(time.Since(p.began)/time.Second)+1 {
			m.TTL = m.GrantedTTL
		}
	case *pb.LeaseKeepAliveResponse: // a front takes off the whole seconds that the renewal took
		m.TTL = (m.TTL + 9) / 10 * 10
	}
}

// exchange sends a request about watches to both, unless it is nil, and compares the responses that are wanted.
func (p *pair) exchange(r *pb.WatchRequest, wanted func(*pb.WatchResponse) bool) (*pb.WatchResponse, error) {
	var answers []*pb.WatchResponse
	for _, s := range []*side{p.etcd, p.front} {
		var nudge *pb.WatchRequest
		if r.GetProgressRequest() != nil { // it is dropped while a watch is behind
			nudge = r
		}
		if r != nil {
			_ = s.watches.Send(r) // await says why it fails
		}
		answer, err := s.await(nudge, wanted)
		if err != nil {
			return nil, fmt.Errorf("after %v, %d of the two have answered: %w", r, len(answers), err)
		}
		answers = append(answers, answer)
	}
	if !p.alike(answers[0], answers[1]) {
		return nil, differ(r, answers[0], answers[1])
	}
	return answers[0], nil
}

func cancelled(r *pb.WatchResponse) bool { return r.Canceled }

func (p *pair) watch(r *pb.WatchCreateRequest) error {
	made, err := p.exchange(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}},
		(*pb.WatchResponse).GetCreated)
	if err != nil {
		return err
	}
	if p.operations++; made.Canceled {
		p.seen["watch: "+made.CancelReason]++
		return nil
	}
	p.seen["Watch"]++
	if p.watches[made.WatchId] = r; r.StartRevision == 0 || r.StartRevision >= p.compacted {
		return nil
	}
	p.seen["watch: cancelled as compacted"]++
	if _, err := p.exchange(nil, cancelled); err != nil {
		return err
	}
	return p.cancel(made.WatchId)
}

// cancel needs a watch that has nothing left to report.
func (p *pair) cancel(id int64) error {
	delete(p.watches, id)
	p.operations++
	_, err := p.exchange(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{
		CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}, cancelled)
	return err
}

// settle waits until all watches have reported everything, and compares that. How events are grouped depends on timing.
func (p *pair) settle() error {
	// Progress is told only when all watches have begun, and a new revision tells the answer from earlier ones.
	until := p.revision + 1
	for _, w := range p.watches {
		until = max(until, w.StartRevision)
	}
	for p.revision < until {
		if err := p.do(put(&pb.PutRequest{Key: []byte("settled")})); err != nil {
			return err
		}
	}
	ask := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
	_, err := p.exchange(ask, func(r *pb.WatchResponse) bool { return r.WatchId == -1 && r.Header.Revision >= until })
	if err != nil {
		return err
	}
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(p.etcd.events)), maps.Keys(p.front.events)) {
		want, got := p.etcd.events[id], p.front.events[id]
		if !slices.EqualFunc(want, got, func(a, b *mvccpb.Event) bool { return proto.Equal(a, b) }) {
			for len(want) > 0 && len(got) > 0 && proto.Equal(want[0], got[0]) {
				want, got = want[1:], got[1:]
			}
			return differ(fmt.Sprint("watch ", id, " ", p.watches[id]), want, got)
		}
		p.seen["events"] += len(want)
		delete(p.etcd.events, id)
		delete(p.front.events, id)
	}
	return nil
}
