package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/apply/recovery"
	"github.com/primebft/prime/internal/server/datadir"
)

// TestRecoverAgain: where the note of a renewal cannot be used, the command that its error names makes a new one.
func TestRecoverAgain(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	replica := filepath.Join(dir, "r1")
	note := filepath.Join(replica, datadir.RenewalFile)
	for _, bad := range []string{"", `{"session":`, `{"why":"nobody knows","session":"ab"}`} {
		if err := os.WriteFile(note, []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		must(t, "recover", "--dir", replica)
		text, err := os.ReadFile(note)
		if now := decode[struct{ Session string }](t, string(text)); err != nil || len(now.Session) != 64 {
			t.Errorf("%q became %q, %v", bad, text, err)
		}
	}
}

// TestRecoverSharesOutlive: whoever cleans a replica of a cluster with key shares hears that its share stays the same.
func TestRecoverSharesOutlive(t *testing.T) {
	t.Parallel()
	for proof, warns := range map[string]bool{"list": false, "bls": true} {
		dir := filepath.Join(t.TempDir(), proof)
		must(t, "init", "--dir", dir, "--proof", proof)
		said := must(t, "recover", "--dir", filepath.Join(dir, "r1"))
		if strings.Contains(said, "prime change proof=list") != warns {
			t.Errorf("proof = %q: it says %q", proof, said)
		}
	}
}

// TestRecoverOnlyReplica: the replica would wait forever for peers, so the command refuses and changes nothing.
func TestRecoverOnlyReplica(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	if r := command("init", "--dir", dir, "--f", "0"); r.code != exitDone {
		t.Fatal(r.err)
	}
	replica := filepath.Join(dir, "r1")
	if r := command("recover", "--dir", replica); r.code != exitUsage || !strings.Contains(r.err, "prime restore") {
		t.Errorf("exit code %d: %s", r.code, r.err)
	}
	if _, err := os.Stat(filepath.Join(replica, datadir.RenewalFile)); err == nil {
		t.Error("a key rotation is pending")
	}
}

// Overlapping recoveries can destroy the quorum.
func TestRecoverSaysToWait(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	for _, text := range []string{new(recoverCmd).Help(), must(t, "recover", "--dir", filepath.Join(dir, "r1"))} {
		if !strings.Contains(text, "one replica at a time") {
			t.Errorf("no warning in %q", text)
		}
	}
}

// TestRecoverApplicationChecksInput: the command changes nothing unless the replica can get its peers' state.
func TestRecoverApplicationChecksInput(t *testing.T) {
	t.Parallel()
	for want, prepare := range map[string]func(*datadir.Dir, config.Config) error{
		"no durable replica has run": func(*datadir.Dir, config.Config) error { return nil },
		"no other replica has it":    func(d *datadir.Dir, cfg config.Config) error { return d.Mark(cfg, 1) },
		"has no snapshots": func(d *datadir.Dir, cfg config.Config) error {
			return errors.Join(d.Mark(cfg, 1), d.SetUsage(datadir.Usage{First: 1, Way: "own"}))
		},
		"": func(d *datadir.Dir, cfg config.Config) error {
			return errors.Join(d.Mark(cfg, 1), d.Write(recovery.DownFile, nil))
		},
	} {
		dir, f := filepath.Join(t.TempDir(), "c"), "1"
		if want == "no other replica has it" {
			f = "0"
		}
		command("init", "--dir", dir, "--f", f)
		replica := filepath.Join(dir, "r1")
		cfg, err := config.Load(replica)
		if err != nil {
			t.Fatal(err)
		}
		d, err := datadir.Open(replica)
		if err != nil {
			t.Fatal(err)
		}
		if r := command("recover", "--dir", replica, "--application"); r.code == exitDone {
			t.Error("the command has changed a locked directory")
		}
		if err := errors.Join(prepare(d, cfg), d.Write(datadir.ResultsFile, nil), d.Close()); err != nil {
			t.Fatal(err)
		}
		if r := command("recover", "--dir", replica, "--application", "--device", "/dev/null"); r.code != exitUsage {
			t.Errorf("with --device: exit code %d", r.code)
		}
		r := command("recover", "--dir", replica, "--application", "--json")
		_, m, err := recovery.Load(replica, nil)
		if done := want == ""; err != nil || (r.code == exitDone) != done || m.Stops() != done ||
			!strings.Contains(r.err, want) || done && !decode[recovered](t, r.out).Application {
			t.Errorf("%q: exit code %d, %s; the verdict is %v, %v", want, r.code, r.err, m.Verdict(), err)
		}
		if _, err := os.Stat(filepath.Join(replica, datadir.RenewalFile)); err == nil {
			t.Errorf("%q: a key rotation is pending", want)
		}
		if kept := exists(replica, datadir.ResultsFile); kept != (want != "") {
			t.Errorf("%q: the checksums of results are kept: %t", want, kept)
		}
	}
}

// A directory without a log has nothing to offer, and an earlier prime recover stays in force there.
func TestSurvivorNeedsLog(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "c")
	must(t, "init", "--dir", dir)
	replica := filepath.Join(dir, "r1")
	must(t, "recover", "--dir", replica)
	loss := func() datadir.Loss {
		text, _ := os.ReadFile(filepath.Join(replica, datadir.RenewalFile))
		return decode[datadir.Loss](t, string(text))
	}
	wantResult(t, command("recover", "--dir", replica, "--survivor"), exitUsage, "no write-ahead log of epoch 1")
	if l := loss(); !l.RetiresKey() {
		t.Errorf("the refused command left %+v", l)
	}
	if err := os.Mkdir(filepath.Join(replica, datadir.LogDir), 0o700); err != nil {
		t.Fatal(err)
	}
	said := must(t, "recover", "--dir", replica, "--survivor")
	if l := loss(); !l.Survivor || !strings.Contains(said, "prime change --survivors") {
		t.Errorf("the command left %+v, and printed %q", l, said)
	}
	must(t, "recover", "--dir", replica)
	if l := loss(); l.Survivor || !l.RetiresKey() {
		t.Errorf("prime recover left %+v", l)
	}
}
