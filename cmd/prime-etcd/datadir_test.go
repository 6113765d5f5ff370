package main

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// frontendDirectory creates the configuration directory of a frontend of a new cluster.
func frontendDirectory(t *testing.T) string {
	public, _, _ := ed25519.GenerateKey(nil)
	keys, root := [][32]byte{[32]byte(public)}, filepath.Join(t.TempDir(), "c")
	c := config.Cluster{Name: "test", Auth: config.AuthClient, NoReplicaUpdates: true, Limits: config.DefaultLimits(),
		Clients: keys, Readers: keys,
		Replicas: []config.Replica{{ID: 1, PeerAddress: "127.0.0.1:1", ClientAddress: "127.0.0.1:2"}}}
	c, err := config.Create(root, c, config.Local())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.Rename(filepath.Join(root, "r1", config.KeyFile), filepath.Join(dir, keyFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, config.ClusterFile), c.Encode(), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestDataDirectory(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	flags := frontFlag{Dir: frontendDirectory(t), DataDir: filepath.Join(t.TempDir(), "new", "data")}
	open := func() *folder {
		t.Helper()
		f, err := flags.open(log)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	refused := func(flags frontFlag, want string) {
		t.Helper()
		if _, err := flags.open(log); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	f := open()
	refused(flags, "in use")
	refused(frontFlag{Dir: flags.Dir, DataDir: t.TempDir()}, "its own key")
	other := frontendDirectory(t)
	refused(frontFlag{Dir: flags.Dir, DataDir: other}, "not a frontend's data directory")
	if err := os.Mkdir(filepath.Join(other, followerDirectory), 0o700); err != nil {
		t.Fatal(err)
	}
	refused(frontFlag{Dir: flags.Dir, DataDir: other}, keyFile)
	next := f.cfg.Cluster
	next.Epoch++
	reconfig.KeepCurrent(f.cfg.ClusterFile, next, nil, log)
	f.close()

	f = open()
	f.close()
	provided, err := config.LoadCluster(filepath.Join(flags.Dir, config.ClusterFile))
	files, _ := os.ReadDir(flags.Dir)
	if f.cfg.Cluster.Epoch != 2 || err != nil || provided.Epoch != 1 || len(files) != 2 {
		t.Errorf("the frontend restarts in epoch %d; --dir has epoch %d and %v: %v", f.cfg.Cluster.Epoch, provided.Epoch,
			files, err)
	}

	saved := filepath.Join(flags.DataDir, config.ClusterFile)
	if os.Geteuid() == 0 && os.Chown(saved, 4711, 0) == nil {
		refused(flags, "another user")
		_ = os.Chown(saved, 0, 0) // the next start fails otherwise
	}
	for _, path := range []string{flags.DataDir, saved} {
		if err := os.Chmod(path, 0o777); err != nil {
			t.Fatal(err)
		}
		refused(flags, path+" decides which replicas the frontend trusts, but all users")
		_ = os.Chmod(path, 0o770) // as with fsGroup; the next start fails otherwise
	}
	if err := errors.Join(os.Rename(saved, saved+".real"), os.Symlink(saved+".real", saved)); err != nil {
		t.Fatal(err)
	}
	refused(flags, "remove it")
	_ = os.Rename(saved+".real", saved) // likewise

	flags.Dir = frontendDirectory(t) // as after a restore
	f = open()
	if f.close(); f.cfg.Cluster.ID == next.ID {
		t.Error("the saved configuration of another cluster is used")
	}
	next.ID, next.Replicas = f.cfg.Cluster.ID, f.cfg.Cluster.Replicas
	reconfig.KeepCurrent(f.cfg.ClusterFile, next, nil, log)
	f = open()
	if f.close(); f.cfg.Cluster.Digest() != next.Digest() {
		t.Error("the restored cluster's next configuration was not saved")
	}
}

// The setting of the provided file also applies to a later epoch in --data-dir.
func TestForwardedAddressesAreCopied(t *testing.T) {
	const setting = "\nlocal_clients = \"127.0.0.1:3\""
	provided := filepath.Join(frontendDirectory(t), config.ClusterFile)
	text, err := os.ReadFile(provided)
	if err == nil {
		err = os.WriteFile(provided, []byte(strings.Replace(string(text), `:2"`, `:2"`+setting, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	flags := frontFlag{Dir: filepath.Join(t.TempDir(), "front"), DataDir: t.TempDir()}
	var out strings.Builder
	keygen := []string{"keygen", "--dir", flags.Dir, "--cluster", provided}
	if code := run(t.Context(), keygen, nil, &out, &out); code != 0 {
		t.Fatalf("exit %d: %s", code, &out)
	}
	for i := range 2 {
		f, err := flags.open(slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		f.close()
		c := f.cfg.Cluster
		if c.Epoch != uint32(i+1) || c.Replicas[0].LocalAddress != "127.0.0.1:3" {
			t.Fatalf("start %d: epoch %d, with %+v", i+1, c.Epoch, c.Replicas[0])
		}
		c.Epoch++
		if err := os.WriteFile(f.cfg.ClusterFile, c.Encode(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// A command that lacks the --data-dir of a running frontend names that flag.
func TestQuotaWithoutTheDataDirectory(t *testing.T) {
	flags := frontFlag{Dir: frontendDirectory(t), DataDir: filepath.Join(t.TempDir(), "data")}
	f, err := flags.open(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer f.close()
	var out strings.Builder
	code := run(t.Context(), []string{"quota", "1GiB", "--dir", flags.Dir}, nil, &out, &out)
	if code != 1 || !strings.Contains(out.String(), "with the frontend's --data-dir") {
		t.Errorf("exit %d: %s", code, &out)
	}
}

// If the saved configuration cannot be replaced, the file that stands in for it is read, with the same checks.
func TestSavedConfigurationWithAStandIn(t *testing.T) {
	flags := frontFlag{Dir: frontendDirectory(t), DataDir: t.TempDir()}
	provided, err := config.LoadCluster(filepath.Join(flags.Dir, config.ClusterFile))
	if err != nil {
		t.Fatal(err)
	}
	file, next, digest := filepath.Join(flags.DataDir, config.ClusterFile), provided, sha256.Sum256(provided.Encode())
	standIn := fmt.Sprintf("%s.instead-of-%x", file, digest[:8])
	next.Epoch++
	err = errors.Join(os.WriteFile(file, provided.Encode(), 0o600), os.WriteFile(standIn, next.Encode(), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := flags.newerCluster(provided, file); err != nil || got.Epoch != next.Epoch {
		t.Errorf("the frontend starts in epoch %d: %v", got.Epoch, err)
	}
	if err := os.Chmod(standIn, 0o666); err != nil {
		t.Fatal(err)
	}
	if _, err := flags.newerCluster(provided, file); err == nil || !strings.Contains(err.Error(), standIn+" decides") {
		t.Errorf("a stand-in that all users can write to: %v", err)
	}
}
