package sweep

import (
	"context"
	"errors"
	"io"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/appsocket"
	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// behindSocket runs an application in a process of its own, with package remote. That process ends with its replica
// or follower, and a service manager restarts it if it ends earlier.
func behindSocket(a Application) Application {
	embedded := a.New
	a.Name, a.separate = a.Name+"-socket", true
	a.New = func(p *Process) (app.Application, error) {
		info, err := socketInfo(p)
		if err != nil {
			return nil, err
		}
		server, dir := appsocket.New(info, p.machine.log), filepath.Join(p.machine.root, "run")
		if err := errors.Join(vfs.MkdirAll(dir, 0o700), server.Listen(dir, "")); err != nil {
			return nil, errors.Join(err, server.Close())
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for !isClosed(p.killed) {
				newSeparate(p, dir).run(embedded, info.Cluster)
				select {
				case <-p.killed:
				case <-time.After(restartDelay):
				}
			}
		}()
		p.Cleanup(func() { server.Interrupt(); <-done })
		return server, nil
	}
	return a
}

// socketInfo returns the arguments with which prime run and prime follow create the socket.
func socketInfo(p *Process) (appsocket.Info, error) {
	if p.ID == 0 {
		return appsocket.Info{Epoch: 1, Follower: true}, nil
	}
	cfg, err := prime.LoadConfig(p.Dir)
	if err != nil {
		return appsocket.Info{}, err
	}
	changes, err := reconfig.OpenChain(cfg.Dir)
	if err != nil {
		return appsocket.Info{}, err
	}
	return appsocket.Info{Replica: p.ID, Cluster: cfg.Cluster.ID, Epoch: reconfig.FirstEpoch(cfg, changes),
		Replays: true}, nil
}

// separate is one run of an application's own process. It connects through a relay, which the sweep can cut.
type separate struct {
	*Process
	host *Process // of the replica or follower
	dir  string   // of the sockets

	mu    sync.Mutex
	conns []net.Conn
}

// relayName is the socket to which the application connects.
const relayName = "relay.sock"

func newSeparate(host *Process, dir string) *separate {
	s := &separate{Process: host.machine.newProcess(), host: host, dir: dir}
	s.unverifiable = s.ID == 0
	host.separate.Store(s)
	return s
}

// run returns when the process has ended.
func (s *separate) run(open func(*Process) (app.Application, error), cluster [32]byte) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	defer all.Wait()
	defer s.kill()
	all.Go(func() {
		select {
		case <-s.killed:
		case <-s.host.killed:
		}
		s.kill()
		cancel()
	})
	s.pass(callOpen)
	a, err := open(s.Process)
	relay, unusable := unixsock.Listen(s.dir, relayName)
	if unusable == nil {
		defer relay.Close()
		all.Go(func() { s.relay(ctx, relay, &all) })
	}
	if err = errors.Join(err, unusable); err == nil && !isClosed(s.killed) {
		err = remote.Serve(ctx, filepath.Join(s.dir, relayName), s.withVersions(a), s.options(cluster))
	}
	if errors.Is(err, remote.ErrStopped) {
		<-s.killed
	}
	if !isClosed(s.killed) && !isClosed(s.host.killed) && !s.machine.refused(err) {
		s.Fatalf("remote.Serve: %v", err)
	}
}

// options describe the stored state, as the manual requires of an application that is not a Database.
func (s *separate) options(cluster [32]byte) remote.Options {
	o := remote.Options{Log: s.machine.log.With("in", "application")}
	if a := s.machine.cluster.application; a.stores && a.Way != app.EnginesWay {
		stored, _ := s.Disk.LoadOrStore("cluster", cluster)
		o.Cluster = stored.([32]byte)
	}
	if stored, ok := s.Disk.Load("journal"); ok {
		o.Epoch, o.After = stored.(transferred).epoch, stored.(transferred).last
	}
	return o
}

func (s *separate) relay(ctx context.Context, l *unixsock.Listener, all *sync.WaitGroup) {
	for {
		inner, err := l.Accept()
		if err != nil {
			return
		}
		outer, err := unixsock.Dial(ctx, s.dir, appsocket.SocketName)
		if err != nil {
			_ = inner.Close() // the application connects again
			continue
		}
		s.mu.Lock()
		s.conns = append(s.conns, inner, outer)
		s.mu.Unlock()
		if isClosed(s.killed) {
			s.disconnect()
		}
		all.Go(func() { _, _ = io.Copy(inner, outer); _ = inner.Close() })
		all.Go(func() { _, _ = io.Copy(outer, inner); _ = outer.Close() })
	}
}

// disconnect breaks the connection. The process continues, and connects again.
func (s *separate) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		_ = conn.Close() // it may be closed already
	}
	s.conns = nil
}

// kill ends the process like kill -9.
func (s *separate) kill() {
	s.mu.Lock()
	if !isClosed(s.killed) {
		close(s.killed)
	}
	s.mu.Unlock()
	s.disconnect()
}

// separate returns the process of the machine's application; nil if that is embedded or has not started.
func (m *machine) separate() *separate {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process == nil {
		return nil
	}
	return m.process.separate.Load()
}

// state returns the ledger of the application, wherever that runs.
func (s *service) state() *Ledger {
	if other := s.separate.Load(); other != nil {
		return other.Ledger
	}
	return s.Ledger
}

// applicationDown reports whether the application's own process has ended, or has yet to start.
func (s *service) applicationDown() bool {
	other := s.separate.Load()
	return s.machine.cluster.application.separate && (other == nil || isClosed(other.killed))
}

// journal is an application without snapshots that stores its state and position with every batch.
type journal struct{ process *Process }

func openJournal(p *Process) (app.Application, error) {
	stored, _ := p.Disk.Load("journal")
	state, _ := stored.(transferred)
	p.Ledger.set(state.entries, false)
	return journal{p}, nil
}

func (j journal) Deliver(batch []app.Record) [][]byte {
	p, last := j.process, batch[len(batch)-1]
	results := p.Ledger.Deliver(batch)
	if !isClosed(p.killed) {
		p.Disk.Store("journal", transferred{p.Ledger.get(), last.Epoch, last.Position()})
	}
	return results
}
