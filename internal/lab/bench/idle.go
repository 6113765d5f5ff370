package bench

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/primebft/prime/internal/lab/bench/latency"
	"github.com/primebft/prime/internal/lab/procs"
	"github.com/primebft/prime/internal/sys/chans"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Idle is a measurement of a cluster that nobody uses.
type Idle struct {
	Settle       time.Duration // from the first result to the measurement
	Duration     time.Duration // of the measurement
	PayloadBytes int           // of the update before it, and of the one after it
	Progress     io.Writer
}

// IdleReport is what a cluster took while nobody used it.
type IdleReport struct {
	Replicas  int     `json:"replicas"`
	Storage   string  `json:"storage"`
	DurationS float64 `json:"duration_s"`
	CPUShare  float64 `json:"cpu_share"` // of one processor, all replicas together
	// LogBytesPerHour is by replica how its log grew; a log that was cut meanwhile makes it too small, or negative.
	LogBytesPerHour map[int]int64 `json:"log_bytes_per_hour"`
	// WriteBytesPerHour is by replica what the system wrote for it, in whole pages; only Linux says.
	WriteBytesPerHour map[int]int64 `json:"write_bytes_per_hour,omitempty"`
	ViewChanges       uint64        `json:"view_changes"`    // from the first result to the last
	FirstResultMS     float64       `json:"first_result_ms"` // of an update after the measurement
	Agreed            bool          `json:"agreed"`
	Why               string        `json:"-"` // not agreed
}

// idleNews is how often it is said how far a measurement is.
const idleNews = 30 * time.Second

// taken is what the system knows of the replicas: asking it wakes none of them.
type taken struct {
	at      time.Time
	cpu     time.Duration
	written map[int]int64 // of those of which it is known
}

func takenBy(c *procs.Cluster) (taken, error) {
	t := taken{at: time.Now(), written: map[int]int64{}}
	for _, r := range c.Replicas {
		u, err := r.Usage()
		if err != nil {
			return t, err
		}
		t.cpu += u.CPU
		text, _ := vfs.ReadFile(fmt.Sprintf("/proc/%d/io", r.Pid())) // not every system has it
		if n, ok := writeBytes(string(text)); ok {
			t.written[r.ID] = n
		}
	}
	return t, nil
}

// writeBytes reads that field of proc_pid_io(5).
func writeBytes(text string) (int64, bool) {
	for line := range strings.Lines(text) {
		if value, ok := strings.CutPrefix(line, "write_bytes:"); ok {
			n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// Idle orders an update, lets the cluster settle, measures it without asking it anything, and orders another.
func (s *Session) Idle(ctx context.Context, o Idle) (*IdleReport, error) {
	if _, err := s.lone(ctx, o.PayloadBytes); err != nil {
		return nil, fmt.Errorf("the first update: %w", err)
	}
	first, err := s.Statuses(ctx)
	if err != nil {
		return nil, err
	}
	fmt.Fprintf(o.Progress, "one update is ordered; the cluster settles for %s\n", o.Settle)
	_ = chans.Sleep(ctx, o.Settle)
	r, err := s.leaveAlone(ctx, o)
	if err != nil {
		return nil, err
	}
	outcome, err := s.Settle(ctx)
	if err != nil {
		return nil, err
	}
	view := uint64(0)
	for i := range first {
		view = max(view, first[i].View)
	}
	r.ViewChanges, r.Agreed, r.Why = outcome.View-min(view, outcome.View), outcome.Agreed, outcome.Why
	return r, nil
}

// leaveAlone is the measurement and the update after it.
func (s *Session) leaveAlone(ctx context.Context, o Idle) (*IdleReport, error) {
	before, err := s.Statuses(ctx)
	if err != nil {
		return nil, err
	}
	from, err := takenBy(s.Cluster)
	if err != nil {
		return nil, err
	}
	for left := o.Duration; left > 0 && ctx.Err() == nil; left -= idleNews {
		fmt.Fprintf(o.Progress, "the cluster stays idle for %s more\n", left)
		_ = chans.Sleep(ctx, min(left, idleNews))
	}
	to, err := takenBy(s.Cluster)
	if err != nil {
		return nil, err
	}
	after, err := s.Statuses(ctx) // before the update is in the logs
	if err != nil {
		return nil, err
	}
	took, err := s.lone(ctx, o.PayloadBytes)
	if err != nil {
		return nil, fmt.Errorf("the update after the idle period: %w", err)
	}
	r := newIdleReport(from, to, before, after)
	r.Replicas, r.FirstResultMS = len(s.Cluster.Replicas), latency.Milliseconds(took)
	return r, nil
}

// newIdleReport compares the end of a measurement with its beginning.
func newIdleReport(from, to taken, before, after []Status) *IdleReport {
	d := to.at.Sub(from.at)
	hourly := func(bytes int64) int64 { return int64(float64(bytes) / d.Hours()) }
	r := &IdleReport{
		DurationS: Round(d.Seconds(), 3), CPUShare: Round(Ratio(float64(to.cpu-from.cpu), float64(d)), 5),
		LogBytesPerHour: map[int]int64{}, WriteBytesPerHour: map[int]int64{},
	}
	logs := map[int]int64{}
	for i := range before {
		logs[before[i].Replica] = before[i].Storage.LogBytes
	}
	for i := range after {
		id := after[i].Replica
		r.LogBytesPerHour[id] = hourly(after[i].Storage.LogBytes - logs[id])
	}
	for id, written := range to.written {
		r.WriteBytesPerHour[id] = hourly(written - from.written[id])
	}
	return r
}

// lone is how long an update of the first client takes. Closing the session ends one that is given up.
func (s *Session) lone(ctx context.Context, size int) (time.Duration, error) {
	done, began := make(chan error, 1), time.Now()
	go func() {
		_, err := s.clients[0].Submit(make([]byte, size))()
		done <- err
	}()
	select {
	case err := <-done:
		return time.Since(began), err
	case <-time.After(finishLimit):
		return 0, fmt.Errorf("no result after %s", finishLimit)
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}
