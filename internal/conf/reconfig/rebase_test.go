package reconfig_test

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// changeFile is a change that alice has signed, and that can be rebased. edit may be nil.
func changeFile(t testing.TB, base config.Cluster, edit func([]config.Replica)) *reconfig.Document {
	c := next(base)
	if c.Next.Replicas = slices.Clone(base.Replicas); edit != nil {
		edit(c.Next.Replicas)
	}
	c.AllowRebase(&base)
	return document(t, c, "alice")
}

// rotated is the configuration after a key rotation.
func rotated(t testing.TB, running config.Cluster, id int) config.Cluster {
	t.Helper()
	c, err := reconfig.Renewed(running, id, public(fmt.Sprint("session", running.Epoch)))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func rebased(t testing.TB, d *reconfig.Document, running config.Cluster) *reconfig.Document {
	t.Helper()
	d, err := d.Rebase(&running)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// A 71-hour-old file replaces r1, which rotates both keys every ten minutes. It also renumbers r2, which rotates once.
func TestOldFileReplacesARotatingReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("long test: make test-all runs it")
	}
	t.Parallel()
	for _, size := range [][2]int{{1, 0}, {1, 1}, {2, 0}} {
		base, who := rotated(t, cluster(t, size[0], size[1]), 3), operators(1, "alice")
		file := changeFile(t, base, func(r []config.Replica) { r[0].PublicKey, r[1].PublicKey = public("r2"), public("new") })
		start := rotated(t, base, 2)
		running, sign := start, permanent(key("r1"))
		var chain []*reconfig.Document
		for range 71 * 6 {
			identity, consent := device(t)
			d, err := reconfig.NewMove(running, who, 1, session(t), sign, identity, consent)
			if err != nil {
				t.Fatal(err)
			}
			chain, running, sign = append(chain, d), d.Change.Next, consent
		}
		d, err := reconfig.ParseSigned(rebased(t, file, running).Encode(), who)
		if err == nil {
			err = d.CheckVote(running, who)
		}
		if err != nil || !d.Change.Until.Equal(until) || !bytes.Equal(d.Original().Encode(), file.Encode()) {
			t.Fatalf("%v: %v", size, err)
		}
		last, _, err := reconfig.Follow(start, who, append(chain, d))
		if r := last.Replicas; err != nil || !r[0].PublicKey.Equal(start.Replicas[1].PublicKey) ||
			!r[1].PublicKey.Equal(public("new")) || len(r[0].DeviceKey)+len(r[1].DeviceKey)+len(r[1].Identity) > 0 {
			t.Errorf("%v: %v, %+v", size, err, r)
		}
	}
}

// Parsing derives the text of a rebased document again, so that text must never change. Do not update the file.
func TestStoredRebasedDocument(t *testing.T) {
	text, err := os.ReadFile("testdata/rebased.json")
	if err == nil {
		_, err = reconfig.ParseSigned(text, operators(1, "alice"))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestRebaseRefusals(t *testing.T) {
	t.Parallel()
	base, who := cluster(t, 1, 0), operators(1, "alice")
	file, running := changeFile(t, base, nil), rotated(t, base, 2)
	good := rebased(t, file, running)
	if err := good.Check(running, who); err != nil || len(good.Signers()) != 1 {
		t.Fatal(err)
	}
	undo := next(good.Change.Next)
	undo.Next.Limits = base.Limits
	undone := rotated(t, document(t, undo).Change.Next, 1)
	named(t, "replay", rebased(t, file, undone).Check(undone, who), "series: ")
	named(t, "own base", rebased(t, file, base).Check(base, who), "original.epoch: ")
	_, err := document(t, next(base), "alice").Rebase(&running)
	named(t, "no series", err, "original: ")

	hex := func(b []byte) string { return fmt.Sprintf("%x", b) }
	for _, x := range []struct{ old, new, want string }{
		{hex(running.Replicas[1].PublicKey), hex(public("intruder")), "next.replica: "},
		{hex(public("r3")), hex(public("intruder")), "next: "},
		{"127.0.0.1:7100", "127.0.0.1:7190", "next: "},
		{"# The replicas, by", "#", "next: "},
		{"# The replicas, by", strings.Repeat("#", 65<<10), "much longer"},
		{until.Format(time.DateOnly), "2040-01-01", "does not match"},
		{`"series": "` + hex(file.Change.Series[:]), `"series": "` + hex(undone.RotatedFrom[:]), "does not match"},
	} {
		d, err := reconfig.ParseSigned(reconfig.Rehashed(bytes.Replace(good.Encode(), []byte(x.old), []byte(x.new), 1)), who)
		if err == nil {
			err = d.Check(running, who)
		}
		named(t, x.old, err, x.want)
	}

	earlier := base
	earlier.Rules = 7
	resetsKey := changeFile(t, running, func(r []config.Replica) { r[1] = base.Replicas[1] })
	for _, text := range [][]byte{resetsKey.Encode(), changeFile(t, earlier, nil).Encode(),
		rotated(t, earlier, 1).Encode()} {
		for _, word := range []string{`"series"`, `"original"`, `"version": 4`, "rotated_from"} {
			if bytes.Contains(text, []byte(word)) {
				t.Errorf("%s in\n%s", word, text)
			}
		}
	}
}
