package succession

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/primetest"
)

// commit is the content of a database after a transaction.
type commit struct{ state, position []byte }

// dbServer is a database server with asynchronous commits, which outlives its replica. An update appends its payload to
// the state, and returns the state. Every transaction is atomic, and a crash loses only the last ones.
type dbServer struct {
	mu           sync.Mutex
	last, synced commit
	down         bool
	clears       int
	seen         []byte // the position that Position returned last
	failsOver    bool   // it crashes and returns just before the next batch
}

func (s *dbServer) with(f func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return errors.New("connection refused")
	}
	f()
	return nil
}

func (s *dbServer) sync()  { _ = s.with(func() { s.synced = s.last }) }
func (s *dbServer) crash() { _ = s.with(func() { s.last, s.down = s.synced, true }) }

func (s *dbServer) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.down = false
}

func (s *dbServer) read() (c commit, err error) {
	err = s.with(func() { c = commit{bytes.Clone(s.last.state), bytes.Clone(s.last.position)} })
	return c, err
}

func (s *dbServer) state() string {
	c, _ := s.read()
	return string(c.state)
}

func (s *dbServer) Position() (position []byte, err error) {
	err = s.with(func() { s.seen, position = s.last.position, bytes.Clone(s.last.position) })
	return position, err
}

func (s *dbServer) Snapshot() (app.Snapshot, error) {
	c, err := s.read()
	return app.Bytes(c.state), err
}

func (s *dbServer) Query(payload []byte) ([]byte, bool) {
	c, err := s.read()
	return c.state, err == nil && len(payload) == 0
}

func (s *dbServer) Clear() error { return s.with(func() { s.last.state, s.clears = nil, s.clears+1 }) }

func (s *dbServer) Restore(from io.Reader) error {
	state, err := io.ReadAll(from)
	return errors.Join(err, s.with(func() { s.last.state = state }))
}

func (s *dbServer) Apply(batch []app.Record, position []byte) (results [][]byte, err error) {
	down := s.with(func() {
		if s.failsOver && len(batch) > 0 {
			s.last, s.failsOver = s.synced, false
			if !bytes.Equal(s.last.position, s.seen) { // as the manual advises
				err = errors.New("the position has changed")
				return
			}
		}
		state := s.last.state
		results = app.Func(func(r app.Record) []byte {
			state = fmt.Appendf(nil, "%s%s", state, r.Payload)
			return state
		}).Deliver(batch)
		s.last = commit{state, bytes.Clone(position)}
	})
	return results, errors.Join(down, err)
}

// hosting is how a replica reaches its application.
type hosting string

const (
	embedded hosting = "embedded"
	atSocket hosting = "socket"
	wrapped  hosting = "wrapped" // embedded, in a type that hides the database
)

// storedCluster has a dbServer for each replica, and one for a follower at index 0.
type storedCluster struct {
	fixture[app.Application]
	conn    *client.Client
	servers [5]dbServer
	served  [5]chan error  // the result of remote.Serve
	disks   [5]storedCount // of eagerResumers
	sent    sync.Map       // see eagerResumer
}

func runStored(t *testing.T, hosts []hosting, test func(*storedCluster, hosting), options ...primetest.Option) {
	runHosted(t, hosts, func(c *storedCluster, id int) app.Application { return app.Durable(&c.servers[id]) }, test,
		options...)
}

// runHosted runs a subtest for each way to host the applications from newApp.
func runHosted(t *testing.T, hosts []hosting, newApp func(c *storedCluster, id int) app.Application,
	test func(*storedCluster, hosting), options ...primetest.Option) {
	for _, host := range hosts {
		t.Run(string(host), func(t *testing.T) {
			inVirtualTime(t, vtime.NewNetwork(), memfs.New(root), func(t *testing.T) {
				c := new(storedCluster)
				c.fixture = newFixture(t, func(id int) (app.Application, error) {
					a := newApp(c, id)
					switch {
					case host == wrapped:
						a = wrappedDatabase{a.(app.Snapshotter), a.(app.Querier)}
					case host == atSocket && id != 0:
						c.served[id] = make(chan error, 1)
						return serveAtSocket(t, id, a, c.served[id])
					}
					return a, nil
				}, options...)
				c.conn = c.Client()
				test(c, host)
			})
		})
	}
}

type wrappedDatabase struct {
	app.Snapshotter
	querier app.Querier
}

func (w wrappedDatabase) Query(payload []byte) ([]byte, bool) { return w.querier.Query(payload) }

// listenAtSocket returns the socket of a replica, as prime run creates it, and its path.
func listenAtSocket(t *testing.T, id int) (app.Application, string, error) {
	dir := fmt.Sprint(root, "/cluster/r", id)
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		return nil, "", err
	}
	chain, err := reconfig.OpenChain(dir)
	if err != nil {
		return nil, "", err
	}
	s := appsocket.New(appsocket.Info{Replica: cfg.Node.ID, Cluster: cfg.Cluster.ID,
		Epoch: reconfig.FirstEpoch(cfg, chain), Replays: true}, slog.New(slog.DiscardHandler))
	t.Cleanup(s.Interrupt)
	return s, filepath.Join(dir, appsocket.SocketName), s.Listen(dir, "")
}

// serveAtSocket returns the socket of a replica, and attaches an application.
func serveAtSocket(t *testing.T, id int, a app.Application, ended chan<- error) (app.Application, error) {
	var serving sync.WaitGroup
	t.Cleanup(serving.Wait) // after the socket has closed
	s, path, err := listenAtSocket(t, id)
	serving.Go(func() {
		ended <- remote.Serve(t.Context(), path, a, remote.Options{Log: slog.New(slog.DiscardHandler)})
	})
	return s, err
}

func (c *storedCluster) limit() context.Context { return c.fixture.limit(time.Minute) }

// submit executes an update, and gives all replicas that run the time to store and log it.
func (c *storedCluster) submit(text string) {
	c.t.Helper()
	_, err := c.conn.Submit(c.limit(), []byte(text))
	c.must(err)
	vtime.Elapse(2 * time.Second)
}

func (c *storedCluster) wantState(id int, want string) {
	c.t.Helper()
	c.Wait(fmt.Sprintf("the state %q at r%d", want, id), func() bool { return c.servers[id].state() == want })
}

// failure returns why a replica or its separate application has stopped, or nil.
func (c *storedCluster) failure(id int) error {
	select {
	case err := <-c.served[id]:
		return err
	default:
		return c.Replica(id).Err()
	}
}
