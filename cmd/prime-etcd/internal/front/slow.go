package front

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// logIfSlow warns of a unary call that has exceeded Options.SlowCall, at a limited rate for each method. Unknown
// methods are served as streams, so clients cannot choose the kind of warning.
func (s *Server) logIfSlow(ctx context.Context, method string, began time.Time, request, response any) {
	if s.o.SlowCall == 0 {
		return
	}
	switch request.(type) {
	case *v3lockpb.LockRequest, *v3electionpb.CampaignRequest: // they wait for other clients
		return
	}
	if took := time.Since(began); took > s.o.SlowCall {
		s.refusals.log("slow "+method, "request stats", "method", method, "took", took, "expected_duration", s.o.SlowCall,
			"client", clientAddress(ctx), "call", loggedCall{request, response})
	}
}

// loggedCall describes a call without its values and passwords, and only if the warning is written.
type loggedCall struct{ request, response any }

// LogValue implements slog.LogValuer.
func (c loggedCall) LogValue() slog.Value {
	content := ""
	switch r := c.request.(type) {
	case *pb.RangeRequest:
		content = r.String()
	case *pb.DeleteRangeRequest:
		content = r.String()
	case *pb.PutRequest:
		content = pb.NewLoggablePutRequest(r).String()
	case *pb.TxnRequest:
		content = fmt.Sprintf("compare:%d success:%d failure:%d", len(r.Compare), len(r.Success), len(r.Failure))
		if len(r.Compare) > 0 {
			content += fmt.Sprintf(" first_compared_key:%.300q", r.Compare[0].GetKey())
		}
	}
	request, _ := c.request.(proto.Message)
	response, _ := c.response.(proto.Message)
	return slog.GroupValue(slog.String("request", fmt.Sprintf("%.400s", content)),
		slog.Int("request_bytes", proto.Size(request)), slog.Int("response_bytes", proto.Size(response)))
}
