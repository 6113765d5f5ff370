package reconfig_test

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/net/topology"
)

func inEpoch(t testing.TB, epoch uint32) config.Cluster {
	c := cluster(t, 1, 0)
	c.Epoch = epoch
	return c
}

// clusterFile writes a cluster.toml into a new directory.
func clusterFile(t *testing.T, text []byte) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), config.ClusterFile)
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func wantEpoch(t *testing.T, file string, epoch uint32) {
	t.Helper()
	if c, err := config.LoadCluster(file); err != nil || c.Epoch != epoch {
		t.Errorf("%s has epoch %d, want %d: %v", file, c.Epoch, epoch, err)
	}
}

func TestSavedClusterOnlyAdvances(t *testing.T) {
	t.Parallel()
	file := clusterFile(t, inEpoch(t, 1).Encode())
	link := filepath.Join(t.TempDir(), "link.toml")
	if err := errors.Join(os.Symlink(file, link), os.Chmod(file, 0o640)); err != nil {
		t.Fatal(err)
	}
	const last = 9
	var writers sync.WaitGroup
	for epoch := uint32(last); epoch > 1; epoch-- { // each opens the directory itself, so they contend like processes
		writers.Go(func() {
			if err := reconfig.SaveCluster(link, inEpoch(t, epoch), time.Minute); err != nil {
				t.Error(err)
			}
			if c, err := config.LoadCluster(file); err != nil || c.Epoch < epoch {
				t.Errorf("epoch %d after %d was saved: %v", c.Epoch, epoch, err)
			}
		})
	}
	writers.Wait()
	if err := reconfig.SaveCluster(link, inEpoch(t, 2), 0); err != nil {
		t.Error(err)
	}
	wantEpoch(t, file, last)
	entries, _ := os.ReadDir(filepath.Dir(file))
	if info, err := os.Stat(file); err != nil || info.Mode() != 0o640 || len(entries) != 1 {
		t.Errorf("the directory has %v, and the file is %v: %v", entries, info, err)
	}
	if target, _ := os.Readlink(link); target != file {
		t.Error("the link was replaced")
	}
}

// A thousand clients save their files at once, so a save must not parse the listed keys.
func TestSavingCostsLittlePerKey(t *testing.T) {
	const keys = 1000
	c := inEpoch(t, 1)
	c.AnyClient, c.Clients = false, nil
	for range keys {
		public, _, _ := ed25519.GenerateKey(nil)
		c.Clients = append(c.Clients, [32]byte(public))
	}
	file := clusterFile(t, c.Encode())
	allocations := testing.AllocsPerRun(1, func() {
		c.Epoch++
		reconfig.KeepCurrent(file, c, nil, slog.Default())
	})
	wantEpoch(t, file, c.Epoch)
	if allocations > 3*keys {
		t.Errorf("a save has made %v allocations", allocations)
	}
}

func TestManagedClusterFileIsNotSaved(t *testing.T) {
	t.Parallel()
	for _, marker := range []string{config.NodeFile, reconfig.OperatorsFile, topology.FileName} {
		file := clusterFile(t, inEpoch(t, 1).Encode())
		dir, link := filepath.Dir(file), filepath.Join(t.TempDir(), "link.toml")
		if err := errors.Join(os.WriteFile(filepath.Join(dir, marker), nil, 0o600), os.Symlink(file, link)); err != nil {
			t.Fatal(err)
		}
		for _, name := range []string{file, link} {
			if err := reconfig.SaveCluster(name, inEpoch(t, 2), 0); !errors.Is(err, reconfig.ErrManaged) {
				t.Errorf("%s beside %s: %v", name, marker, err)
			}
		}
		var log strings.Builder
		reconfig.KeepCurrent(file, inEpoch(t, 2), nil, slog.New(slog.NewTextHandler(&log, nil)))
		if !strings.Contains(log.String(), "level=INFO") || strings.Contains(log.String(), "level=WARN") {
			t.Errorf("beside %s: %q", marker, &log)
		}
		wantEpoch(t, file, 1)
		own := filepath.Join(dir, "client.toml") // missing, and not managed
		if err := reconfig.SaveCluster(own, inEpoch(t, 2), 0); err != nil {
			t.Error(err)
		}
		wantEpoch(t, own, 2)
	}
}

func TestUnsavedClusterIsOnlyLogged(t *testing.T) {
	t.Parallel()
	other := inEpoch(t, 1)
	other.ID[0]++
	files := map[string]string{
		"another cluster": clusterFile(t, other.Encode()),
		"damaged":         clusterFile(t, []byte("epoch = ")),
		"no directory":    filepath.Join(t.TempDir(), "gone", config.ClusterFile),
		"not a file":      t.TempDir(),
	}
	if os.Geteuid() != 0 {
		files["read-only"] = clusterFile(t, inEpoch(t, 1).Encode())
		dir := filepath.Dir(files["read-only"])
		if err := os.Chmod(dir, 0o500); err != nil {
			t.Fatal(err)
		}
		defer os.Chmod(dir, 0o700)
	}
	for name, file := range files {
		var log strings.Builder
		before, _ := os.ReadFile(file)
		reconfig.KeepCurrent(file, inEpoch(t, 2), nil, slog.New(slog.NewTextHandler(&log, nil)))
		if after, _ := os.ReadFile(file); !bytes.Equal(before, after) || !strings.Contains(log.String(), "level=WARN") {
			t.Errorf("%s: the file was changed, or there is no warning in %q", name, &log)
		}
	}
}

func TestSavingRespectsTheLock(t *testing.T) {
	t.Parallel()
	file := clusterFile(t, inEpoch(t, 1).Encode())
	dir, err := os.Open(filepath.Dir(file))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	if err := syscall.Flock(int(dir.Fd()), syscall.LOCK_EX); err != nil {
		t.Fatal(err)
	}
	if err := reconfig.SaveCluster(file, inEpoch(t, 2), 0); err == nil {
		t.Error("no error while another process holds the lock")
	}
	wantEpoch(t, file, 1)
}

func TestSavedClusterKeepsPastVersions(t *testing.T) {
	t.Parallel()
	const unknown, unsaved = -1, -2
	for _, c := range []struct {
		first    uint32 // epoch
		versions []int  // from that epoch on
		want     []int  // from epoch 1 on, before the last
		spans    int
	}{
		{2, []int{0, 0, 0}, []int{0, 0, 0}, 0},
		{2, []int{0, 1, 1, 0, 0}, []int{0, 0, 1, 1, 0}, 3},
		{2, []int{3, 3, 3}, []int{unknown, 3, 3}, 1},
		{1, []int{0, unsaved, 0}, []int{0, unknown}, 1},
		{1, []int{1, unsaved, 1, 0}, []int{1, unknown, 1}, 2},
	} {
		at := inEpoch(t, c.first)
		at.ApplicationVersion = c.versions[0]
		file := clusterFile(t, at.Encode())
		for _, version := range c.versions[1:] {
			if at.Epoch, at.ApplicationVersion = at.Epoch+1, version; version == unsaved {
				continue
			}
			if err := reconfig.SaveCluster(file, at, 0); err != nil {
				t.Fatal(err)
			}
		}
		past := reconfig.ReadPastVersions(file, at.ID)
		if len(past) != c.spans || reconfig.ReadPastVersions(file, [32]byte{1}) != nil {
			t.Errorf("%v: the file has %v, or they apply to another cluster", c.versions, past)
		}
		for i, want := range c.want {
			if got, known := past.At(uint32(i+1), &at); known != (want != unknown) || known && got != want {
				t.Errorf("%v: epoch %d has version %d (known: %v), want %d", c.versions, i+1, got, known, want)
			}
		}
	}
}
