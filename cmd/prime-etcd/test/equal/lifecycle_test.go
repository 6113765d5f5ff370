package equal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	usualSteps   = 150
	restartEvery = 50 // steps
	mostSessions = 6
)

// leaseOf has the keys that each step writes, and their leases. Each key also names a role.
var leaseOf = map[string]int64{"a": 1, "b": 2}

// lifeCycle applies the same steps to etcd and to a frontend.
type lifeCycle struct {
	dice
	t           *testing.T
	etcd, front *server
	sessions    []map[*server]*session
	steps       []string
	seen        map[string]int
}

// session is a client that has tried to log in once, and keeps its streams open.
type session struct {
	ctx      context.Context
	end      context.CancelFunc
	key      string
	watch    pb.Watch_WatchClient          // nil after it was refused or has ended
	renewals pb.Lease_LeaseKeepAliveClient // likewise
	lastRead error
}

// TestLifeCyclesAreEtcds changes users, roles and the authentication setting, and restarts the servers with repeated
// flags, while streams are open. It expects exactly the differences that docs/etcd/reference.md lists.
func TestLifeCyclesAreEtcds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	seed := uint64(setting("PRIME_ETCD_SEED", 1))
	l := &lifeCycle{dice: dice{Rand: rand.New(rand.NewPCG(seed, 0))}, t: t, seen: map[string]int{}}
	l.etcd, l.front = startServers(t)
	l.administer("UserAdd", &pb.AuthUserAddRequest{Name: "root", Password: password})
	l.administer("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	for _, id := range leaseOf {
		l.call(pb.Lease_LeaseGrant_FullMethodName, &pb.LeaseGrantRequest{ID: id, TTL: 86400})
	}
	for step := range setting("PRIME_ETCD_STEPS", usualSteps) {
		switch user, key := pick(&l.dice, "u1", "u2"), pick(&l.dice, "a", "b"); {
		case step%restartEvery == restartEvery-1:
			l.restart()
		case l.oneIn(3):
			l.grant(user, key)
			l.open(user, key)
		case l.oneIn(5):
			l.open(pick(&l.dice, user, "root", "unknown"), key)
		default:
			l.changeRights(user, key)
		}
		l.observe()
	}
	for _, what := range slices.Sorted(maps.Keys(l.seen)) {
		t.Logf("%6d %s", l.seen[what], what)
	}
	for _, what := range []error{nil, rpctypes.ErrGRPCInvalidAuthToken, rpctypes.ErrGRPCPermissionDenied,
		rpctypes.ErrGRPCUserEmpty} {
		if l.seen[fmt.Sprint("open watch: ", what)] == 0 {
			t.Errorf("no open watch had the result %v", what)
		}
	}
}

func (l *lifeCycle) expect(ok bool, format string, args ...any) {
	l.t.Helper()
	if !ok {
		l.t.Fatalf("%s, after:\n%s", fmt.Sprintf(format, args...), strings.Join(l.steps[max(0, len(l.steps)-30):], "\n"))
	}
}

// same compares the results of a function for both servers.
func (l *lifeCycle) same(what string, result func(*server) any) {
	l.t.Helper()
	want, got := fmt.Sprint(result(l.etcd)), fmt.Sprint(result(l.front))
	l.expect(want == got, "%v", differ(what, want, got))
	l.seen[what]++
}

// call makes a call as root, and compares the errors.
func (l *lifeCycle) call(method string, request proto.Message) {
	l.steps = append(l.steps, fmt.Sprint(method, " ", request))
	l.same(method, func(s *server) any { return s.conn.Invoke(s.asRoot(), method, request, &emptypb.Empty{}) })
}

func (l *lifeCycle) administer(method string, r proto.Message) {
	l.call("/etcdserverpb.Auth/"+method, r)
}

func (l *lifeCycle) grant(user, key string) {
	l.administer("UserAdd", &pb.AuthUserAddRequest{Name: user, Password: password})
	l.administer("RoleAdd", &pb.AuthRoleAddRequest{Name: key})
	l.administer("UserGrantRole", &pb.AuthUserGrantRoleRequest{User: user, Role: key})
	l.permit(key, authpb.Permission_READWRITE)
}

func (l *lifeCycle) permit(key string, access authpb.Permission_Type) {
	l.administer("RoleGrantPermission", &pb.AuthRoleGrantPermissionRequest{Name: key,
		Perm: &authpb.Permission{PermType: access, Key: []byte(key)}})
}

func (l *lifeCycle) changeRights(user, key string) {
	switch l.IntN(11) {
	case 0, 1:
		l.administer("UserChangePassword", &pb.AuthUserChangePasswordRequest{Name: pick(&l.dice, user, "root"),
			Password: password})
	case 2:
		l.administer("UserDelete", &pb.AuthUserDeleteRequest{Name: user})
	case 3:
		l.administer("UserRevokeRole", &pb.AuthUserRevokeRoleRequest{Name: user, Role: key})
	case 4:
		l.administer("RoleDelete", &pb.AuthRoleDeleteRequest{Role: key})
	case 5:
		l.administer("RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{Role: key, Key: []byte(key)})
	case 6:
		l.permit(key, pick(&l.dice, authpb.Permission_READ, authpb.Permission_WRITE))
	case 7:
		l.administer("AuthDisable", &pb.AuthDisableRequest{})
	default:
		l.administer("AuthEnable", &pb.AuthEnableRequest{})
	}
}

// keepSessions ends all but the newest n sessions.
func (l *lifeCycle) keepSessions(n int) {
	for ; len(l.sessions) > n; l.sessions = l.sessions[1:] {
		for _, c := range l.sessions[0] {
			c.end()
		}
	}
}

func (l *lifeCycle) open(user, key string) {
	l.steps = append(l.steps, user+" watches "+key)
	both := map[*server]*session{}
	l.same("new session", func(s *server) any {
		ctx, end := context.WithTimeout(l.t.Context(), 5*patience)
		ctx, refusal := s.login(ctx, user)
		c := &session{ctx: ctx, end: end, key: key, watch: must(pb.NewWatchClient(s.conn).Watch(ctx)),
			renewals: must(pb.NewLeaseClient(s.conn).LeaseKeepAlive(ctx))}
		s.check(c.watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
		created, err := c.watch.Recv()
		if both[s] = c; created.GetCanceled() {
			c.watch = nil
		}
		return []any{refusal, err, created.GetCancelReason()}
	})
	l.sessions = append(l.sessions, both)
	l.keepSessions(mostSessions)
}

func (c *session) read(s *server) error {
	_, c.lastRead = pb.NewKVClient(s.conn).Range(c.ctx, &pb.RangeRequest{Key: []byte(c.key)})
	return c.lastRead
}

func (c *session) renew() any {
	if c.renewals == nil {
		return "ended"
	}
	_ = c.renewals.Send(&pb.LeaseKeepAliveRequest{ID: leaseOf[c.key]}) // Recv returns the error
	r, err := c.renewals.Recv()
	if err != nil {
		c.renewals = nil
	}
	return []any{r.GetTTL() > 0, err}
}

// observe writes both keys, and compares what each client then gets.
func (l *lifeCycle) observe() {
	write := &pb.TxnRequest{}
	for key, id := range leaseOf {
		write.Success = append(write.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{
			RequestPut: &pb.PutRequest{Key: []byte(key), Lease: id}}})
	}
	l.same("event of the Go client", func(s *server) any {
		_, err := pb.NewKVClient(s.conn).Txn(s.asRoot(), write)
		s.check(err)
		select {
		case r := <-s.watch:
			l.expect(len(r.Events) == 1, "the Go client of %s gets %v, %v", s.name, r.Events, r.Err())
			return r.Events
		case <-time.After(patience):
			return s.name + " sends no event"
		}
	})
	for _, both := range l.sessions {
		l.same("read", func(s *server) any { return both[s].read(s) })
		l.same("renewal", func(s *server) any { return both[s].renew() })
		if both[l.front].watch != nil {
			l.compareWatches(both[l.etcd], both[l.front])
		}
	}
}

// compareWatches checks an open watch. etcd's always continues. A frontend's continues exactly as long as etcd permits
// a read with the same credentials.
func (l *lifeCycle) compareWatches(etcd, front *session) {
	want := must(etcd.watch.Recv())
	l.expect(len(want.Events) == 1, "etcd's watch gets %v", want)
	got, err := front.watch.Recv()
	var ok bool
	switch refusal := etcd.lastRead; {
	case refusal == nil:
		ok = len(got.GetEvents()) == 1 && proto.Equal(got.Events[0], want.Events[0])
	case errors.Is(refusal, rpctypes.ErrGRPCPermissionDenied):
		ok, front.watch = got.GetCancelReason() == refusal.Error(), nil
	default:
		ok = status.Code(err) == codes.Unavailable && strings.Contains(err.Error(), rpctypes.ErrorDesc(refusal))
		front.watch = nil
	}
	l.expect(ok, "the frontend's watch gets %v, %v; a read in etcd gets %v", got, err, etcd.lastRead)
	l.seen[fmt.Sprint("open watch: ", etcd.lastRead)]++
}

// restart stops or kills both servers, and starts them with repeated flags.
func (l *lifeCycle) restart() {
	graceful := l.oneIn(4) // etcd then waits several seconds for its streams
	l.steps = append(l.steps, fmt.Sprint("restart, graceful: ", graceful))
	for _, s := range []*server{l.etcd, l.front} {
		if graceful {
			s.Stop()
		}
		s.check(s.Kill())
	}
	for _, both := range l.sessions {
		if both[l.front].watch != nil {
			l.same("watch at a restart", func(s *server) any {
				_, err := both[s].watch.Recv()
				return status.Code(err)
			})
		}
	}
	l.startWithRepeatedFlags()
	for _, both := range l.sessions { // etcd keeps only the tokens that it happens to replay from its log
		c := both[l.front]
		before := c.lastRead
		l.expect(errors.Is(c.read(l.front), before), "the restart has changed the result of a read from %v", before)
	}
	l.keepSessions(0)
}

func (l *lifeCycle) startWithRepeatedFlags() {
	spare := l.front.spareURL
	flags := []string{"--advertise-client-urls", spare, "--listen-client-urls", spare} // start repeats both
	for range 4 {
		flags = append(flags, fmt.Sprint(pick(&l.dice, "--enable-pprof=", "--enable-grpc-gateway="), l.oneIn(2)))
	}
	// etcd ignores the first value of a list. A frontend joins the values, unless that would admit more clients.
	list := pick(&l.dice, []string{"--cors", spare, "--cors", l.front.url},
		[]string{"--host-whitelist", "localhost", "--host-whitelist", "127.0.0.1"})
	name, unsafe := list[0], slices.Concat(flags, list)
	l.steps = append(l.steps, strings.Join(unsafe, " "))
	l.etcd.check(l.etcd.start(unsafe...))
	l.expect(!l.etcd.serves(spare+"/health"), "etcd listens on an overridden URL")
	err := l.front.start(unsafe...)
	l.expect(err != nil && strings.Contains(err.Error(), name), "the frontend does not refuse %s twice: %v", name, err)
	l.front.check(l.front.start(flags...))
	l.expect(l.front.serves(spare+"/health"), "the frontend does not listen on both loopback URLs")
	for _, path := range []string{"/debug/pprof/", "/v3/kv/range"} {
		l.same(path, func(s *server) any { return s.serves(s.url + path) })
	}
	want, got := l.etcd.advertised(), l.front.advertised()
	l.expect(slices.Equal(want, []string{l.etcd.url}) && slices.Equal(got, []string{spare, l.front.url}),
		"etcd advertises %v, and the frontend %v", want, got)
}
