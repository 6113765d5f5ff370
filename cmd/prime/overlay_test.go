package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/transport/transporttest"
	"github.com/primebft/prime/internal/net/topology"
	"github.com/primebft/prime/internal/sys/ports"
	"github.com/primebft/prime/transport"
	"github.com/primebft/prime/transport/overlay"
)

// locked is a buffer that several goroutines write to.
type locked struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (l *locked) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(b)
}

func (l *locked) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.String()
}

// start runs a command line until the test ends, or the function that it returns is called.
func start(t *testing.T, args ...string) (stop func()) {
	t.Helper()
	var out locked
	ctx, end := context.WithCancel(context.Background())
	done := make(chan int, 1)
	go func() { done <- runContext(ctx, args, strings.NewReader(""), &out, &out) }()
	stop = sync.OnceFunc(func() {
		end()
		if code := <-done; code != exitDone {
			t.Errorf("prime %s: exit %d\n%s", strings.Join(args, " "), code, out.String())
		}
	})
	t.Cleanup(stop)
	return stop
}

// overlayFolders makes the folders of two sites with two nodes each on loopback ports, for the replicas of a
// cluster.
func overlayFolders(t *testing.T, of string) string {
	t.Helper()
	key, err := config.ReadKey(filepath.Join(of, "operator.key"))
	if err != nil {
		t.Fatal(err)
	}
	p := topology.Plan{Name: "test"}
	p.Sites = []topology.PlannedSite{{Name: "a", Replicas: []int{1, 3}}, {Name: "b", Replicas: []int{2, 4}}}
	port := freePorts(t, 104) // replicas attach 100 above
	for i := range p.Sites {
		for j := range 2 {
			p.Sites[i].Hosts = append(p.Sites[i].Hosts, fmt.Sprintf("127.0.0.1:%d", port+2*i+j))
		}
	}
	top, keys, err := p.Make()
	if err != nil {
		t.Fatal(err)
	}
	top.Sign(key)
	operators, err := reconfig.ReadOperators(filepath.Join(of, "r1"))
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(t.TempDir(), "net")
	if err := topology.Create(dir, top, operators, keys); err != nil {
		t.Fatal(err)
	}
	return dir
}

// freePorts finds so many ports in a row on loopback that nobody listens on.
func freePorts(t *testing.T, count int) int {
	t.Helper()
	port, err := ports.Reserve(count)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

func copyFile(t *testing.T, from, to string, change func(string) string) {
	t.Helper()
	b, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, []byte(change(string(b))), 0o644); err != nil {
		t.Fatal(err)
	}
}

// useOverlay lets a replica speak over the nodes in a folder only.
func useOverlay(t *testing.T, replica, nodes string) {
	t.Helper()
	copyFile(t, filepath.Join(nodes, "topology.toml"), filepath.Join(replica, "topology.toml"), strings.Clone)
	node := filepath.Join(replica, "node.toml")
	copyFile(t, node, node, func(s string) string {
		return strings.Replace(s, "[network]", "[network]\noverlay = \"topology.toml\"\ndirect = false", 1)
	})
}

// TestOverlayCommand: a cluster whose replicas speak over an overlay of four nodes only executes updates, also after a
// replica has got a new key, and after a node has ended; and nodes say how they are.
func TestOverlayCommand(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--replicas-submit", "--base-port", strconv.Itoa(freePorts(t, 8)))
	nodes := overlayFolders(t, dir)
	var stop, stopReplica func()
	for i := 1; i <= 4; i++ {
		node := filepath.Join(nodes, fmt.Sprintf("n%d", i))
		copyFile(t, filepath.Join(dir, "cluster.toml"), filepath.Join(node, "cluster.toml"), strings.Clone)
		stop = start(t, "overlay", "--dir", node)
	}
	replica := func(i int) string { return filepath.Join(dir, fmt.Sprintf("r%d", i)) }
	for i := 1; i <= 4; i++ {
		useOverlay(t, replica(i), nodes)
		stopReplica = start(t, "run", "--dir", replica(i))
	}
	submit := func(at int) {
		t.Helper()
		transporttest.Eventually(t, "an update to be executed", func() bool {
			return command("submit", "--dir", replica(at), "hello").code == exitDone
		})
	}
	submit(1)
	n1 := filepath.Join(nodes, "n1")
	transporttest.Eventually(t, "the node to reach all replicas", func() bool {
		s := decode[overlay.Status](t, must(t, "overlay", "--dir", n1, "--status", "--json"))
		return s.Node == 1 && s.Epoch == 1 && len(s.Links) == 2 && len(s.Here) == 2 && len(s.Present) == 4
	})
	if out := must(t, "overlay", "--dir", n1, "--status"); !strings.Contains(out, "r1,r2,r3,r4") {
		t.Error(out)
	}
	stopReplica()
	must(t, "recover", "--dir", replica(4))
	start(t, "run", "--dir", replica(4))
	submit(4)
	stop()
	submit(1)
}

// TestOverlayTakesTopology: a topology that somebody puts into the folder of one node comes to all of them while they
// run, and to replicas.
func TestOverlayTakesTopology(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir, "--replicas-submit", "--base-port", strconv.Itoa(freePorts(t, 8)))
	nodes := overlayFolders(t, dir)
	folder := func(i int) string { return filepath.Join(nodes, fmt.Sprintf("n%d", i)) }
	for i := 1; i <= 4; i++ {
		copyFile(t, filepath.Join(dir, "cluster.toml"), filepath.Join(folder(i), "cluster.toml"), strings.Clone)
		start(t, "overlay", "--dir", folder(i), "--wan", "topology")
	}
	useOverlay(t, filepath.Join(dir, "r2"), nodes)
	start(t, "run", "--dir", filepath.Join(dir, "r2"))
	key, err := config.ReadKey(filepath.Join(dir, "operator.key"))
	if err != nil {
		t.Fatal(err)
	}
	f, err := topology.Open(folder(1))
	if err != nil {
		t.Fatal(err)
	}
	next := *f.Topology
	next.Serial, next.Signatures = 7, nil
	next.Sign(key)
	if err := f.Keep(&next); err != nil {
		t.Fatal(err)
	}
	for i := 1; i <= 4; i++ {
		transporttest.Eventually(t, fmt.Sprintf("node %d to run with the new topology", i), func() bool {
			f, err := topology.Open(folder(i))
			out := command("overlay", "--dir", folder(i), "--status", "--json")
			if err != nil || f.Topology.Serial != 7 || out.code != exitDone {
				return false
			}
			s := decode[overlay.Status](t, out.out)
			far := s.Links[1] // to the other site; the links are emulated
			return s.Serial == 7 && s.Links[0].Connected && far.Connected && far.RoundTrip >= 2
		})
	}
	transporttest.Eventually(t, "the replica to have it", func() bool {
		text, err := os.ReadFile(filepath.Join(dir, "r2", "topology.toml"))
		return err == nil && bytes.Contains(text, []byte("\nserial = 7"))
	})
}

func TestIsolatedNodeFailsItsStatus(t *testing.T) {
	t.Parallel()
	down, up := transport.Peer{}, transport.Peer{Connected: true}
	if checkLinks([]transport.Peer{down, down}) == nil || checkLinks([]transport.Peer{down, up}) != nil {
		t.Error("the status must fail exactly if all links are down")
	}
}
