package snapshot

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/primebft/prime/internal/sim/memfs"
	"github.com/primebft/prime/internal/state/merkle"
)

func TestOpenRemovesOnlyItsOwnFiles(t *testing.T) {
	t.Parallel()
	const ordinal = "00000000000000000010"
	d := memfs.NewDisk(rand.New(rand.NewPCG(1, 1)))
	if _, err := write(mustOpen(t, d, Options{Owner: [32]byte{2}}), 10, []byte("head"), nil); err != nil {
		t.Fatal(err)
	}
	if err := d.Rename("checkpoints/"+completeName(10), "checkpoints/r2.ckpt"); err != nil {
		t.Fatal(err)
	}
	foreign := []string{"notes.txt", "notes.txt.old", "notes.old", "saved.ckpt", "10.ckpt", "a.part", "b.have",
		"c.writing", "._" + ordinal + ".ckpt", ordinal + ".old", ordinal + ".ckpt.part", ordinal + "-copy.ckpt"}
	own := []string{"names.writing", ordinal + ".writing", ordinal + ".ckpt.old", completeName(11),
		ordinal + "-0123456789abcdef.have", partialName(&merkle.Manifest{})}
	for _, name := range slices.Concat(foreign, own) {
		if _, err := d.Create("checkpoints/" + name); err != nil {
			t.Fatal(err)
		}
	}
	mustOpen(t, d, Options{Owner: [32]byte{1}})
	want := append(foreign, "r2.ckpt")
	slices.Sort(want)
	if got, err := d.List("checkpoints"); err != nil || !slices.Equal(got, want) {
		t.Errorf("the directory has %q (%v), want %q", got, err, want)
	}
}
