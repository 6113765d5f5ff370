package node

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/apply/history"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/rules"
	"github.com/primebft/prime/internal/proto/clock"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/server/checkpoints"
	"github.com/primebft/prime/internal/state/snapshot"
)

var recordDigests = flag.Bool("record", false, "store inputs and digests for protocol versions that have none")

// newestReleased is the newest protocol version that must have stored digests.
const newestReleased = 9

// TestReleasedDigests gives a replica stored messages, and compares its stream and checkpoints with those that a
// release computed from them. Release 4 recorded protocol versions 1 to 6, release 5 version 7, release 6 version 8,
// and release 10 version 9. The messages contain the votes of a quorum, so the result does not depend on when, or
// whether, the replica votes.
//
// A release adds its protocol version with -record, which never replaces a file. Until then, the newest version is
// only checked to compute the same at two speeds.
func TestReleasedDigests(t *testing.T) {
	t.Parallel()
	for version := 1; version <= feature.Newest; version++ {
		for _, c := range recordedClusters(version) {
			name := fmt.Sprintf("rules%d-n%d", version, len(c.Replicas))
			t.Run(name, func(t *testing.T) {
				path := filepath.Join("testdata", "released", name)
				inputs, want, err := readRecording(path)
				if errors.Is(err, fs.ErrNotExist) && (*recordDigests || version > newestReleased) {
					inputs = generateInputs(t, c)
					if want, err = computeDigests(t, c, inputs, 0, time.Millisecond), nil; *recordDigests {
						err = writeRecording(path, inputs, want)
					}
				}
				if err != nil {
					t.Fatal(err)
				}
				compareDigests(t, computeDigests(t, c, inputs, 0, time.Microsecond), want)
				compareDigests(t, computeDigests(t, c, inputs, 1, 30*time.Millisecond), want)
			})
		}
	}
}

func compareDigests(t *testing.T, got, want string) {
	t.Helper()
	for got != want {
		var is, was string
		is, got, _ = strings.Cut(got, "\n")
		if was, want, _ = strings.Cut(want, "\n"); is != was {
			t.Fatalf("replicas would diverge; keep the old computation, and select the new one by a feature\n"+
				" got: %s\nwant: %s", is, was)
		}
	}
}

func readRecording(path string) (inputs [][]byte, digests string, err error) {
	packed, err := os.ReadFile(path + ".gob.gz")
	if err != nil {
		return nil, "", err
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, "", err
	}
	if err := gob.NewDecoder(r).Decode(&inputs); err != nil {
		return nil, "", err
	}
	text, err := os.ReadFile(path + ".txt")
	return inputs, string(text), err
}

func writeRecording(path string, inputs [][]byte, digests string) error {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	return errors.Join(gob.NewEncoder(w).Encode(inputs), w.Close(),
		os.WriteFile(path+".gob.gz", packed.Bytes(), 0o644), os.WriteFile(path+".txt", []byte(digests), 0o644))
}

func recordedHost(t *testing.T, c config.Cluster, slice int) (*host.Shared, *host.Host) {
	shared, err := host.NewShared(c)
	if err != nil {
		t.Fatal(err)
	}
	local := host.LocalOf(config.LAN(), c)
	local.Self, local.Changes, local.Pacing.Slice = recordedReplica, recordedChange{c}, slice
	local.Wall = recordedStart + int64(slice)*int64(time.Minute)
	h, err := shared.NewHost(local)
	if err != nil {
		t.Fatal(err)
	}
	return shared, h
}

// dueStates notes every checkpoint that is due. Which of them a host writes depends on timing.
type dueStates struct {
	core.Machine
	states map[uint64]*effect.State
}

func (m dueStates) Step(now clock.Instant, in core.Input, out *effect.Output) {
	from := len(out.Deliver)
	m.Machine.Step(now, in, out)
	for _, d := range out.Deliver[from:] {
		m.states[d.Ordinal] = d.State
	}
}

// computeDigests gives a replica one message per interval, and describes its results in lines of text.
func computeDigests(t *testing.T, c config.Cluster, inputs [][]byte, slice int, interval time.Duration) string {
	shared, h := recordedHost(t, c, slice)
	due, log, now := map[uint64]*effect.State{}, newDigestLog(t, c), clock.Instant(0)
	h.Wrap(func(m core.Machine) core.Machine { return dueStates{m, due} })
	l := shared.Wire()
	fmt.Fprintf(log, "configuration %x view %d windows %d %d inlined %d\n", c.Digest(), h.Core().Status().View,
		l.Window, l.Lane, l.NamedBytes)
	for _, raw := range inputs {
		e, err := l.Decode(raw)
		if err != nil {
			t.Fatal(err)
		}
		now = now.Add(interval)
		h.Hear(now, e, e.Sender)
		h.Wake(now)
		for _, d := range h.Flush(now).Deliver {
			if d.State == nil || d.State.Begins == 0 {
				d.State = due[d.Ordinal]
			}
			if !d.Quiet {
				log.deliver(d)
			}
		}
	}
	if got := log.records.Position().Ordinal; got != recordedOrdinals {
		t.Fatalf("%d ordinals were delivered, want %d", got, recordedOrdinals)
	}
	used, _ := h.Core().Numbers([]wire.ClientID{{1}, {2}, {3}, {4}, {0xfe}})
	fmt.Fprintln(log, "used", used)
	return log.String()
}

// digestLog runs the delivery to an application, writes its checkpoints, and logs the digests.
type digestLog struct {
	strings.Builder
	delivery.NopOwner
	delivery.Checkpoints // only Make and Miss are called
	t                    *testing.T
	cluster              config.Cluster
	records              *delivery.Records
	deliverer            *delivery.Applier
	executed             []effect.Delivery
}

// chainApplication has the digest of its records as its snapshot.
type chainApplication struct{ app.Chain }

func (a *chainApplication) Deliver(batch []app.Record) [][]byte {
	for _, r := range batch {
		a.Add(r)
	}
	return make([][]byte, len(batch))
}

func (a *chainApplication) Snapshot() (app.Snapshot, error) {
	return app.Bytes(bytes.Clone(a.Sum[:])), nil
}

func (*chainApplication) Restore(io.Reader) error { return errors.ErrUnsupported }

func newDigestLog(t *testing.T, c config.Cluster) *digestLog {
	l := &digestLog{t: t, cluster: c, records: delivery.NewRecords(int(recordedReplica), c.Epoch, 1<<20, 1<<20)}
	var a app.Application = new(chainApplication)
	var kept *history.File
	if c.K > 0 { // an application without snapshots
		a, kept = app.Func(func(app.Record) []byte { return nil }), history.InMemory(1<<30)
	}
	l.deliverer = delivery.NewApplier(a, l.records)
	err := l.deliverer.Enter(delivery.Options{
		Cluster: c.ID, Self: recordedReplica, Epoch: c.Epoch, Running: c.Epoch, Rules: c.Rules, History: kept,
		Replies: reply.New(1 << 20), Checkpoints: l, Log: slog.New(slog.DiscardHandler),
		Owner: l,
	})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *digestLog) Take([]effect.Delivery) []effect.Delivery { return l.executed }
func (l *digestLog) FailStorage(err error)                    { l.t.Error(err) }
func (l *digestLog) FailApplication(err error)                { l.t.Error(err) }

func (l *digestLog) deliver(d effect.Delivery) {
	var reasons []effect.Why
	for _, r := range d.Dropped {
		reasons = append(reasons, r.Why)
	}
	l.executed = []effect.Delivery{d}
	l.deliverer.RecordStep()
	sum, _ := l.records.DigestAt(d.Ordinal)
	fmt.Fprintf(l, "%d stream %x updates %d dropped %d\n", d.Ordinal, sum[:8], len(d.Updates), reasons)
	for step := delivery.Advanced; step == delivery.Advanced; {
		step = l.deliverer.Step()
	}
}

// Prepare implements delivery.Checkpoints.
func (*digestLog) Prepare(*delivery.Due) {}

// Miss implements delivery.Checkpoints.
func (l *digestLog) Miss(d *delivery.Due) { l.t.Errorf("no snapshot at ordinal %d", d.State.Ordinal) }

// Make implements delivery.Checkpoints.
func (l *digestLog) Make(d *delivery.Due, s app.Snapshot) {
	if s != nil {
		defer s.Release()
	}
	store, err := snapshot.Open(snapshot.Options{Dir: "checkpoints", Disk: snapshot.NewMemory(1 << 30)})
	if err != nil {
		l.t.Fatal(err)
	}
	defer store.Close()
	w, err := store.Begin(d.State.Ordinal)
	if err != nil {
		l.t.Fatal(err)
	}
	if err := checkpoints.Encode(w, l.cluster.Rules, d, s, func() bool { return false }); err != nil {
		l.t.Fatal(err)
	}
	m, err := w.Commit()
	if err != nil {
		l.t.Fatal(err)
	}
	fmt.Fprintf(l, "%d checkpoint %x %s\n", m.Ordinal, [32]byte(m.Digest()), l.nextEpoch(d.State))
}

// nextEpoch describes the state with which the next epoch would begin, under each version that carries sessions over
// in another way.
func (l *digestLog) nextEpoch(s *effect.State) string {
	if s.Begins != 0 {
		return fmt.Sprint("begins epoch ", s.Begins)
	}
	from, err := rules.EpochOf(l.cluster)
	if err != nil {
		l.t.Fatal(err)
	}
	text, to := "carried", from
	to.Number, to.Limits.Sessions = from.Number+1, 3
	for to.Rules = max(from.Rules, 2); to.Rules <= max(from.Rules, feature.SessionAging.Since()); to.Rules++ {
		next, err := rules.Carry(s, from, to, [32]byte{1})
		if err != nil {
			l.t.Fatal(err)
		}
		text += fmt.Sprintf(" %.8x", sha256.Sum256(next.Append(nil)))
	}
	return text
}
