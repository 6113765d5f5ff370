package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/addressbook"
	"github.com/primebft/prime/internal/conf/peerinfo"
	"github.com/primebft/prime/internal/proto/group"
)

// elsewhere returns a configuration with other client addresses, which the tests do not dial.
func elsewhere(c config.Cluster) config.Cluster {
	c.Replicas = slices.Clone(c.Replicas)
	for i := range c.Replicas {
		c.Replicas[i].ClientAddress = fmt.Sprint("127.0.0.1:", 17690+i)
	}
	return c
}

func TestReplicaFilesGetAnnouncedAddresses(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	dir := filepath.Join(t.TempDir(), "r2")
	r, _, err := config.Keygen(dir, config.Addresses(2, config.BasePort, config.Host{Host: "127.0.0.1"}))
	if err != nil {
		t.Fatal(err)
	}
	announced := c.now()
	announced.Epoch, announced.Replicas[1] = 2, r
	book := addressbook.New(elsewhere(announced), nil)
	book.Enter(announced, true)
	given, own := c.path(config.ClusterFile), filepath.Join(dir, config.ClusterFile)
	for _, step := range [][]string{{given, "join", "--running", given, "--app=echo", "--preset=lan"}, {own, "recover"}} {
		if err := os.WriteFile(step[0], book.Rewrite(announced.Encode()), 0o600); err != nil {
			t.Fatal(err)
		}
		must(t, append(step[1:], "--dir", dir)...)
		if text, err := os.ReadFile(own); !bytes.Equal(text, announced.Encode()) {
			t.Errorf("prime %s left local addresses (error: %v):\n%s", step[1], err, text)
		}
	}
}

func TestForwardedCommandsAfterAChange(t *testing.T) {
	t.Parallel()
	c := serveChangeable(t, group.MustNew(1, 0))
	own, announced := c.now(), elsewhere(c.now())
	book := addressbook.New(own, nil)
	book.Enter(announced, true)
	for _, s := range c.seats {
		s.runs = announced
	}
	for _, step := range []struct {
		file []byte
		args []string
	}{
		{book.Rewrite(announced.Encode()), append(c.words(), "name=other")},
		{own.Encode(), []string{"change", "log", "--dir", c.dir}},
	} {
		if err := os.WriteFile(c.path(config.ClusterFile), step.file, 0o600); err != nil {
			t.Fatal(err)
		}
		if r := command(step.args...); r.code != exitDone {
			t.Fatalf("%v: exit %d: %s", step.args, r.code, r.err)
		}
	}
	if o := decode[overview](t, command("status", "--dir", c.dir, "--json").out); o.Answering != 4 || o.Epoch != 2 {
		t.Errorf("%d replicas respond in epoch %d", o.Answering, o.Epoch)
	}
}

// Replicas of 1.5.0 report the hashes of their addresses, but not their configuration.
func TestChangeRefusesAnAddressThatNoReplicaHas(t *testing.T) {
	t.Parallel()
	for differing, refused := range map[int]bool{3: false, 4: true} {
		c := serveChangeable(t, group.MustNew(1, 0))
		own, other := c.now(), elsewhere(c.now())
		for i, s := range c.seats {
			if s.addresses = peerinfo.HashAddresses(&own); i < differing {
				s.addresses = peerinfo.HashAddresses(&other)
			}
		}
		r := c.change("name=other", "--dry-run")
		if (r.code != exitDone) != refused || strings.Contains(r.err, "do not have the address") != refused {
			t.Errorf("%d replicas differ: exit %d: %s", differing, r.code, r.err)
		}
	}
}
