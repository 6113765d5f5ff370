package succession

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/ops/rejuvenate"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// routedNetwork redirects, delays or refuses new connections.
type routedNetwork struct {
	*memnet.Network
	routes sync.Map // a route by address
}

type route struct {
	to    string // empty refuses
	delay time.Duration
}

var blackHole = route{delay: time.Hour}

func newRoutedNetwork() *routedNetwork {
	n := &routedNetwork{Network: vtime.NewNetwork()}
	n.Latency = time.Millisecond
	return n
}

func (n *routedNetwork) Dial(ctx context.Context, from net.Addr, kind, address string) (vnet.Stream, error) {
	if r, ok := n.routes.Load(address); ok {
		select {
		case <-time.After(r.(route).delay):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if address = r.(route).to; address == "" {
			return nil, syscall.ECONNREFUSED
		}
	}
	return n.Network.Dial(ctx, from, kind, address)
}

// forwarded is a cluster whose client ports can be reached only through tunnels.
type forwarded struct {
	cluster
	*routedNetwork
	announced, tunnels []string
	manager            manage.Cluster
}

const (
	tunnelHost              = "127.0.0.2"
	clientDir, followerDir  = root + "/tunnel-client", root + "/tunnel-follower"
	operatorDir, cleanerDir = root + "/tunnel-operator", root + "/tunnel-scheduler"
)

func runForwarded(t *testing.T, test func(*testing.T, forwarded)) {
	n := newRoutedNetwork()
	runOn(t, n, func(t *testing.T, c cluster) {
		f := forwarded{cluster: c, routedNetwork: n,
			manager: manage.Cluster{Dir: operatorDir, Confirm: func(string, manage.Plan) error { return nil }}}
		own := c.Config()
		own.Replicas = slices.Clone(own.Replicas)
		for i, r := range own.Replicas {
			f.announced = append(f.announced, r.ClientAddress)
			f.tunnels = append(f.tunnels, fmt.Sprint(tunnelHost, ":", 901+i))
			own.Replicas[i].ClientAddress = f.tunnels[i]
			n.routes.Store(f.tunnels[i], route{to: r.ClientAddress})
			n.routes.Store(r.ClientAddress, blackHole)
		}
		for _, dir := range []string{clientDir, followerDir, operatorDir, cleanerDir} {
			c.must(vfs.MkdirAll(dir, 0o755))
			c.must(vfs.WriteFile(clusterdir.File(dir), own.Encode(), 0o644))
		}
		operators, err := vfs.ReadFile(c.Dir(1) + "/" + reconfig.OperatorsFile)
		c.must(err)
		for _, dir := range []string{operatorDir, cleanerDir} {
			c.must(vfs.WriteFile(dir+"/"+reconfig.OperatorsFile, operators, 0o644))
		}
		test(t, f)
	})
}

func (f forwarded) saved(dir string) config.Cluster {
	c, err := config.LoadCluster(clusterdir.File(dir))
	f.must(err)
	return c
}

// wantSaved waits until files have the current epoch and the given client addresses.
func (f forwarded) wantSaved(want []string, dirs ...string) {
	f.t.Helper()
	for _, dir := range dirs {
		f.Wait(fmt.Sprint(dir, " to have ", want), func() bool {
			c := f.saved(dir)
			return c.Epoch == f.Config().Epoch &&
				slices.EqualFunc(c.Replicas, want, func(r config.Replica, at string) bool {
					return cmp.Or(r.LocalAddress, r.ClientAddress) == at
				})
		})
	}
}

// wantTunnelsInComments checks that files name the given tunnels as second addresses.
func (f forwarded) wantTunnelsInComments(tunnels []string, dirs ...string) {
	f.t.Helper()
	for _, dir := range dirs {
		text, err := vfs.ReadFile(clusterdir.File(dir))
		f.must(err)
		for _, at := range tunnels {
			if !strings.Contains(string(text), fmt.Sprintf("also try %q", at)) {
				f.t.Errorf("%s lacks %s:\n%s", dir, at, text)
			}
		}
	}
}

func (f forwarded) wantNoTunnel(file string) {
	f.t.Helper()
	if text, err := vfs.ReadFile(file); err != nil || strings.Contains(string(text), tunnelHost) {
		f.t.Errorf("%s has a local address, or is unreadable: %v", file, err)
	}
}

func (f forwarded) change(change manage.Change) *manage.Result {
	f.t.Helper()
	_, key := f.Operator()
	return f.succeeds(f.manager.Reconfigure(f.limit(5*time.Minute), change, key))
}

// startParties starts a client and a follower from their files. use checks that both work.
func (f forwarded) startParties() (use, stop func()) {
	cfg := client.FromCluster(f.saved(clientDir), f.ClientKey())
	cfg.ClusterFile, cfg.Receipts = clusterdir.File(clientDir), true
	conn, err := client.Dial(f.limit(time.Minute), cfg)
	f.must(err)
	f.t.Cleanup(func() { conn.Close() })
	follower, err := follow.Open(f.limit(time.Minute), follow.Config{Cluster: f.saved(followerDir), Key: f.ClientKey(),
		Dir: root, ClusterFile: clusterdir.File(followerDir)}, new(counter))
	f.must(err)
	f.t.Cleanup(func() { follower.Close() })
	return func() {
		f.t.Helper()
		f.Wait("connections to all replicas", func() bool {
			return follower.Status().Cluster.Epoch == f.Config().Epoch && !slices.ContainsFunc(
				append(conn.Replicas(), follower.Status().Replicas...), func(s client.Status) bool { return !s.Connected })
		})
		_, err := follower.Submit(f.limit(time.Minute), []byte("add"))
		f.must(err)
		result, err := conn.Submit(f.limit(time.Minute), []byte("add"))
		f.must(err)
		r, err := receipt.Get(f.limit(time.Minute), result)
		f.must(err)
		f.must(f.verifyReceipt(r, cleanerDir))
	}, func() { conn.Close(); follower.Close() }
}

func (f forwarded) runParties() {
	f.t.Helper()
	use, stop := f.startParties()
	use()
	stop()
}

//make:test-long
func TestForwardedPartiesOutlastRotationsAndRestarts(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		use, stop := f.startParties()
		f.renewKeys(2)
		use()
		f.wantSaved(f.tunnels, clientDir, followerDir)
		stop()
		f.renewKeys(1, 3, 4)
		f.change(settingChange("name=other"))
		f.runParties()
		f.wantSaved(f.tunnels, clientDir, followerDir, operatorDir)
	})
}

// The files have both addresses, of which the announced one is silent. Then no replica has its former key.
//
//make:test-long
func TestForwardedPartiesOutlastRotationOfAllKeys(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		f.change(settingChange("name=first"))
		f.runParties()
		f.renewKeys(1, 2, 3, 4)
		cfg := client.FromCluster(f.saved(clientDir), f.ClientKey())
		cfg.ClusterFile = clusterdir.File(clientDir)
		conn, err := client.Dial(f.limit(5*time.Second), cfg)
		f.must(err)
		conn.Close()
		_, err = f.manager.Backup(f.limit(time.Minute), root+"/backup", manage.BackupOptions{})
		f.must(err)
		f.change(settingChange("name=second"))
		f.runParties()
		f.wantSaved(f.tunnels, operatorDir)
		f.wantSaved(f.announced, clientDir, followerDir) // to them, the first change may have moved the replicas
		f.wantTunnelsInComments(f.tunnels, clientDir, followerDir)
	})
}

// Two tunnels fail during a rotation. One of those replicas is reachable at its announced address meanwhile.
func TestOutageKeepsForwardedAddresses(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		f.routes.Store(f.tunnels[2], route{})
		f.routes.Store(f.tunnels[3], blackHole)
		f.routes.Delete(f.announced[3])
		f.renewKeys(2)
		for range 2 {
			_, stop := f.startParties() // the follower needs three replicas
			stop()
			f.wantSaved(f.tunnels, clientDir, followerDir)
		}
		for i, at := range f.announced {
			f.routes.Store(f.tunnels[i], route{to: at})
			f.routes.Store(at, blackHole)
		}
		f.runParties()
	})
}

// The replicas answer at their old addresses until the parties have stopped.
func TestForwardedPartiesFollowMovedReplicas(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		use, stop := f.startParties()
		f.renewKeys(2)
		moved, change := slices.Clone(f.tunnels), manage.Change{}
		for i := range 3 {
			r, err := testcluster.Addresses(i + 1)
			f.must(err)
			moved[i] = r.ClientAddress
			f.routes.Store(moved[i], route{to: f.announced[i]})
			change.Settings = append(change.Settings, fmt.Sprintf("r%d.clients=%s", i+1, moved[i]))
		}
		f.change(change)
		use()
		f.wantSaved(f.tunnels, clientDir, followerDir, operatorDir)
		stop()
		f.routes.Store(f.tunnels[0], route{})
		f.routes.Store(f.tunnels[1], blackHole)
		f.routes.Store(f.tunnels[2], route{to: f.announced[3]}) // another replica
		f.runParties()
		f.change(settingChange("name=other"))
		f.runParties()
		f.wantSaved(f.tunnels, clientDir, followerDir, operatorDir)
		if got := f.saved(clientDir).Replicas[0].ClientAddress; got != moved[0] {
			t.Errorf("the client has saved the announced address %s, want %s", got, moved[0])
		}
	})
}

//make:test-long
func TestForwardedAddressesEnterNoChange(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		f.runParties()
		for i := range 2 { // with the current epoch, and then with an earlier one
			backup := fmt.Sprint(root, "/backup", i)
			_, err := f.manager.Backup(f.limit(time.Minute), backup, manage.BackupOptions{})
			f.must(err)
			f.wantNoTunnel(backup)
			if r := f.change(settingChange(fmt.Sprint("name=n", i))); len(r.Differences) != 2 || len(r.Adopted) != 4*(1-i) {
				t.Errorf("the change has %v, and adopts %v", r.Differences, r.Adopted)
			}
			f.wantSaved(f.announced, f.Dir(1), f.Dir(2), f.Dir(3), f.Dir(4))
			f.wantSaved(f.tunnels, operatorDir)
			f.renewKeys(2)
		}
	})
}

func TestForwardedAddressesEnterNoForcedChange(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		f.runParties()
		f.WaitConverged()
		for id := 2; id <= 4; id++ {
			f.Kill(id)
		}
		f.change(manage.Change{Survivors: true, From: 1, Absent: []int{2, 3, 4}, Out: changeFile})
		f.wantNoTunnel(changeFile)
	})
}

func TestForwardedSchedulerInstallsAnnouncedAddresses(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		for _, rotates := range [][]int{nil, {1}, {2}, nil} { // each turn has a new process
			fleet, err := rejuvenate.LoadFleet(cleanerDir)
			f.must(err)
			fleet.Warn = func(text string) {
				if strings.Contains(text, "addresses") {
					t.Error(text)
				}
			}
			fleet.Script = func(context.Context, rejuvenate.Replica) error {
				f.wantNoTunnel(clusterdir.File(cleanerDir + "/" + rejuvenate.Folder))
				f.renewKeys(rotates...)
				return nil
			}
			memory, err := fleet.Open()
			f.must(err)
			_, err = fleet.Look(t.Context())
			f.must(err)
			f.must(fleet.Clean(t.Context(), rejuvenate.Replica{}))
			f.must(memory.Close())
		}
	})
}

// Operators have moved r2 by editing files. The edit enters the next change if f+1 replicas have it.
//
//make:test-long
func TestChangeAfterEditedAddresses(t *testing.T) {
	for edited := 1; edited <= 4; edited++ {
		runForwarded(t, func(t *testing.T, f forwarded) {
			for _, at := range f.announced {
				f.routes.Delete(at)
			}
			f.manager, _ = f.Operator()
			f.change(settingChange("name=first"))
			f.WaitConverged()
			moved, want := f.saved(f.Dir(1)), slices.Clone(f.announced)
			moved.Replicas[1].ClientAddress = f.tunnels[1]
			f.must(vfs.WriteFile(clusterdir.File(f.manager.Dir), moved.Encode(), 0o644))
			for id := 1; id <= edited; id++ {
				f.Kill(id)
				f.must(vfs.WriteFile(clusterdir.File(f.Dir(id)), moved.Encode(), 0o644))
				f.Restart(id)
				f.WaitConverged()
			}
			if edited > 1 {
				want[1] = f.tunnels[1]
			}
			f.change(settingChange("name=second"))
			f.wantSaved(want, f.Dir(1), f.Dir(4))
		})
	}
}

func TestForwardedCommentEntersNoChange(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		own := f.tunnels[0] + `"`
		text := strings.Replace(string(f.saved(operatorDir).Encode()), own,
			own+` # local address; replicas need "127.0.0.3:1"`, 1)
		f.must(vfs.WriteFile(clusterdir.File(operatorDir), []byte(text), 0o644))
		f.change(settingChange("name=other"))
		f.wantSaved(f.announced, f.Dir(1))
		f.wantSaved(f.tunnels, operatorDir)
	})
}

// setLocalClients gives the files of directories the announced addresses, and the tunnels as a setting.
func (f forwarded) setLocalClients(dirs ...string) {
	text := string(f.Config().Encode())
	for i, at := range f.announced {
		text = strings.Replace(text, at+`"`, fmt.Sprintf("%s\"\n  local_clients='%s'", at, f.tunnels[i]), 1)
	}
	for _, dir := range dirs {
		f.must(vfs.WriteFile(clusterdir.File(dir), []byte(text), 0o644))
	}
}

func TestLocalClientsSettingOutlastsChanges(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		f.setLocalClients(clientDir, followerDir, operatorDir)
		if r := f.change(settingChange("name=other")); len(r.Adopted) != 0 {
			t.Errorf("the change adopts %v", r.Adopted)
		}
		conn, err := client.Dial(f.limit(time.Minute), client.FromCluster(f.saved(clientDir), f.ClientKey()))
		f.must(err) // without Config.ClusterFile
		conn.Close()
		f.runParties()
		f.wantSaved(f.tunnels, clientDir, followerDir, operatorDir)
		_, err = f.manager.Backup(f.limit(time.Minute), root+"/backup", manage.BackupOptions{})
		f.must(err)
		f.wantNoTunnel(root + "/backup")
		f.wantNoTunnel(clusterdir.File(f.Dir(1)))
	})
}

func TestSchedulerTakesAnEditedSetting(t *testing.T) {
	runForwarded(t, func(t *testing.T, f forwarded) {
		look := func() {
			fleet, err := rejuvenate.LoadFleet(cleanerDir)
			f.must(err)
			fleet.Warn = func(string) {}
			memory, err := fleet.Open()
			f.must(err)
			_, err = fleet.Look(t.Context())
			f.must(cmp.Or(err, memory.Close()))
		}
		f.setLocalClients(cleanerDir)
		f.renewKeys(2)
		look() // saves the later epoch
		text, err := vfs.ReadFile(clusterdir.File(cleanerDir))
		f.must(err)
		for i, at := range f.tunnels {
			f.routes.Store(at, blackHole)
			f.routes.Store(at+"0", route{to: f.announced[i]})
			text = []byte(strings.Replace(string(text), at, at+"0", 1))
		}
		f.must(vfs.WriteFile(clusterdir.File(cleanerDir), text, 0o644))
		look()
	})
}
