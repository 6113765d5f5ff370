package overload_test

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/follow"
	"github.com/primebft/prime/internal/apply/delivery"
	"github.com/primebft/prime/internal/conf/capacity"
	"github.com/primebft/prime/internal/lab/machine"
	"github.com/primebft/prime/internal/lab/testcluster"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/memnet"
	"github.com/primebft/prime/internal/sim/vtime"
	"github.com/primebft/prime/internal/sys/health"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/transport"
)

// dayTwo is one timed operation under a constant load. parseDayTwo describes the settings.
type dayTwo struct {
	*sites
	do, writes, sender                        string
	mib, payload, homes, scale, history       int
	apart, window, readerKbit                 int
	warm, down, every, change, again, restore time.Duration
	crash, restart, damage, stay, execute     time.Duration
	database, forgetful                       bool

	state    *blockState   // of the recovering replica or follower
	slow     time.Duration // execute, from the recovery on
	earlier  uint64        // bytes that the replica had fetched before its restart
	finished func() bool
	progress func() string
	fetched  func() uint64 // bytes of checkpoints; for a follower also of records
}

type dayTwoResult struct {
	finished                 bool
	took, longest            time.Duration
	failed, leader, restores int
	share                    float64 // of the state that was fetched
	estimated, tooSlow       bool    // the last replica has shown the time left; has warned
	stalled                  bool    // it has reported that the cluster executes nothing
	disputed, confirmed      bool    // it has warned that the states differ; that warning has ended
	history                  uint64  // most ordinals whose records r1 has held
}

func parseDayTwo(t *testing.T, settings string) *dayTwo {
	d := &dayTwo{sites: &sites{plan: paperNetwork(4, "none")}}
	f := d.plan.flags()
	f.StringVar(&d.do, "do", "wipe", "outage, wipe, recover, backup, follow or nothing")
	f.IntVar(&d.mib, "mib", 100, "state")
	f.StringVar(&d.writes, "writes", "scattered", "scattered, log or hot")
	f.IntVar(&d.payload, "payload", 300, "bytes of an update; larger ones carry the same bytes with less CPU time")
	f.IntVar(&d.homes, "homes", 0, "replicas whose clients offer load times the published load; 0: all but the last")
	f.IntVar(&d.scale, "scale", 1, "divides the history and the distance between checkpoints")
	f.IntVar(&d.history, "history", 0, "queues.history_bytes in MiB")
	f.DurationVar(&d.warm, "warm", 10*time.Second, "load before the operation")
	f.DurationVar(&d.down, "down", 0, "how long the last replica is stopped")
	f.DurationVar(&d.every, "every", 30*time.Second, "interval of the log")
	f.DurationVar(&d.change, "change", 0, "when an operator changes a setting")
	f.DurationVar(&d.again, "again", 0, "interval of further changes")
	f.DurationVar(&d.crash, "crash", 0, "when r3 stops")
	f.DurationVar(&d.restart, "restart", 0, "when the last replica restarts")
	f.DurationVar(&d.damage, "damage", 0, "when a byte of the last replica's spool changes")
	f.DurationVar(&d.stay, "stay", 0, "how long the load continues after the operation")
	f.StringVar(&d.sender, "sender", "", "r3's blocks are silent, wrong or slow")
	f.IntVar(&d.apart, "apart", 0, "limits.checkpoint_ordinals")
	f.IntVar(&d.window, "window", 0, "limits.history")
	f.IntVar(&d.readerKbit, "readers", 0, "network.reader_bits in kbit/s")
	f.DurationVar(&d.restore, "restore", 0, "how long Restore takes")
	f.DurationVar(&d.execute, "execute", 0, "how long the last replica's application takes for an update, once it is back")
	f.BoolVar(&d.database, "database", false, "the replicas run an app.Database")
	f.BoolVar(&d.forgetful, "forgetful", false, "the first Restore leaves a wrong state")
	for setting := range strings.FieldsSeq(settings) {
		if err := f.Parse([]string{"-" + setting}); err != nil {
			t.Fatal(err)
		}
	}
	return d
}

// runDayTwo installs with --preset wan --uplink-mbit, offers a constant load, and times one operation.
func runDayTwo(t *testing.T, settings string) (result dayTwoResult) {
	d := parseDayTwo(t, settings)
	network, disks := memnet.New(), memfs.New("/virtual")
	disks.SegmentBytes = 0
	defer vfs.Mount("/virtual", disks)()
	vtime.TestOn(t, network, func(t *testing.T) {
		d.cluster, d.network = &cluster{cell: cell{n: d.plan.n}, t: t, ctx: t.Context()}, network
		d.install()
		t.Log(settings)
		d.beginLoad()
		d.finished, d.progress = func() bool { return false }, func() string { return "" }
		d.fetched, d.state = func() uint64 { return 0 }, new(blockState)
		switch d.do {
		case "nothing":
		case "backup":
			d.beginBackup()
		case "follow":
			d.beginFollower()
		default:
			d.beginRecovery()
		}
		if d.change > 0 {
			d.running.Go(d.reconfigure)
		}
		result = d.watch()
	})
	return result
}

func (d *dayTwo) install() {
	var listed [][32]byte
	for i := range maxClientKeys {
		d.keys = append(d.keys, ed25519.NewKeyFromSeed(slices.Repeat([]byte{byte(i), 0}, 16)))
		listed = append(listed, publicKey(d.keys[i]))
	}
	d.assignRoles()
	d.connectSites()
	d.files = testcluster.New(d.t, testcluster.Options{F: d.plan.f(), K: d.plan.k(), Dir: "/virtual/c",
		Configure: func(shared *config.Cluster, local *config.Node) {
			d.plan.install(shared, local, listed)
			if d.do == "backup" || d.do == "follow" {
				shared.Readers = listed[:1]
			}
			limits, queues := &shared.Limits, &local.Queues
			limits.CheckpointBytes /= d.scale
			limits.CheckpointOrdinals = cmp.Or(d.apart, limits.CheckpointOrdinals/d.scale)
			limits.History = cmp.Or(d.window, limits.History/d.scale)
			queues.HistoryBytes = max(queues.HistoryBytes/d.scale, d.history<<20, config.MinHistoryBytes)
			queues.WatchBytes /= d.scale
			queues.DeliverBytes /= d.scale
			local.Network.ReaderBits = 1000 * int64(d.readerKbit)
		}})
	d.must(manage.InstallOperators(d.files.Dir,
		manage.Operators{Quorum: 1, Keys: []ed25519.PublicKey{d.keys[1].Public().(ed25519.PublicKey)}}))
	d.replicas = testcluster.Start(d.files, d.openReplica)
}

// logger is that of the last replica or the follower. A test shows its output if it fails.
func (d *dayTwo) logger() *slog.Logger { return slog.New(slog.NewTextHandler(d.t.Output(), nil)) }

func (d *dayTwo) openReplica(cfg config.Config) (*prime.Replica, error) {
	m, id := machine.New(machine.Speed{Sync: syncTime}, &d.counts), cfg.Node.ID
	options, state := append(m.Options(d.files, id), prime.WithLogger(nil)), newBlockState(d.mib, d.writes, d.restore)
	if id == d.n { // it restarts, so it needs a disk that keeps its log
		state.execute = d.slow
		d.state, options = state, append(slices.Delete(options, 1, 2), prime.WithLogger(d.logger()))
	} else if id == 3 && d.sender != "" {
		options = append(options, prime.WithWrappedTransport(func(t transport.Transport) (transport.Transport, error) {
			return badSender{t, d.sender}, nil
		}))
	}
	if state.forgetful = d.forgetful; d.database {
		return prime.Open(cfg, app.Durable(&blockDatabase{blockState: state}), options...)
	}
	return prime.Open(cfg, state, options...)
}

func (d *dayTwo) beginLoad() {
	homes := cmp.Or(d.homes, d.n-1)
	for i := range 2 * homes {
		cfg := client.FromCluster(d.files.Config, d.keys[2+i])
		cfg.Home = 1 + i%homes
		conn, err := client.Dial(d.ctx, cfg)
		d.must(err)
		d.t.Cleanup(func() { _ = conn.Close() })
		d.heavy.clients = append(d.heavy.clients, conn)
	}
	d.t.Cleanup(d.running.Wait)
	fits, bytes := capacity.Paced(d.files.Config, d.plan.uplink(), d.files.Load(1).Node.Network),
		d.payload+signedOverheadBytes
	rate := d.plan.load * float64(homes*min(fits.Updates, fits.Bytes/bytes))
	d.heavy.payload = make([]byte, d.payload)
	d.running.Go(func() {
		for group := 1 + int(rate/150); d.ctx.Err() == nil; {
			d.begin(&d.heavy, group)
			vtime.Elapse(time.Duration(float64(group) / rate * float64(time.Second)))
		}
	})
	vtime.Elapse(d.warm)
	before, _, _ := d.calls(since(time.Now().Add(-d.warm / 2)))
	d.t.Logf("offering %.0f/s, %.0f KiB/s; before: %s", rate, rate*float64(bytes)/1024, before)
}

func (d *dayTwo) calls(p period) (text string, longest time.Duration, failed int) {
	all := d.heavy.endedIn(p)
	for _, one := range all {
		longest = max(longest, one.length().Round(time.Millisecond))
	}
	return fmt.Sprintf("%.0f/s, median %v, longest %v, %d failed", all.rate(p), all.median().Round(time.Millisecond),
		longest, len(all.errors())), longest, len(all.errors())
}

func (d *dayTwo) beginBackup() {
	var done atomic.Bool
	var said atomic.Value
	var blocks, last atomic.Int64
	said.Store("")
	d.finished, d.progress = done.Load, func() string { return said.Load().(string) }
	d.fetched = func() uint64 { return uint64(blocks.Load()) << 18 }
	progress := func(p manage.Progress) {
		said.Store(p.Text)
		blocks.Add(max(0, int64(p.Done)-last.Swap(int64(p.Done))))
	}
	d.running.Go(func() {
		_, err := manage.Cluster{Dir: d.files.Dir, Progress: progress}.
			Backup(d.ctx, "/virtual/backup", manage.BackupOptions{Key: d.keys[0]})
		if err == nil {
			_, err = manage.CheckBackup(d.ctx, "/virtual/backup", d.files.Dir)
		}
		said.Store(fmt.Sprint(said.Load(), "; error: ", err))
		done.Store(err == nil)
	})
}

func (d *dayTwo) beginFollower() {
	d.state = newBlockState(d.mib, d.writes, d.restore)
	f, err := follow.Start(follow.Config{Cluster: d.files.Config, Key: d.keys[0], Dir: "/virtual", Log: d.logger()}, d.state)
	d.must(err)
	d.t.Cleanup(func() { _ = f.Close() })
	d.finished = func() bool { return f.Status().Applied+32 > d.replicas[0].Status().Executed }
	d.fetched = func() uint64 { return f.Status().Received }
	d.progress = func() string {
		s := f.Status()
		d.must(f.Err())
		return fmt.Sprintf("follower at %d, %d of %d blocks, received %d MiB", s.Applied, s.Fetched, s.Blocks,
			s.Received>>20)
	}
}

func (d *dayTwo) beginRecovery() {
	last := &d.replicas[d.n-1]
	if d.must((*last).Close()); d.do == "wipe" {
		d.eraseState(d.n)
	}
	if d.do != "outage" {
		d.must(prime.Forget(d.files.Load(d.n), "rejuvenation"))
	}
	vtime.Elapse(d.down)
	d.slow = d.execute
	*last = testcluster.Open(d.t, d.files.Load(d.n), d.openReplica)
	var epoch uint32
	var total uint64
	d.fetched = func() uint64 { // the counter begins again in each epoch and process
		s := (*last).Status()
		if s.Epoch != epoch || s.Transfer.Total < total {
			d.earlier += total
		}
		epoch, total = s.Epoch, s.Transfer.Total
		return d.earlier + total
	}
	d.finished = func() bool {
		s := (*last).Status()
		return s.State == "running" && s.Application.Ordinal+16 > d.replicas[0].Status().Executed
	}
	d.progress = func() string {
		s := (*last).Status()
		d.must((*last).Err()) // a quorum stops it if its state differs
		return fmt.Sprintf("r%d %s/%s at %d; transfer of %d: %s, %s", d.n, s.State, s.Health.Condition, s.Executed,
			s.Transfer.Ordinal, s.Transfer.Phase, s.Transfer.Amounts())
	}
}

// reconfigure adds a reader at the given times.
func (d *dayTwo) reconfigure() {
	for i, pause := 0, d.change; pause > 0; i, pause = i+1, d.again {
		select {
		case <-time.After(pause):
		case <-d.ctx.Done():
			return
		}
		edit := manage.Change{Edits: config.Edits{AddReaders: [][32]byte{publicKey(d.keys[20+i])}}}
		if d.do != "backup" && d.do != "follow" {
			edit.Absent = []int{d.n}
		}
		from := time.Now()
		_, err := manage.Cluster{Dir: d.files.Dir}.Reconfigure(d.ctx, edit, d.keys[1])
		if d.t.Logf("change: %v after %v", err, time.Since(from)); err != nil && d.ctx.Err() == nil {
			d.t.Error(err)
		}
	}
}

// injectFaults causes the faults that are due.
func (d *dayTwo) injectFaults(elapsed time.Duration) {
	due := func(at *time.Duration) bool {
		if *at == 0 || elapsed < *at {
			return false
		}
		*at = 0
		return true
	}
	if due(&d.crash) {
		d.must(d.replicas[2].Close())
	}
	if due(&d.restart) {
		state := d.state // Close abandons a slow batch after the grace period, so the application finishes it in time
		hurry := time.AfterFunc(delivery.Grace/2, func() { state.stopping.Store(true) })
		d.must(d.replicas[d.n-1].Close())
		hurry.Stop()
		d.replicas[d.n-1] = testcluster.Open(d.t, d.files.Load(d.n), d.openReplica)
	}
	if due(&d.damage) {
		f, err := vfs.OpenWith(d.files.ReplicaDir(d.n)+"/checkpoints/spool", os.O_RDWR, 0)
		d.must(err)
		_, err = f.WriteAt([]byte("damage"), 5000)
		d.must(err)
		d.must(f.Close())
	}
}

// watch logs the progress until the operation has finished, or its time is over.
func (d *dayTwo) watch() (r dayTwoResult) {
	began, views := time.Now(), d.replicas[0].Status().ViewChanges
	logged, traffic := began, d.host(2).Traffic()
	for end := d.plan.duration; time.Since(began) < end; {
		vtime.Elapse(time.Second)
		r.share = float64(d.fetched()) / float64(d.mib<<20)
		d.injectFaults(time.Since(began))
		if !r.finished && d.finished() {
			r.finished, r.took, end = true, time.Since(began), time.Since(began)+d.stay
		}
		s := d.replicas[d.n-1].Status()
		r.estimated = r.estimated || s.Transfer.LeftS > 0 && s.Transfer.Stored > 0
		r.stalled = r.stalled || s.Work.Assess().Condition == prime.HealthStalled
		r.confirmed = r.disputed
		for _, warning := range s.Troubles {
			r.tooSlow = r.tooSlow || warning.Name == health.TransferTooSlow
			if warning.Name == health.StatesDiffer {
				r.disputed, r.confirmed = true, false
			}
		}
		s = d.replicas[0].Status()
		if r.history = max(r.history, s.Ordinal+1-s.Oldest); time.Since(logged) >= d.every || time.Since(began) >= end {
			now := d.host(2).Traffic()
			text, _, _ := d.calls(since(logged))
			d.t.Logf("%4.0fs e%d at %d; %s; r2 %.1f Mbit/s | %s", time.Since(began).Seconds(), s.Epoch, s.Executed, text,
				float64(now.Sent-traffic.Sent)*8e-6/time.Since(logged).Seconds(), d.progress())
			logged, traffic = time.Now(), now
		}
	}
	var text string
	text, r.longest, r.failed = d.calls(since(began))
	r.leader, r.restores = int(d.replicas[0].Status().ViewChanges-views), int(d.state.restores.Load())
	d.t.Logf("%+v; calls: %s", r, text)
	return r
}
