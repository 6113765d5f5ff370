package equal

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/primebft/prime/cmd/prime-etcd/internal/testcluster"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// password is that of every user. Setting it again ends the user's tokens.
const password = "secret"

// server is a process of etcd or of a frontend.
type server struct {
	testcluster.Process
	t              *testing.T
	name, dir, url string
	spareURL       string // for repeated flags
	command        []string

	conn  *grpc.ClientConn   // without retries or logins
	watch clientv3.WatchChan // of etcd's Go client, as root, for the whole test
}

func startServers(t *testing.T) (etcd, front *server) {
	program, c := testcluster.Etcd.Path(t), testcluster.Start(t, testcluster.Options{Unserved: true})
	base, dir := must(ports.Reserve(4)), t.TempDir()
	url := func(i int) string { return fmt.Sprint("http://127.0.0.1:", base+i) }
	etcd = &server{t: t, name: "etcd", dir: dir, url: url(0), command: []string{program, "--log-level=error",
		"--data-dir", filepath.Join(dir, "data"), "--listen-peer-urls", url(1), "--initial-advertise-peer-urls", url(1),
		"--initial-cluster", "default=" + url(1)}}
	front = &server{t: t, name: "frontend", dir: c.Fronts[0].Dir, url: url(2),
		command: []string{testcluster.PrimeEtcd.Path(t), "serve", "--dir", c.Fronts[0].Dir}}
	for _, s := range []*server{etcd, front} {
		s.spareURL = url(3)
		s.check(s.start())
		client := testcluster.ClientWith(t, clientv3.Config{Endpoints: []string{s.url}, Username: "root", Password: password})
		s.watch = client.Watch(t.Context(), "a", clientv3.WithRev(1))
	}
	return etcd, front
}

func (s *server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", s.name, err, s.LastWords())
	}
}

// start starts the process, with some flags before the usual ones, and waits until it serves or has exited.
func (s *server) start(flags ...string) error {
	p := must(procs.Launch(s.name, 0, s.dir, slices.Concat(s.command, flags, []string{"--bcrypt-cost=4",
		"--auth-token-ttl=86400", "--listen-client-urls", s.url, "--advertise-client-urls", s.url}), nil, nil))
	conn := must(grpc.NewClient(strings.TrimPrefix(s.url, "http://"),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
	s.Replica, s.conn = p, conn
	s.t.Cleanup(func() { _, _ = conn.Close(), p.Kill() })
	ctx := testcluster.Within(s.t)
	var exited error
	err := wait.Poll(ctx, func() error {
		select {
		case <-p.Ended():
			exited = errors.New(p.LastWords())
			return nil
		default:
			return testcluster.Healthy(ctx, s.url)
		}
	})
	return errors.Join(err, exited)
}

// login returns a context with the user's token, or without one if the login fails.
func (s *server) login(ctx context.Context, user string) (context.Context, error) {
	r, err := pb.NewAuthClient(s.conn).Authenticate(ctx, &pb.AuthenticateRequest{Name: user, Password: password})
	if err != nil {
		return ctx, err
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, r.Token), nil
}

func (s *server) asRoot() context.Context {
	ctx, err := s.login(testcluster.Within(s.t), "root")
	if !errors.Is(err, rpctypes.ErrGRPCAuthNotEnabled) {
		s.check(err)
	}
	return ctx
}

// serves reports whether a URL exists.
func (s *server) serves(url string) bool {
	request := must(http.NewRequestWithContext(testcluster.Within(s.t), http.MethodGet, url, nil))
	request.Close = true
	r, err := http.DefaultClient.Do(request)
	return err == nil && r.Body.Close() == nil && r.StatusCode != http.StatusNotFound
}

func (s *server) advertised() []string {
	return must(pb.NewClusterClient(s.conn).MemberList(s.asRoot(), &pb.MemberListRequest{})).Members[0].ClientURLs
}

// A member stays in the list after it has stopped, and after it has crashed.
func TestMemberListIsEtcds(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	etcd, c := testcluster.StartEtcd(t, 3, ""), testcluster.Start(t, testcluster.Options{Fronts: 3})
	fronts := &testcluster.Members{Processes: c.Processes(), Endpoints: c.Endpoints()}
	for _, m := range []*testcluster.Members{etcd, fronts} {
		ctx, client := testcluster.Within(t), testcluster.Client(t, m.Endpoints[0])
		for i, step := range []func(){func() {}, m.Processes[1].Stop, func() {
			if err := errors.Join(m.Processes[1].Restart(), m.Processes[2].Kill()); err != nil {
				t.Fatal(err)
			}
		}} {
			step()
			if err := wait.Poll(ctx, func() error { return listsAll(ctx, client, m.Endpoints) }); err != nil {
				t.Fatalf("%s, step %d: %v", m.Processes[0].Name(), i, err)
			}
		}
	}
}

func listsAll(ctx context.Context, client *clientv3.Client, endpoints []string) error {
	list, err := client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, url := range endpoints {
		if !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return slices.Contains(m.ClientURLs, url) }) {
			return fmt.Errorf("%s is not in %v", url, list.Members)
		}
	}
	return nil
}
