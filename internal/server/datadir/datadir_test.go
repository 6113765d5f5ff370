package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/engine/membership"
	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/sim/simtest"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func open(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path)
	must(t, err)
	t.Cleanup(func() { d.Close() })
	return d
}

var (
	rewrite = flag.Bool("rewrite", false, "regenerate the table in docs/reference/files.md")
	quiet   = slog.New(slog.DiscardHandler)
)

// TestDataDirectoryPageOmitsNoFiles: the manual's list is generated from Files. It describes the files that need a
// backup or protection, and names the others.
func TestDataDirectoryPageOmitsNoFiles(t *testing.T) {
	const page, head = "../../../docs/reference/files.md", "| file | content |\n|---|---|\n"
	table, others := head, []string{"The replica manages the other files:"}
	for _, f := range Files {
		names := "`" + strings.Join(f.Names, "`, `") + "`"
		last := len(others) - 1
		switch {
		case f.Backup:
			table += fmt.Sprintf("| %s | %s (**back up**) |\n", names, f.Content)
		case f.Holds == UserData || f.Holds == Secrets:
			table += fmt.Sprintf("| %s | %s |\n", names, f.Content)
		case len(others[last])+len(names) > 118:
			others = append(others, names+",")
		default:
			others[last] += " " + names + ","
		}
	}
	table += "\n" + strings.TrimSuffix(strings.Join(others, "\n"), ",") + ".\n"
	got, err := os.ReadFile(page)
	must(t, err)
	before, rest, _ := strings.Cut(string(got), head)
	_, after, _ := strings.Cut(rest, "\n## ")
	if want := before + table + "\n## " + after; *rewrite {
		must(t, os.WriteFile(page, []byte(want), 0o644))
	} else if string(got) != want {
		t.Error("the page is out of date; run go test ./internal/server/datadir -rewrite")
	}
}

// TestUnreadableMarkerDiscardsNoLog: an I/O error at any operation, on the marker or any other file, either fails the
// start or changes none of its conclusions. It leaves no trace.
//
//make:test-slow
func TestUnreadableMarkerDiscardsNoLog(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	m := fullMachine(t)
	want, err := m.facts()
	must(t, err)
	var got string
	m.reads = true
	m.eachFault(ioError, func() { got, err = m.facts() }, func(op memfs.Op) {
		if err == nil && got != want || err != nil && !strings.Contains(err.Error(), syscall.EIO.Error()) ||
			errors.Is(err, dirlock.ErrUsed) || errors.Is(err, recovery.ErrDiffers) {
			t.Errorf("%+v: %v\n got %s\nwant %s", op, err, got, want)
		}
		if got, err := m.facts(); got != want {
			t.Errorf("after %+v: %s, %v", op, got, err)
		}
	})
}

// TestDamagedStateFiles: a flipped bit in any byte of a state file changes no conclusion, or the file is named.
//
//make:gates
func TestDamagedStateFiles(t *testing.T) {
	simtest.NotUnderRace(t)
	m := fullMachine(t)
	want, err := m.facts()
	must(t, err)
	for _, name := range stateFiles {
		path := m.path(name)
		for at := range int64(len(m.Bytes(path))) {
			must(t, m.Damage(path, at))
			if got, err := m.facts(); got != want && !strings.Contains(fmt.Sprint(err), path) {
				t.Errorf("byte %d of %s: %v\n got %s\nwant %s", at, name, err, got, want)
			}
			must(t, m.Damage(path, at))
		}
	}
}

// TestRepair: a start does what the table says of a damaged file.
func TestRepair(t *testing.T) {
	m := fullMachine(t)
	disk := m.FS
	for _, name := range append([]string{"session-2.key", formerFile}, stateFiles...) {
		for _, text := range []string{"", "{", "null", "\x00\xff"} {
			m.use(disk.Clone())
			must(t, vfs.WriteFile(m.path(name), []byte(text), 0o600))
			f, _ := Lookup(name)
			switch p, err := m.start(); {
			case f.Repair == ByOperator && strings.Contains(fmt.Sprint(err), f.Remedy):
			case f.Repair == ByOperator || err != nil || (p.Role == membership.Silent) != (f.Remedy == newKey):
				t.Errorf("%s with %q: %+v, %v", name, text, p, err)
			}
		}
	}
}

// TestRotationSurvivesCrashes interrupts each step of a key rotation at each file operation.
//
//make:gates
func TestRotationSurvivesCrashes(t *testing.T) {
	simtest.NotUnderRace(t)
	m := fullMachine(t)
	var err error
	for _, crash := range m.crashes() {
		m.eachFault(crash, func() { err = m.with(forget) }, func(op memfs.Op) {
			m.PowerLoss(nil)
			m.Restart()
			silent := m.mustStart().Role == membership.Silent
			if err == nil && !silent || silent != (m.Bytes(m.path(EndingFile)) == nil) || m.with(certify) != nil {
				t.Errorf("after %+v (%v): the loss is recorded in part", op, err)
			}
		})
	}
	must(t, errors.Join(m.with(forget), m.with(certify)))
	for _, crash := range m.crashes() {
		m.eachFault(crash, func() { _, _ = m.start() }, func(op memfs.Op) {
			p := m.mustStart()
			m.PowerLoss(nil)
			m.Restart()
			must(t, m.with(func(d *Dir, cfg config.Config) error {
				if p.Role != membership.Signs || !p.Memory(membership.FullCheck, host.Memory{}).New || !d.Begun(3) ||
					cfg.Cluster.Epoch != 3 || d.Former(cfg).Epoch != 2 || d.has(RenewalFile) || d.has(config.NewFile) ||
					strings.Contains(fmt.Sprint(d.names()), dirlock.TempSuffix) {
					t.Errorf("after %+v: %+v, files %v", op, p, d.names())
				}
				return cfg.CheckStarted()
			}))
		})
	}
}

// TestInterruptedCopyLeavesNoFile: a start removes what an interrupted write of cluster.started.toml has left. No later
// write need replace it, because the next epoch also supplies that file.
func TestInterruptedCopyLeavesNoFile(t *testing.T) {
	m := fullMachine(t)
	must(t, m.with(func(d *Dir, _ config.Config) error { return d.remove(config.StartedFile) }))
	for _, crash := range m.crashes() {
		m.eachFault(crash, func() { _ = m.with((*Dir).KeepStarted) }, func(op memfs.Op) {
			must(t, m.with(func(d *Dir, _ config.Config) error {
				err := d.Migrate()
				for _, name := range d.names() {
					if name != config.StartedFile && strings.HasPrefix(name, config.StartedFile) {
						t.Errorf("after %+v: %s is left", op, name)
					}
				}
				return err
			}))
		})
	}
}

// TestOpenSyncsWhatItReads: what a start finds after a kill, in the chain or beside it, survives a power loss.
//
//make:test-slow
func TestOpenSyncsWhatItReads(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	m := fullMachine(t)
	for _, step := range []func(*Dir, config.Config) error{forget, certify} {
		m.eachFault(m.crashes()[1], func() { _ = m.with(step) }, func(op memfs.Op) {
			want, err := m.facts()
			must(t, err)
			m.PowerLoss(nil)
			m.Restart()
			if got, err := m.facts(); got != want {
				t.Errorf("killed at %+v: %v\n got %s\nwant %s", op, err, got, want)
			}
		})
	}
}

// edit rewrites a state file in place and without its checksum, as release 4 writes it.
func (m *machine) edit(name string, changed map[string]json.RawMessage) {
	var members map[string]json.RawMessage
	must(m.T, json.Unmarshal(m.Bytes(m.path(name)), &members))
	delete(members, checksumMember)
	maps.Copy(members, changed)
	text, err := json.Marshal(members)
	must(m.T, errors.Join(err, vfs.WriteFile(m.path(name), text, 0o600)))
	m.SyncAll()
}

// TestMigration: the files of release 4 get checksums and keep their meaning, wherever the first start is interrupted.
//
//make:gates
func TestMigration(t *testing.T) {
	simtest.NotUnderRace(t)
	m := fullMachine(t)
	m.edit(RenewalFile, map[string]json.RawMessage{"born": []byte("0")})
	want, err := m.facts()
	must(t, err)
	for _, name := range stateFiles {
		m.edit(name, nil)
	}
	for _, crash := range m.crashes() {
		m.eachFault(crash, func() { _, _ = m.start() }, func(op memfs.Op) {
			m.mustStart()
			old := slices.IndexFunc(stateFiles, func(name string) bool { return lacksChecksum(m.Bytes(m.path(name))) })
			if got, err := m.facts(); got != want || old >= 0 {
				t.Errorf("after %+v: %v, first old file %d\n got %s\nwant %s", op, err, old, got, want)
			}
		})
	}
}

// TestCopyThatNeedsAKeyStaysOne: neither a migration nor a start that waits for a key hides that a directory is a copy,
// unless its key is never used again.
func TestCopyThatNeedsAKeyStaysOne(t *testing.T) {
	m := newMachine(t)
	m.mustStart()
	m.edit(dirlock.MarkerFile, map[string]json.RawMessage{"born": []byte("-1")})
	for _, loss := range []membership.Loss{{Epoch: 1}, {}} {
		must(t, m.with(func(d *Dir, cfg config.Config) error { return d.RecordLoss(cfg, loss, "a test") }))
		key := m.Bytes(m.path("session-2.key"))
		if loss.Epoch != 0 {
			if m.mustStart(); !bytes.Equal(key, m.Bytes(m.path("session-2.key"))) {
				t.Error("a restart replaces a key that was created after the copy, and that may be certified")
			}
		}
		m.edit(RenewalFile, map[string]json.RawMessage{"born": []byte("-1")})
		m.mustStart()
		d, err := Read(m.cfg.Dir)
		must(t, err)
		if d.Copied() != (loss.Epoch != 0) || bytes.Equal(key, m.Bytes(m.path("session-2.key"))) {
			t.Errorf("%+v: copied %t, or the key of the copy is kept", loss, d.Copied())
		}
	}
}

// TestOtherFormat: a marker in another format is refused, and left unchanged.
func TestOtherFormat(t *testing.T) {
	m := newMachine(t)
	m.mustStart()
	for _, format := range []string{"0", "2", "-1"} {
		m.edit(dirlock.MarkerFile, map[string]json.RawMessage{"format": []byte(format)})
		before := m.Bytes(m.path(dirlock.MarkerFile))
		_, err := m.start()
		if !errors.Is(err, dirlock.ErrUsed) || !strings.Contains(err.Error(), "has format "+format+",") ||
			!bytes.Equal(before, m.Bytes(m.path(dirlock.MarkerFile))) {
			t.Errorf("format %s: %v", format, err)
		}
	}
}

// TestUnwrittenUsageIsRemoved: on a full disk no record stays that would admit any application.
func TestUnwrittenUsageIsRemoved(t *testing.T) {
	m := newMachine(t)
	d := open(t, m.cfg.Dir)
	must(t, d.SetUsage(Usage{First: 1}))
	m.SetHook(func(op memfs.Op) error {
		if op.Grows {
			return syscall.ENOSPC
		}
		return nil
	})
	if err := d.SetUsage(Usage{First: 1, Way: "none"}); err == nil || m.Bytes(m.path(ApplicationFile)) != nil {
		t.Errorf("the record stays: %v", err)
	}
}

// TestRefusedWrites: only the files of the table are written, and only under the lock.
func TestRefusedWrites(t *testing.T) {
	m := newMachine(t)
	d := open(t, m.cfg.Dir)
	if d.Write("unlisted", nil) == nil {
		t.Error("a file that the manual omits was written")
	}
	must(t, d.Close())
	if err := d.Admit(m.cfg, 1); !errors.Is(err, errNotLocked) {
		t.Errorf("after Close: %v", err)
	}
}

// TestOperatorFilesStay: a start removes only its own temporary files.
func TestOperatorFilesStay(t *testing.T) {
	m := newMachine(t)
	for name, stays := range map[string]bool{"node.toml.tmpl": true, "replica.key.tmp": true, "notes.tmp1": true,
		"started.tmp123": false, "session-2.key.tmp0.tmp45": false} {
		must(t, vfs.WriteFile(m.path(name), []byte("text"), 0o600))
		if m.mustStart(); (m.Bytes(m.path(name)) != nil) != stays {
			t.Errorf("%s should stay: %t", name, stays)
		}
	}
}

// TestOldKeysOutlastTheirConfiguration: a running replica that enters the epoch of its new key saves the configuration
// before it removes the old key.
func TestOldKeysOutlastTheirConfiguration(t *testing.T) {
	m := fullMachine(t)
	must(t, m.with(func(d *Dir, cfg config.Config) error {
		must(t, certify(d, cfg))
		next, err := d.Adopt(cfg)
		return errors.Join(err, d.Prepare(next, membership.Plan{FinishRotation: true}, "", quiet))
	}))
	if cfg, err := config.Load(m.cfg.Dir); err != nil || !cfg.Speaks() || m.Bytes(m.path("session-2.key")) != nil {
		t.Errorf("epoch %d, has its key %t: %v", cfg.Cluster.Epoch, cfg.Speaks(), err)
	}
}

// TestLookupsDoNotWaitForTheDisk: at each file operation of a change, the directory and its chain still answer.
func TestLookupsDoNotWaitForTheDisk(t *testing.T) {
	m := fullMachine(t)
	must(t, m.with(func(d *Dir, cfg config.Config) error {
		m.SetHook(func(memfs.Op) error {
			_, err := d.Situation(cfg) // deadlocks if the writer holds a lock that a lookup needs
			return err
		})
		return errors.Join(forget(d, cfg), certify(d, cfg))
	}))
}
