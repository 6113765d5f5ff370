package testcluster

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/sys/ports"
)

// Members is a cluster of the real etcd.
type Members struct {
	Processes []Process
	Endpoints []string
}

// Stop kills all members, before the test's end does.
func (m *Members) Stop() { killAll(m.Processes) }

// StartEtcd starts members of etcd with their usual settings but for cheap passwords, and returns when they are
// healthy. With a snapshot, etcdutl restores that for each before.
func StartEtcd(t testing.TB, members int, snapshot string) *Members {
	t.Helper()
	for tries := 1; ; tries++ {
		m := new(Members)
		t.Cleanup(func() {
			m.Stop()
			for _, p := range m.Processes {
				showIfFailed(t, p)
			}
		})
		err := m.start(t, members, snapshot)
		if err == nil {
			return m
		}
		if !portWasTaken(err) || tries == portTries {
			t.Fatal(err)
		}
		m.Stop()
	}
}

func (m *Members) start(t testing.TB, members int, snapshot string) error {
	program := Etcd.Path(t)
	base, err := ports.Reserve(2 * members)
	if err != nil {
		return err
	}
	var peers []string
	for i := range members {
		peers = append(peers, fmt.Sprintf("m%d=http://%s", i+1, loopback(base+2*i)))
	}
	for i, peer := range peers {
		name, peerURL, _ := strings.Cut(peer, "=")
		dir, url := filepath.Join(t.TempDir(), name), "http://"+loopback(base+2*i+1)
		if err := os.Mkdir(dir, 0o700); err != nil {
			return err
		}
		flags := []string{"--name", name, "--data-dir", filepath.Join(dir, "data"),
			"--initial-cluster", strings.Join(peers, ","), "--initial-advertise-peer-urls", peerURL}
		if snapshot != "" {
			Etcdutl.Must(t, append([]string{"snapshot", "restore", snapshot}, flags...)...)
		}
		flags = append(flags, "--listen-peer-urls", peerURL, "--listen-client-urls", url, "--advertise-client-urls", url,
			"--log-level", "error", "--bcrypt-cost", "4")
		p, err := procs.Launch(name, 0, dir, append([]string{program}, flags...), nil, nil)
		if err != nil {
			return err
		}
		m.Processes, m.Endpoints = append(m.Processes, Process{p}), append(m.Endpoints, url)
	}
	return m.awaitHealth(Within(t))
}

// awaitHealth waits until all members are healthy, or one has ended.
func (m *Members) awaitHealth(ctx context.Context) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	for _, p := range m.Processes {
		go p.Watch(ctx, func(lastWords string) { end(fmt.Errorf("%s has ended: %s", p.Name(), lastWords)) })
	}
	for _, url := range m.Endpoints {
		if err := wait.Poll(ctx, func() error { return Healthy(ctx, url) }); err != nil {
			return err
		}
	}
	return nil
}

// Healthy asks /health of a member or a front without TLS.
func Healthy(ctx context.Context, url string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/health", nil)
	if err != nil {
		return err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", request.URL, response.Status)
	}
	return nil
}

// Client is a stock client of etcd, which ends with the test.
func Client(t testing.TB, endpoints ...string) *clientv3.Client {
	t.Helper()
	return ClientWith(t, clientv3.Config{Endpoints: endpoints})
}

// ClientWith is Client with more settings. It says nothing, and soon finds a front that was started again.
func ClientWith(t testing.TB, cfg clientv3.Config) *clientv3.Client {
	t.Helper()
	soon := backoff.Config{BaseDelay: 50 * time.Millisecond, Multiplier: 1.5, MaxDelay: time.Second}
	cfg.Logger, cfg.DialTimeout = zap.NewNop(), Patience
	cfg.DialOptions = append(cfg.DialOptions,
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: soon, MinConnectTimeout: Patience}))
	client, err := clientv3.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() }) // it says that it was cancelled
	return client
}
