package running

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/primebft/prime"
	"github.com/primebft/prime/internal/server/monitor"
	"github.com/primebft/prime/internal/sys/health"
)

// statusEvery is how often systemd is told how the replica is, if it does not want to hear more often that it lives.
const statusEvery = 5 * time.Second

// Supervisor is systemd, if that started this program and wants to be told (Type=notify).
type Supervisor struct {
	log  *slog.Logger
	once sync.Once // one failure is enough to know
}

// NewSupervisor is one that logs if it cannot be reached.
func NewSupervisor(log *slog.Logger) *Supervisor { return &Supervisor{log: log} }

// Tell sends a state; it does nothing if nobody wants to know.
func (s *Supervisor) Tell(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.once.Do(func() { s.log.Warn("cannot send the status to systemd", "error", err) })
	}
}

// Inform tells how the process is, again and again, until the result is called.
func (s *Supervisor) Inform(status func() string) (stop func()) {
	return s.informWhileLive(func() (string, bool) { return status(), true })
}

// informWhileLive is like Inform, but resets the watchdog only while status reports that the process is live.
func (s *Supervisor) informWhileLive(status func() (text string, live bool)) (stop func()) {
	life, end := context.WithCancel(context.Background())
	var informed sync.WaitGroup
	informed.Go(func() { s.keepInformed(life, status) })
	return func() {
		end()
		informed.Wait()
	}
}

// keepInformed tells how the replica is until ctx ends. A replica that hangs does not answer for its status: then
// nothing is said, and the watchdog starts it again.
func (s *Supervisor) keepInformed(ctx context.Context, status func() (string, bool)) {
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return
	}
	every, alive := statusEvery, ""
	limit, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.log.Warn("cannot enable the systemd watchdog", "error", err)
	}
	if limit > 0 {
		every, alive = min(every, limit/3), "\nWATCHDOG=1"
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		text, live := status()
		if live {
			text += alive
		}
		s.Tell("STATUS=" + text)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// oneLine is the status as systemctl status shows it.
func oneLine(s *prime.Status) string {
	text := fmt.Sprintf("r%d, %s%s; view %d, ordinal %d, connected to %d of %d replicas", s.Replica, s.State,
		ExcludedText(s), s.View, s.Ordinal, s.Connected, len(s.Peers)+1)
	if s.Health.Condition != monitor.OK {
		text += "; " + string(s.Health.Condition)
	}
	for _, t := range s.Troubles {
		if t.Name == health.Restart {
			text += ": " + t.Text
		}
	}
	return text
}

// ExcludedText says that the replica is of no use to its clients; it is empty if it is.
func ExcludedText(s *prime.Status) string {
	if s.Excluded == "" {
		return ""
	}
	return "; EXCLUDED by the others: " + s.Excluded + "; submit to another replica"
}
