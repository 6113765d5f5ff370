package delivery

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/app/remote"
	"github.com/primebft/prime/internal/apply/follower"
	"github.com/primebft/prime/internal/apply/reply"
	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/proto/feature"
	"github.com/primebft/prime/internal/rpc/appsocket"
)

func sumOf(all []app.Record) [32]byte {
	var chain app.Chain
	for _, r := range all {
		chain.Add(r)
	}
	return chain.Sum
}

// TestIdentify: unlabelled data is a history only if it is that of the stream, and unreadable data is no snapshot.
func TestIdentify(t *testing.T) {
	t.Parallel()
	all, b := records(t)
	truncated := io.MultiReader(bytes.NewReader(b.Bytes()[:100]), iotest.ErrReader(io.ErrUnexpectedEOF))
	for name, c := range map[string]struct {
		data io.Reader
		sum  [32]byte
		want Content
	}{
		"history":                     {bytes.NewReader(b.Bytes()), sumOf(all), History},
		"a client has stored history": {bytes.NewReader(b.Bytes()), sumOf(all[:5]), Snapshot},
		"begins like a history":       {bytes.NewReader(b.Bytes()[:100]), sumOf(all), Snapshot},
		"empty snapshot":              {strings.NewReader(""), sumOf(all), Snapshot},
		"truncated file":              {truncated, sumOf(all), Unlabelled},
	} {
		if got, err := Identify(c.data, c.sum); got != c.want || (err != nil) != (c.want == Unlabelled) {
			t.Errorf("%s: content %d, error %v; want %d", name, got, err, c.want)
		}
	}
}

// TestContentOfAnotherKind: an application fails with the true reason at a checkpoint that it cannot use.
func TestContentOfAnotherKind(t *testing.T) {
	t.Parallel()
	_, b := records(t)
	for reason, c := range map[string]struct {
		app     app.Application
		content Content
	}{
		"it contains a snapshot":        {&gauge{}, Snapshot},
		"no replica holds the records":  {&gauge{}, Recent},
		"the other replicas write none": {&savedGauge{}, Recent},
	} {
		to := checkpointAt(app.Position{Ordinal: 2000, Index: 1}, c.content, opener(b.Bytes()))
		if err := newStepper(c.app, nil).give(to); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("%v; want %q", err, reason)
		}
	}
}

// TestFollowerOfDiscardedRecords: a history is replayed only on top of records that it contains.
func TestFollowerOfDiscardedRecords(t *testing.T) {
	t.Parallel()
	all, b := records(t)
	c := follower.Checkpoint{Ordinal: 2000, Records: 1, Sum: sumOf(all)}
	for digest, want := range map[[32]byte]uint64{sumOf(all[:7]): 2000, {1}: 0} {
		g := &savedGauge{}
		err := followerOf(t, g).Install(Position{Ordinal: 7, Digest: digest}, c, 1, 0, opener(b.Bytes()))
		if g.last != want || (err == nil) != (want > 0) {
			t.Errorf("the application is at ordinal %d, want %d; error %v", g.last, want, err)
		}
	}
}

// TestUnknownResult: a client that waits for a result which the application did not return is told so.
func TestUnknownResult(t *testing.T) {
	t.Parallel()
	s, key := newStepper(&gauge{}, nil), reply.Key{Client: [32]byte{1}, Seq: 1}
	var got reply.Reply
	s.o.Replies.Follow(key.Client, func(r reply.Reply) { got = r })
	s.reply(nil, []app.Record{{Client: key.Client, Seq: 1, Origin: 1}}, [][]byte{unknown}, nil)
	if _, held := s.o.Replies.Get(key); held || got.Refused != reply.Unknown {
		t.Errorf("the client is told %+v; a result is held: %v", got, held)
	}
}

// besideProcess is a stepper under feature.CheckpointContent whose application is a gauge at a socket. The gauge has
// the records up to an ordinal. If it is refused, the socket is closed and the error is sent on the channel.
func besideProcess(t *testing.T, has uint64) (*stepper, <-chan error) {
	info := appsocket.Info{Replica: 1, Epoch: 1, Replays: true}
	server, dir := appsocket.New(info, slog.New(slog.DiscardHandler)), t.TempDir()
	s := newStepper(server, func(o *Options) { o.Rules = feature.CheckpointContent.Since() })
	s.records.Keep(1<<20, 1<<30)
	if err := server.Listen(dir, ""); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() {
		defer close(ended)
		o := remote.Options{After: app.Position{Ordinal: has, Index: uint32(min(has, 1))}}
		err := remote.Serve(t.Context(), dir+"/"+appsocket.SocketName, &gauge{}, o)
		ended <- errors.Join(err, server.Close())
	}()
	t.Cleanup(func() {
		for range ended {
		}
	})
	return s, ended
}

// TestRecentRecords: the checkpoint of a long stream contains only its last records. A process that has the earlier
// ones follows it, and its replica makes the same next checkpoint as one that was never down. Another is refused.
func TestRecentRecords(t *testing.T) {
	t.Parallel()
	const size, cut = 1 << 20, recentBytes>>20 + 4
	run := func(s *stepper, from, to uint64) []byte {
		for o := from; o <= to; o++ {
			s.executed = append(s.executed, *delivery(o, 1, size))
		}
		s.executed[len(s.executed)-1].State = &effect.State{Ordinal: to, Begins: 2}
		s.settle()
		data, _ := s.made[to].Open()
		b, _ := io.ReadAll(data)
		if s.made[to].Due.Content != Recent || len(b) > recentBytes+100 {
			t.Fatalf("checkpoint %d has %d bytes of content %d", to, len(b), s.made[to].Due.Content)
		}
		return b
	}
	steady, _ := besideProcess(t, 0)
	run(steady, 1, cut)
	if !steady.Conflicts(PlainEmbedded) || steady.Conflicts(PlainProcess) || steady.Conflicts("of a later release") {
		t.Error("only a peer that writes the whole history has another checkpoint")
	}
	want := run(steady, cut+1, cut+1)

	absent, _ := besideProcess(t, 10)
	absent.made[cut] = steady.made[cut]
	absent.executed = append(absent.executed, effect.Delivery{Ordinal: cut, Jump: steady.made[cut].Due.State})
	if !bytes.Equal(run(absent, cut+1, cut+1), want) {
		t.Error("the replicas make different checkpoints")
	}

	late, refused := besideProcess(t, 2)
	_ = late.give(steady.made[cut]) // fails because the socket is closed
	if err := <-refused; !errors.Is(err, remote.ErrGone) {
		t.Errorf("a process that lacks earlier records: %v", err)
	}
}

// failsLate fails in Restore after the epoch has begun to end.
type failsLate struct {
	savedGauge
	stop chan struct{}
}

func (a *failsLate) Restore(io.Reader) error {
	close(a.stop) // Node.Leave
	return errors.New("disk error")
}

// TestFailureWhileTheEpochEnds: an application that fails while its replica leaves the epoch stays failed in the next.
func TestFailureWhileTheEpochEnds(t *testing.T) {
	t.Parallel()
	a := &failsLate{stop: make(chan struct{})}
	s := newStepper(a, func(o *Options) { o.Stop = a.stop })
	due := &Due{State: &effect.State{Ordinal: 10}, Records: 1, Content: Snapshot}
	s.made[10] = &Checkpoint{Due: due, Open: opener([]byte("10"))}
	s.executed = append(s.executed, effect.Delivery{Ordinal: 10, Jump: due.State})
	s.execute(11, 11)
	s.settle()
	s.nextEpoch()
	s.settle()
	if a.last != 0 {
		t.Fatalf("Restore failed, and the application is given ordinal %d in the next epoch", a.last)
	}
}

// TestProcessLacksExactlyTheWindow: a process that has every record before those of a checkpoint follows it.
func TestProcessLacksExactlyTheWindow(t *testing.T) {
	t.Parallel()
	steady, _ := besideProcess(t, 5)
	steady.made[5] = &Checkpoint{Due: &Due{State: &effect.State{Ordinal: 5, Begins: 2}, Records: 1}} // change to rules 6
	steady.executed = append(steady.executed, effect.Delivery{Ordinal: 5, Jump: steady.made[5].Due.State})
	for o := uint64(6); o <= 8; o++ {
		steady.executed = append(steady.executed, *delivery(o, 1, 10))
	}
	steady.executed[3].State = &effect.State{Ordinal: 8, Begins: 3}
	steady.settle()
	absent, refused := besideProcess(t, 5)
	err := absent.give(steady.made[8])
	if err != nil || absent.adapter.position != (app.Position{Ordinal: 8, Index: 1}) {
		t.Fatalf("the checkpoint has 6 to 8 and the process has 5: %v", <-refused)
	}
}
