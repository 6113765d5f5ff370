package front

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/primebft/prime/internal/sys/chans"
)

// logEvery is how often each kind of refusal or alarm is logged at most.
const logEvery = time.Minute

// refusals logs warnings at a limited rate.
type refusals struct {
	to *slog.Logger

	mu    sync.Mutex
	kinds map[string]*logged
}

// logged is the history of one kind of warning.
type logged struct {
	at         time.Time
	suppressed int
}

// log warns, unless a warning of this kind was logged less than a minute ago. The kind must come from a fixed set:
// clients must not be able to choose it.
func (r *refusals) log(kind, message string, attributes ...any) {
	r.logAt(time.Now(), kind, message, attributes...)
}

func (r *refusals) logAt(now time.Time, kind, message string, attributes ...any) {
	r.mu.Lock()
	last := r.kinds[kind]
	if last != nil && now.Sub(last.at) < logEvery {
		last.suppressed++
		r.mu.Unlock()
		return
	}
	if r.kinds == nil {
		r.kinds = map[string]*logged{}
	}
	r.kinds[kind] = &logged{at: now}
	r.mu.Unlock()
	if last != nil && last.suppressed > 0 {
		attributes = append(attributes, "suppressed", last.suppressed)
	}
	r.to.Warn(message, attributes...)
}

const (
	freeSpace = "delete keys and run `etcdctl compact`, or raise the quota with `prime-etcd quota`; then run " +
		"`etcdctl alarm disarm`; --auto-compaction-retention limits the history"
	corrupt = "a client has activated the CORRUPT alarm; compare `etcdctl endpoint hashkv --cluster`, then run " +
		"`etcdctl alarm disarm`"
	checkQuorum = "check with `prime status` that a quorum of replicas is running and reachable from this frontend"
	checkCopy   = "the replicas respond, but this frontend's copy is behind; check this machine's disk and CPU, and " +
		"with `prime status` that the cluster executes updates"
)

// remedies maps the text of each etcd error that is a refusal to what an operator can do. Other etcd errors, such as a
// missing lease or a compacted revision, are ordinary results.
var remedies = map[string]string{
	rpctypes.ErrNoSpace.Error():          freeSpace,
	rpctypes.ErrCorrupt.Error():          corrupt,
	rpctypes.ErrTimeout.Error():          checkQuorum + ", and is not overloaded; also check this machine's disk",
	rpctypes.ErrNoLeader.Error():         checkQuorum,
	rpctypes.ErrTooManyRequests.Error():  "reduce the number of concurrent calls, or add frontends",
	rpctypes.ErrRequestTooLarge.Error():  "send less, or run `prime-etcd limits --max-request-bytes`",
	rpctypes.ErrTooManyOps.Error():       "split the transaction, or run `prime-etcd limits --max-txn-ops`",
	rpctypes.ErrAuthFailed.Error():       "check the client's user name and password",
	rpctypes.ErrInvalidAuthToken.Error(): "the client must authenticate again; if it cannot, raise --auth-token-ttl",
	rpctypes.ErrUserEmpty.Error():        "authentication is enabled: give the client a password or a certificate",
	rpctypes.ErrPermissionDenied.Error(): "if the user needs this access, run `etcdctl role grant-permission`",
}

// logRefusal logs the error of a call, as the client gets it, if it is a refusal.
func (s *Server) logRefusal(ctx context.Context, method string, err error) {
	if err == nil {
		return
	}
	st := status.Convert(err)
	kind, message := st.Message(), "refused a request"
	switch remedy := remedies[kind]; {
	case strings.HasPrefix(remedy, checkQuorum) && s.standing.lagging.Load():
		message += ": " + checkCopy
	case remedy != "":
		message += ": " + remedy
	case strings.HasPrefix(kind, "prime-etcd"), st.Code() == codes.ResourceExhausted, st.Code() == codes.Internal:
		kind = st.Code().String() // the text has the remedy, and may quote the request
	default:
		return
	}
	s.refusals.log(kind, message, "error", fmt.Sprintf("%.400s", st.Message()), "method",
		fmt.Sprintf("%.100s", method), "client", clientAddress(ctx))
}

// clientAddress is where a call comes from, or empty.
func clientAddress(ctx context.Context) string {
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		return p.Addr.String()
	}
	return ""
}

// logWatchRefusal logs why a watch was not created. Its stream continues.
func (s *Server) logWatchRefusal(ctx context.Context, err error) {
	s.logRefusal(ctx, pb.Watch_Watch_FullMethodName, err)
}

// logAlarms logs the state of the store until the frontend is closed, also if no client is refused here.
func (s *Server) logAlarms() {
	var active []pb.AlarmType
	for chans.Sleep(s.life, upkeepEvery) == nil {
		active = s.checkAlarms(active)
	}
}

// checkAlarms logs alarms that are active or have ended since the last check, and returns the active ones.
func (s *Server) checkAlarms(before []pb.AlarmType) (active []pb.AlarmType) {
	v := s.store.View()
	for _, alarm := range v.Alarms() {
		if !slices.Contains(active, alarm.Alarm) {
			active = append(active, alarm.Alarm)
		}
	}
	stored, quota := v.Size()
	if slices.Contains(active, pb.AlarmType_NOSPACE) {
		s.refusals.log("NOSPACE", "alarm NOSPACE is active, and the store refuses writes: "+freeSpace,
			"stored_bytes", stored, "quota_bytes", quota)
	} else if stored > quota/10*9 {
		s.refusals.log("quota", "the store has used over 90% of its quota: compact it, or raise the quota with "+
			"`prime-etcd quota`", "stored_bytes", stored, "quota_bytes", quota)
	}
	if slices.Contains(active, pb.AlarmType_CORRUPT) {
		s.refusals.log("CORRUPT", "the store refuses writes: "+corrupt)
	}
	for _, alarm := range before {
		if !slices.Contains(active, alarm) {
			s.o.Log.Info("alarm was disarmed", "alarm", alarm.String())
		}
	}
	return active
}
