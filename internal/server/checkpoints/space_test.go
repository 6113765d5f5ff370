package checkpoints

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/state/snapshot"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/health"
)

func onDisk(t *testing.T) *Service {
	store, err := snapshot.Open(snapshot.Options{Dir: "c", Disk: snapshot.NewMemory(1 << 20)})
	if err != nil {
		t.Fatal(err)
	}
	s := &Service{store: store, agent: transfer.NewAgent(transfer.AgentOptions{}),
		o: Options{Storage: new(Storage), Troubles: health.New(slog.New(slog.DiscardHandler))}}
	s.o.Config.Dir, s.o.Config.Node.Storage.Mode = t.TempDir(), config.StorageDurable
	return s
}

func TestRoomForTheNextCheckpoint(t *testing.T) {
	s := onDisk(t)
	want := func(text string) {
		t.Helper()
		if err := s.CheckRoom(); (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	want("")
	s.stats.Bytes = 1 << 60
	want("no disk space for its next checkpoint")
	s.stats.Bytes = 1
	want("")

	s.o.Storage.Pins.Peer(time.Now(), 2, transfer.Request{Ordinal: 5})
	s.noteRoom(snapshot.ErrFull)
	s.space.freeThen = 1 << 60 // other tests change the free space
	if want("no disk space for its last checkpoint"); len(s.served()) != 0 {
		t.Error("a pin outlasts a full disk")
	}
	s.space.freeThen = 0 // as if the operator had freed space
	want("")
	if s.noteRoom(nil); len(s.served()) != 1 {
		t.Error("the pin has not returned")
	}
}

func TestWarningOfWastefulCheckpoints(t *testing.T) {
	s := onDisk(t)
	vtime.Test(t, func(t *testing.T) {
		write := func(count int, after time.Duration, logged int, warns bool) {
			t.Helper()
			for range count {
				vtime.Elapse(after)
				s.Logged(logged)
				s.noteWritten(300 << 20)
			}
			if all := s.o.Troubles.All(); (len(all) == 1) != warns {
				t.Errorf("the warnings are %v", all)
			}
		}
		write(5, time.Hour, 1<<10, false)
		write(wastefulCount-1, 20*time.Second, 1<<20, false)
		write(1, 20*time.Second, 1<<20, true)
		write(1, 20*time.Second, 64<<20, false)
	})
}
