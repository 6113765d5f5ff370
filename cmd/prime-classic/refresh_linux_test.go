package main

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/primebft/prime/cmd/prime-classic/internal/ipc"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
)

// startMaster imitates the sockets of Spire's master, and returns the number of its transfers. Like Spire, it passes
// resets and states to its second socket.
func (in installation) startMaster(id int) *atomic.Int64 {
	address := &net.UnixAddr{Name: ipc.MasterPath(in.dir, id), Net: "unixgram"}
	thread, err := net.ListenUnixgram(address.Net, address)
	in.must(err)
	in.Cleanup(func() { _ = thread.Close() })
	in.must(os.Chmod(address.Name, 0o600))
	events, err := ipc.Listen(ipc.ApplicationPath(in.dir, id))
	in.must(err)
	in.Cleanup(func() { _ = events.Close() })
	transfers := new(atomic.Int64)
	go func() {
		for buffer := make([]byte, ipc.MaxDatagram); ; {
			n, err := events.Read(buffer)
			if err != nil {
				return
			}
			d, _ := ipc.V4.ParseDelivery(buffer[:n])
			if d.Signal() == ipc.Transfer && int(d.Sender) == id {
				transfers.Add(1)
			} else if d.Signal() != ipc.Reset {
				continue
			}
			_, _ = thread.WriteTo([]byte{1}, address)
			_, _ = thread.Read(buffer)
		}
	}()
	return transfers
}

// TestRefreshFlag gives the flag to one of four real daemons. Each other one has a turn between two of its refreshes.
//
//make:test-programs
func TestRefreshFlag(t *testing.T) {
	in := newInstallation(t)
	var mount unix.Statfs_t
	in.must(unix.Statfs(in.dir, &mount))
	if mount.Flags&unix.ST_NOATIME != 0 {
		t.Skip("needs access times")
	}
	writePublicKeys(t, filepath.Join(in.dir, keysDir))
	in.succeeds(in.start("gen_keys"), "f=1, k=0")
	var daemons []*proctest.Process
	for i, flag := range []string{"", "", "--no-refresh", "--refresh"} {
		daemons = append(daemons, in.start("prime -i %d %s --sockets . --admin 127.0.0.1:%d", i+1, flag, in.admin+i+1))
	}
	proctest.WaitReady(daemons...)
	var masters []*atomic.Int64
	for id := 1; id <= 4; id++ {
		masters = append(masters, in.startMaster(id))
	}
	wait.Until(t, "r4 is ready", func() bool {
		return strings.Contains(in.metrics(4), "\nprime_classic_application_ready 1")
	})
	awaitRefresh := func() (others int64) {
		before := masters[3].Load()
		wait.Until(t, "r4 has a refresh", func() bool { return masters[3].Load() > before })
		return masters[0].Load() + masters[1].Load() + masters[2].Load()
	}
	// The first rounds can contain transfers that complete the start.
	before := awaitRefresh()
	wait.Until(t, "a round has no transfer except that of r4", func() bool {
		previous := before
		before = awaitRefresh()
		return before == previous
	})
	for _, p := range daemons {
		if strings.Contains(p.Output(), "cannot see whether") {
			t.Errorf("%s does not observe its master, so the flag was not tested", p)
		}
	}
}
