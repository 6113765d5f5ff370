package database

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/primebft/prime"
	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/lab/proctest"
	"github.com/primebft/prime/internal/lab/wait"
	"github.com/primebft/prime/test/database/kv"
)

// The environment of a test binary that runs as a replica.
const (
	childDir  = "PRIME_TEST_REPLICA" // its data directory
	childKill = "PRIME_TEST_KILL"    // "POINT:N" kills the process when it passes a point for the Nth time
)

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir == "" {
		os.Exit(m.Run())
	} else if err := child(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// The text expand stands for one of the size expanded, so that a large state needs little traffic.
const (
	expand   = "*"
	expanded = 512 << 10
)

// text is the value that one update appends. It has one full stop.
func text(size int) []byte { return append(bytes.Repeat([]byte{'x'}, size-1), '.') }

// probe is a store that counts calls, and reports the points that it passes.
type probe struct {
	kv.Store
	at                        func(point string) error
	clears, restores, updates atomic.Int64
	restored                  bool // the last call was Restore
}

func (p *probe) pass(point string) error {
	if p.at == nil {
		return nil
	}
	return p.at(point)
}

func (p *probe) Apply(batch []app.Record, position []byte) ([][]byte, error) {
	before, after := "before-apply", "after-apply"
	if p.restored {
		before, after = "after-restore", "after-position"
	} else if len(batch) == 0 {
		before, after = "before-invalidation", "after-invalidation"
	}
	p.restored = false
	if err := p.pass(before); err != nil {
		return nil, err
	}
	batch = slices.Clone(batch)
	for i, r := range batch {
		if head, large := bytes.CutSuffix(r.Payload, []byte(expand)); large {
			batch[i].Payload = slices.Concat(head, text(expanded))
		}
	}
	results, err := p.Store.Apply(batch, position)
	if err != nil {
		return nil, err
	}
	for _, r := range batch {
		if r.Update() {
			p.updates.Add(1)
		}
	}
	return results, p.pass(after)
}

func (p *probe) Clear() error {
	p.clears.Add(1)
	if err := p.Store.Clear(); err != nil {
		return err
	}
	return p.pass("after-clear")
}

func (p *probe) Restore(from io.Reader) error {
	p.restores.Add(1)
	p.restored = true
	return p.Store.Restore(io.TeeReader(from, point{p, "in-restore"}))
}

func (p *probe) Snapshot() (app.Snapshot, error) {
	s, err := p.Store.Snapshot()
	return probed{s, p}, err
}

type probed struct {
	app.Snapshot
	p *probe
}

func (s probed) WriteTo(to io.Writer) (int64, error) {
	return s.Snapshot.WriteTo(io.MultiWriter(to, point{s.p, "in-snapshot"}))
}

// point is a writer that passes a point at each write.
type point struct {
	p    *probe
	name string
}

func (w point) Write(b []byte) (int, error) { return len(b), w.p.pass(w.name) }

// report is the state of a replica process after a barrier.
type report struct {
	Clears, Restores, Updates int64  // calls and applied updates in this process
	Start                     uint64 // ordinal of the checkpoint from which the process started
	Census                    census
}

// child runs a replica, and writes a report for each line of input. It ends with its input.
func child(dir string) error {
	store, err := kv.Open(dir + ".db")
	if err != nil {
		return err
	}
	name, count, _ := strings.Cut(os.Getenv(childKill), ":")
	nth, _ := strconv.ParseInt(count, 10, 64)
	var passed atomic.Int64
	p := &probe{Store: store, at: func(point string) error {
		if point == name && passed.Add(1) == nth {
			self, _ := os.FindProcess(os.Getpid())
			_ = self.Kill()
			select {}
		}
		return nil
	}}
	cfg, err := prime.LoadConfig(dir)
	if err != nil {
		return err
	}
	r, err := prime.Open(cfg, app.Durable(p), prime.WithLogger(slog.Default()))
	if err != nil {
		return err
	}
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		if err := r.Barrier(context.Background()); err != nil {
			return err
		}
		out := report{Clears: p.clears.Load(), Restores: p.restores.Load(), Updates: p.updates.Load()}
		if start := r.Status().Storage.Start; start != nil {
			out.Start = start.Ordinal
		}
		_ = wait.Poll(context.Background(), func() error { // the parent has the timeout
			if in.Text() == "checkpoint" && r.Status().Checkpoints.Made == 0 {
				return errors.New("no checkpoint")
			}
			return nil
		})
		if in.Text() == "census" {
			out.Census = takeCensus(store)
		}
		if err := json.NewEncoder(os.Stdout).Encode(out); err != nil {
			return err
		}
	}
	return nil
}

// startProcess starts the replica of a data directory. kill is the value of childKill.
func startProcess(t *testing.T, dir, kill string) *proctest.Process {
	t.Helper()
	cmd := exec.Command(os.Args[0], filepath.Base(dir)) // the argument names the process in failure messages
	cmd.Env = append(os.Environ(), childDir+"="+dir, childKill+"="+kill)
	p := proctest.Start(t, cmd)
	p.Timeout = patience
	return p
}

// killed reports whether a replica has ended, and fails the test unless a signal ended it.
func (k *killer) killed(id int) bool {
	k.t.Helper()
	p := k.replicas[id]
	if p.Running() {
		return false
	}
	if p.Cmd.ProcessState.Exited() {
		k.t.Fatalf("the replica has ended by itself: %v", p.Cmd.ProcessState)
	}
	return true
}

// ask returns a replica's report. The command "census" also reads the whole database, and "checkpoint" first waits
// until the process has written one.
func (k *killer) ask(id int, command string) (r report) {
	k.t.Helper()
	p := k.replicas[id]
	seen := len(p.Lines())
	_, err := fmt.Fprintln(p.Stdin, command)
	must(k.t, err)
	isReport := func(line string) bool { return strings.HasPrefix(line, "{") } // the others are log lines
	lines := p.WaitLines("a report", func(all []string) bool { return slices.ContainsFunc(all[seen:], isReport) })
	lines = lines[seen:]
	must(k.t, json.Unmarshal([]byte(lines[slices.IndexFunc(lines, isReport)]), &r))
	return r
}
