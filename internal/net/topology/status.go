package topology

import (
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"time"
)

// status is what a node says about its links: those that are not as good as they can be.
type status struct {
	node   int
	number uint64 // of this status of the node; a higher one replaces it
	links  []report
}

// report is what one end of a link says about it.
type report struct {
	peer   int
	weight time.Duration // in whole microseconds; 0: the link is down
}

const (
	domainStatus = "prime-link-status-v1\x00"
	statusHeader = 1 + 8 + 1 // node, number, how many reports
	reportSize   = 1 + 4     // peer, weight in microseconds
	// maxStatus is the size of the largest status, bytes.
	maxStatus = statusHeader + (MaxNodes-1)*reportSize + ed25519.SignatureSize
)

// Errors of statuses that no correct node passes on. If both nodes have the same topology, whoever sends one
// lies.
var (
	errMalformed = errors.New("topology: a malformed link status")
	errForged    = errors.New("topology: a link status that its node has not signed")
)

// encode writes a status and signs it.
func (s *status) encode(network [32]byte, key ed25519.PrivateKey) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{byte(s.node)}, s.number)
	b = append(b, byte(len(s.links)))
	for _, r := range s.links {
		b = binary.LittleEndian.AppendUint32(append(b, byte(r.peer)), uint32(r.weight/time.Microsecond))
	}
	return append(b, ed25519.Sign(key, statusStatement(network, b))...)
}

func statusStatement(network [32]byte, body []byte) []byte {
	return append(append([]byte(domainStatus), network[:]...), body...)
}

// parseStatus reads a status, but for its signature.
func parseStatus(b []byte) (status, error) {
	if len(b) < statusHeader+ed25519.SignatureSize || len(b) > maxStatus {
		return status{}, errMalformed
	}
	s := status{node: int(b[0]), number: binary.LittleEndian.Uint64(b[1:])}
	rest := b[statusHeader : len(b)-ed25519.SignatureSize]
	if len(rest) != int(b[9])*reportSize {
		return status{}, errMalformed
	}
	for ; len(rest) > 0; rest = rest[reportSize:] {
		r := report{int(rest[0]), time.Duration(binary.LittleEndian.Uint32(rest[1:])) * time.Microsecond}
		if r.peer < 1 || r.peer > MaxNodes || r.weight > MaxWeight ||
			len(s.links) > 0 && r.peer <= s.links[len(s.links)-1].peer {
			return status{}, errMalformed
		}
		s.links = append(s.links, r)
	}
	return s, nil
}

// signed reports whether the node has signed the status in b.
func signed(b []byte, network [32]byte, key ed25519.PublicKey) bool {
	body := b[:len(b)-ed25519.SignatureSize]
	return ed25519.Verify(key, statusStatement(network, body), b[len(body):])
}
