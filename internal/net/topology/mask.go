package topology

import (
	"errors"
	"iter"
)

// Mask is a way: the directed links that a message may take. Its bytes are what the message carries.
//
// Where a link's bits are depends only on the ids of its nodes, so a mask means the same to nodes with
// different topologies. It ends with the last byte that is not zero.
type Mask string

// Flood is the way over every link that there is.
const Flood Mask = ""

// MaxMask is the size of the longest mask, bytes.
const MaxMask = (MaxNodes*(MaxNodes-1) + 7) / 8

// ParseMask reads the mask of a message, from anybody.
func ParseMask(b []byte) (Mask, error) {
	if len(b) > MaxMask {
		return Flood, errors.New("a mask names nodes that cannot exist")
	}
	if len(b) > 0 && b[len(b)-1] == 0 {
		return Flood, errors.New("a mask ends with a zero")
	}
	return Mask(b), nil
}

// bit is where the directed link between two nodes is. Those of the pair 1, 2 come first, then those of 1, 3
// and 2, 3, then those of 1, 4: a mask is as long as the largest id on it needs.
func bit(from, to int) int {
	a, b := min(from, to), max(from, to)
	pair := (b-1)*(b-2)/2 + a - 1
	if from < to {
		return 2 * pair
	}
	return 2*pair + 1
}

// Has reports whether a message may go from a node to another one directly.
func (m Mask) Has(from, to int) bool {
	if m == Flood {
		return true
	}
	if from < 1 || to < 1 || from == to {
		return false
	}
	i := bit(from, to)
	return i/8 < len(m) && m[i/8]>>(i%8)&1 == 1
}

// Links yields the directed links of a mask, from and to; none for Flood.
func (m Mask) Links() iter.Seq2[int, int] {
	return func(yield func(from, to int) bool) {
		for b := 2; m != Flood && bit(1, b)/8 < len(m); b++ {
			for a := 1; a < b; a++ {
				if m.Has(a, b) && !yield(a, b) || m.Has(b, a) && !yield(b, a) {
					return
				}
			}
		}
	}
}

// Union is every link of both masks.
func (m Mask) Union(other Mask) Mask {
	if m == Flood || other == Flood {
		return Flood
	}
	if len(m) < len(other) {
		m, other = other, m
	}
	b := []byte(m)
	for i := range len(other) {
		b[i] |= other[i]
	}
	return Mask(b)
}

// maskOf makes a mask of directed links.
func maskOf(links [][2]int) Mask {
	var b []byte
	for _, l := range links {
		i := bit(l[0], l[1])
		for i/8 >= len(b) {
			b = append(b, 0)
		}
		b[i/8] |= 1 << (i % 8)
	}
	return Mask(b)
}
