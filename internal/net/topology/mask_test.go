package topology

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// TestMaskHasRoom: every directed link that can ever exist has a bit of its own.
func TestMaskHasRoom(t *testing.T) {
	t.Parallel()
	seen := map[int]bool{}
	for a := 1; a <= MaxNodes; a++ {
		for b := 1; b <= MaxNodes; b++ {
			if a == b {
				continue
			}
			i := bit(a, b)
			if i < 0 || i >= 8*MaxMask || seen[i] {
				t.Fatalf("%d to %d has bit %d", a, b, i)
			}
			seen[i] = true
		}
	}
}

// TestMaskKeepsLinks: a mask has the links that it was made of, also after a journey, and no others.
func TestMaskKeepsLinks(t *testing.T) {
	t.Parallel()
	id := rapid.IntRange(1, MaxNodes)
	link := rapid.Custom(func(t *rapid.T) [2]int { return [2]int{id.Draw(t, "from"), id.Draw(t, "to")} }).
		Filter(func(l [2]int) bool { return l[0] != l[1] })
	rapid.Check(t, func(t *rapid.T) {
		links := rapid.SliceOfNDistinct(link, 1, 20, rapid.ID[[2]int]).Draw(t, "links")
		half := len(links) / 2
		way, err := ParseMask([]byte(maskOf(links)))
		if err != nil {
			t.Fatal(err)
		}
		if both := maskOf(links[half:]).Union(maskOf(links[:half+1])); both != way {
			t.Fatalf("%x is not %x", both, way)
		}
		var got [][2]int
		for from, to := range way.Links() {
			got = append(got, [2]int{from, to})
		}
		order := func(a, b [2]int) int { return bit(a[0], a[1]) - bit(b[0], b[1]) }
		slices.SortFunc(links, order)
		if !slices.Equal(got, links) {
			t.Fatalf("%v, want %v", got, links)
		}
	})
}

// TestParseMask: what no correct node sends is refused, and what it may send harms nobody.
func TestParseMask(t *testing.T) {
	t.Parallel()
	for _, wrong := range [][]byte{{0}, {1, 0}, make([]byte, MaxMask+1), slices.Repeat([]byte{1}, MaxMask+1)} {
		if _, err := ParseMask(wrong); err == nil {
			t.Errorf("%d bytes that begin with %x are a mask", len(wrong), wrong[0])
		}
	}
	rapid.Check(t, func(t *rapid.T) {
		m, err := ParseMask(rapid.SliceOfN(rapid.Byte(), 0, MaxMask).Draw(t, "bytes"))
		if err != nil {
			return
		}
		for from, to := range m.Links() {
			if from < 1 || from > MaxNodes || to < 1 || to > MaxNodes || from == to || !m.Has(from, to) {
				t.Fatalf("%d to %d", from, to)
			}
		}
	})
	if !Flood.Has(1, 2) || Mask("\x01").Has(2, 1) || Mask("\x01").Has(0, 1) || Mask("\x01").Has(1, 900) {
		t.Error("a mask has a wrong link")
	}
}
