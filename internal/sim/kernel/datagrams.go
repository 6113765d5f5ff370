package kernel

import (
	"github.com/primebft/prime/internal/net/datagram"
	"github.com/primebft/prime/internal/proto/wire"
)

// DatagramClasses is how many classes go over datagrams between real replicas, the most urgent ones.
const DatagramClasses = int(wire.Recon)

// TagSize is how many bytes of a message say which one it is.
const TagSize = 8

// Endpoint is how one replica sends and receives over emulated links: an end of a link of package datagram for each
// other replica and class, and, for what is too large for those or comes before they work, frames of a TLS stream,
// which are delayed and never lost.
type Endpoint struct {
	// by the other's index and class less one, and then that of BOUNDED messages that yield; nil for itself
	Lines [][]*datagram.Link
	Sent  []*Event // by tag; nil if it has arrived, or never will
	Spare []byte
}

// LineOf is the index in lines of a class.
func LineOf(class wire.Class, yields bool) int {
	if yields && class == wire.Bounded {
		return DatagramClasses
	}
	return int(class) - 1
}

// ClassOf is the class of a line, and whether what is on it yields.
func ClassOf(line int) (class wire.Class, yields bool) {
	if line == DatagramClasses {
		return wire.Bounded, true
	}
	return wire.Class(line + 1), false
}

func NewEndpoint(self, n int) Endpoint {
	p := Endpoint{Lines: make([][]*datagram.Link, n), Spare: make([]byte, 0, datagram.BodySize)}
	for other := range n {
		if other == self {
			continue
		}
		shared := datagram.NewShared(0)
		for c := range DatagramClasses + 1 {
			class, _ := ClassOf(c)
			o := datagram.Options{Class: class, Secret: [16]byte{byte(self), byte(other), byte(c)}, Shared: shared}
			p.Lines[other] = append(p.Lines[other], datagram.New(0, o))
		}
	}
	return p
}
