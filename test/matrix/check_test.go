package matrix

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/internal/rpc/control"
	"github.com/primebft/prime/internal/rpc/operator"
)

// result is the result of a record, as an application computed it or a client received it.
type result struct {
	source  string
	at      app.Position
	value   []byte
	payload string // of an acknowledged update; empty if an application printed the result
}

// observations is everything that a cluster has reported. It is safe for concurrent use.
type observations struct {
	mu       *sync.Mutex
	records  map[app.Position]app.Record // from the streams of all replicas
	results  []result
	applied  map[string]uint64 // the last ordinal that each replica's application printed
	payloads int
}

func newObservations() observations {
	return observations{mu: new(sync.Mutex), records: map[app.Position]app.Record{}, applied: map[string]uint64{}}
}

// payload is an update that no client has submitted before.
func (o *observations) payload() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.payloads++
	return fmt.Sprint("update ", o.payloads)
}

// ordinary reports whether an update came from payload.
func ordinary(update string) bool { return strings.HasPrefix(update, "update ") }

func (o *observations) addResult(r result) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.results = append(o.results, r)
}

// addPrinted adds a line of a replica's application. A process that is killed may leave part of one.
func (o *observations) addPrinted(name string, line []byte) {
	r := result{source: "the application of " + name}
	if _, err := fmt.Sscanf(string(line), "%d %d %x", &r.at.Ordinal, &r.at.Index, &r.value); err != nil ||
		len(r.value) != 32 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.results, o.applied[name] = append(o.results, r), r.at.Ordinal
}

// addRecord adds a record of a replica's stream, which must equal that of every other replica and earlier run.
func (o *observations) addRecord(r app.Record) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	known, ok := o.records[r.Position()]
	if ok && !bytes.Equal(known.AppendCanonical(nil), r.AppendCanonical(nil)) {
		return fmt.Errorf("streams differ: record %v was %+v, and is now %+v", r.Position(), known, r)
	}
	r.Payload = bytes.Clone(r.Payload)
	o.records[r.Position()] = r
	return nil
}

// verify checks the stream up to an ordinal: it has no gap, executes no update twice, and explains every result. It
// returns the stream's digest after each ordinal.
func (o *observations) verify(last uint64) (map[uint64]string, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var chain app.Chain
	digests, values, executed := map[uint64]string{}, map[app.Position][32]byte{}, map[string]bool{}
	for at := (app.Position{Ordinal: 1, Index: 1}); at.Ordinal <= last; at.Index++ {
		r, ok := o.records[at]
		if !ok {
			return nil, fmt.Errorf("no replica delivered record %v", at)
		}
		if r.Update() && executed[string(r.Payload)] && ordinary(string(r.Payload)) {
			return nil, fmt.Errorf("%q was executed again at %v", r.Payload, at)
		}
		chain.Add(r)
		executed[string(r.Payload)], values[at] = true, chain.Sum
		if at.Index == r.Total {
			digests[at.Ordinal] = hex.EncodeToString(chain.Sum[:])
			at = app.Position{Ordinal: at.Ordinal + 1}
		}
	}
	for _, r := range o.results {
		want, payload := values[r.at], string(o.records[r.at].Payload)
		switch {
		case r.payload != "" && r.payload != payload:
			return nil, fmt.Errorf("acknowledged update lost: %s was told that %q is at %v, where the stream has %q",
				r.source, r.payload, r.at, payload)
		case r.at.Ordinal <= last && !bytes.Equal(r.value, want[:]):
			return nil, fmt.Errorf("wrong result: %s has %x at %v, want %x", r.source, r.value, r.at, want)
		}
	}
	return digests, nil
}

// submit submits an update through a replica: with the cluster's client, or else at the replica's control socket.
func (c *testCluster) submit(ctx context.Context, r *replica, payload string) (control.Result, error) {
	if c.client != nil {
		got, err := c.submitWith(ctx, c.client, payload, client.Via(r.id))
		return control.Result{Epoch: got.Epoch, Ordinal: got.Ordinal}, err
	}
	conn, err := control.Dial(ctx, r.dir)
	if err != nil {
		return control.Result{}, err
	}
	defer conn.Close()
	got, err := conn.Submit(ctx, []byte(payload))
	if err == nil {
		c.seen.addResult(result{fmt.Sprint("a client of r", r.id), app.Position{Ordinal: got.Ordinal, Index: got.Index},
			got.Result, payload})
	}
	return got, err
}

// submitRemotely submits an update with package client, which waits for f+1 equal results, if enough replicas have
// client ports.
func (c *testCluster) submitRemotely() {
	c.t.Helper()
	open := slices.DeleteFunc(c.running(), func(r *replica) bool { return r.port == noPort })
	if len(open) < 2 {
		return
	}
	conn := c.dial(open[0])
	defer conn.Close()
	_, err := c.submitWith(within(c.t), conn, c.seen.payload())
	must(c.t, err)
}

// dial connects a client with the key that prime init has created.
func (c *testCluster) dial(home *replica) *client.Client {
	c.t.Helper()
	key, err := config.ReadKey(c.ClientKey())
	must(c.t, err)
	cfg := client.FromCluster(c.currentConfig(), key)
	cfg.Home, cfg.BackoffMax = home.id, 100*time.Millisecond // Via needs a connection to a replica that has restarted
	conn, err := client.Dial(within(c.t), cfg)
	must(c.t, err)
	return conn
}

func (c *testCluster) submitWith(ctx context.Context, conn *client.Client, payload string,
	options ...client.Option) (client.Result, error) {
	got, err := conn.Submit(ctx, []byte(payload), options...)
	if err == nil {
		at := app.Position{Ordinal: got.Ordinal, Index: got.Index}
		c.seen.addResult(result{"a remote client", at, got.Value, payload})
	}
	return got, err
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the system's generator does not fail
	return key
}

// currentConfig is the cluster.toml of a running replica.
func (c *testCluster) currentConfig() config.Cluster {
	c.t.Helper()
	cfg, err := config.Load(c.running()[0].dir)
	must(c.t, err)
	return cfg.Cluster
}

func (c *testCluster) tryStatus(r *replica) (s prime.Status, err error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	conn, err := control.Dial(ctx, r.dir)
	if err != nil {
		return s, err
	}
	defer conn.Close()
	text, err := conn.Status(ctx)
	if err == nil {
		err = json.Unmarshal(text, &s)
	}
	return s, err
}

// status is the status of a replica whose processes must be running.
func (c *testCluster) status(r *replica) prime.Status {
	c.t.Helper()
	if r.app != nil && !r.app.Running() {
		c.t.Fatalf("the application of %v has exited", r)
	}
	s, err := c.tryStatus(r)
	if err != nil {
		c.t.Fatalf("%v: %v", r, err)
	}
	return s
}

// awaitRunning waits until a replica is running in the cluster's epoch.
func (c *testCluster) awaitRunning(r *replica) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		if s := c.status(r); s.State != "running" || s.Epoch != c.epoch {
			return fmt.Errorf("%v is %q in epoch %d, want running in epoch %d", r, s.State, s.Epoch, c.epoch)
		}
		return nil
	})
}

// check submits an update through every origin, and with a new remote client. Then it compares the streams of all
// replicas, the results of all applications, and every result that a client has received so far.
func (c *testCluster) check() {
	c.t.Helper()
	for _, r := range c.running() {
		c.awaitRunning(r)
	}
	c.submitRemotely()
	last := uint64(0)
	for _, r := range c.origins() {
		got, err := c.submit(within(c.t), r, c.seen.payload())
		if err != nil || got.Epoch != c.epoch {
			c.t.Fatalf("%v: update in epoch %d, want %d: %v", r, got.Epoch, c.epoch, err)
		}
		last = got.Ordinal
	}
	statuses := map[*replica]prime.Status{}
	for _, r := range c.running() {
		c.awaitApplication(r, last)
		statuses[r] = c.status(r)
	}
	for r, s := range statuses {
		c.watch(r, s.Oldest, s.Ordinal)
		last = max(last, s.Ordinal)
	}
	digests, err := c.seen.verify(last)
	must(c.t, err)
	for r, s := range statuses {
		if s.StreamDigest != digests[s.Ordinal] || len(s.Blacklist) > 0 {
			c.t.Fatalf("%v has digest %s at ordinal %d, want %s; blacklist %v", r, s.StreamDigest, s.Ordinal,
				digests[s.Ordinal], s.Blacklist)
		}
	}
	c.t.Logf("%.1f s: %d replicas agree up to ordinal %d, in epoch %d", time.Since(c.began).Seconds(), len(statuses), last,
		c.epoch)
}

// awaitApplication waits until a replica's application has printed a result of an ordinal.
func (c *testCluster) awaitApplication(r *replica, ordinal uint64) {
	c.t.Helper()
	wait.Within(c.t, patience, func() error {
		c.seen.mu.Lock()
		applied := c.seen.applied[fmt.Sprint("r", r.id)]
		c.seen.mu.Unlock()
		if applied < ordinal {
			return fmt.Errorf("the application of %v is at ordinal %d, want %d; the replica is %q", r, applied, ordinal,
				c.status(r).State)
		}
		return nil
	})
}

// watch adds a part of a replica's stream to the observations.
func (c *testCluster) watch(r *replica, first, last uint64) {
	c.t.Helper()
	ctx, complete := within(c.t), errors.New("complete")
	conn, err := control.Dial(ctx, r.dir)
	must(c.t, err)
	defer conn.Close()
	err = conn.Watch(ctx, max(1, first), func(records []app.Record) error {
		for _, record := range records {
			if err := c.seen.addRecord(record); err != nil {
				return err
			}
			if record.Ordinal >= last && record.Index == record.Total {
				return complete
			}
		}
		return nil
	})
	if !errors.Is(err, complete) {
		c.t.Fatalf("%v: %v", r, err)
	}
}

// checkpoint is a replica's newest checkpoint.
type checkpoint struct {
	ordinal, bytes uint64
	digest         operator.Digest
}

// checkCheckpoints submits updates until every running replica has written a new stable checkpoint, and compares them.
func (c *testCluster) checkCheckpoints() {
	c.t.Helper()
	running, origins := c.running(), c.origins()
	before, submitted := c.status(running[0]).Ordinal, 0
	submit := func() uint64 { // at each replica in turn, so that none falls behind
		submitted++
		got, err := c.submit(within(c.t), origins[submitted%len(origins)], c.seen.payload())
		must(c.t, err)
		return got.Ordinal
	}
	for submit() <= before+checkpointOrdinals {
	}
	wait.Within(c.t, patience, func() error {
		submit() // a replica skips a checkpoint while it writes the previous one, so another may be needed
		var want checkpoint
		for i, r := range running {
			got, err := c.newestCheckpoint(r)
			if i == 0 {
				want = got
			}
			if err != nil || got.ordinal <= before || got.ordinal != want.ordinal {
				return fmt.Errorf("%v has a checkpoint at ordinal %d, want one after %d at all replicas: %v", r, got.ordinal,
					before, err)
			}
			if want.digest == (operator.Digest{}) {
				want.digest = got.digest
			}
			if got.bytes != want.bytes || r.answersQuestions() && got.digest != want.digest {
				c.t.Fatalf("checkpoints differ: %v has %+v, want %+v", r, got, want)
			}
		}
		return nil
	})
	c.check()
}

// newestCheckpoint is the checkpoint that a replica wrote last, once it is stable. The digest is zero if the replica
// has no port at which to ask for it.
func (c *testCluster) newestCheckpoint(r *replica) (checkpoint, error) {
	c.t.Helper()
	s := c.status(r).Checkpoints
	newest := checkpoint{ordinal: s.Last, bytes: s.Bytes}
	if s.Stable != s.Last {
		return newest, fmt.Errorf("the stable checkpoint is at ordinal %d", s.Stable)
	}
	if !r.answersQuestions() {
		return newest, nil
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), patience)
	defer cancel()
	address := new(operator.Asker).Address(c.currentConfig().Replicas[r.id-1])
	conn, err := address.Dial(ctx, newKey())
	if err != nil {
		return newest, err
	}
	defer conn.Close()
	report, err := conn.State(ctx)
	if err == nil && report.Newest != s.Last {
		err = fmt.Errorf("it offers the checkpoint at ordinal %d", report.Newest)
	}
	newest.digest = report.Digest
	return newest, err
}
