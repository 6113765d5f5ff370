package effect

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/primebft/prime/internal/proto/wire"
)

// State is everything that executing ordinals 1..Ordinal leaves behind in the core, and that executing the next ones needs: equal at
// all correct replicas. It is the core's part of a checkpoint (SRDS 2014; docs/adr/0016-checkpoints.md).
type State struct {
	Ordinal uint64
	Time    int64       // ordered time, Unix nanoseconds
	Vector  wire.Vector // execution vector
	Chain   wire.Digest // see Link
	// Transfers is the ordered time of the last transfer point of each origin, Unix nanoseconds, 0 for none; nil is as many zeros as
	// there are origins.
	Transfers []int64
	Sessions  []byte // canonical encoding of the session table
	// Begins is the epoch that begins with this state, and Change what ended the one before; 0: an epoch goes on.
	Begins uint32
	Change [32]byte
	// Since is zero at a scheduled checkpoint, at the start of an epoch, and before feature.CheckpointSchedule.
	Since Since
}

// Since is the progress since the last scheduled checkpoint, which decides when the next one is due.
type Since struct {
	Ordinals, Bytes uint64
	Time            int64 // ordered time of that checkpoint, or else of the first ordinal that had one
}

// Append appends the canonical encoding of s: version (u8, 1), ordinal, time, number of origins (u8), their positions (u32, u64) and
// transfer points, chain, and what is left is the session table. Numbers are little-endian. If an epoch
// begins with it, the version is 2, and the epoch (u32) and the change come before the chain. Otherwise, if Since is
// not zero, the version is 3, and its three numbers (u64) come there.
func (s *State) Append(b []byte) []byte {
	version := byte(stateVersion)
	if s.Begins != 0 {
		version = firstVersion
	} else if s.Since.Ordinals != 0 {
		version = sinceVersion
	}
	b = append(b, version)
	b = binary.LittleEndian.AppendUint64(b, s.Ordinal)
	b = binary.LittleEndian.AppendUint64(b, uint64(s.Time))
	b = append(b, byte(len(s.Vector)))
	for i, p := range s.Vector {
		b = binary.LittleEndian.AppendUint32(b, p.Incarnation)
		b = binary.LittleEndian.AppendUint64(b, p.Seq)
		at := int64(0)
		if s.Transfers != nil {
			at = s.Transfers[i]
		}
		b = binary.LittleEndian.AppendUint64(b, uint64(at))
	}
	if s.Begins != 0 {
		b = append(binary.LittleEndian.AppendUint32(b, s.Begins), s.Change[:]...)
	}
	if version == sinceVersion {
		for _, number := range [...]uint64{s.Since.Ordinals, s.Since.Bytes, uint64(s.Since.Time)} {
			b = binary.LittleEndian.AppendUint64(b, number)
		}
	}
	b = append(b, s.Chain[:]...)
	return append(b, s.Sessions...)
}

const (
	stateVersion = 1
	firstVersion = 2
	sinceVersion = 3
)

// ParseState reads what Append wrote, of a group of n; 0 is any. Any bytes give a state or an error, a wire.Malformed; the sessions are not
// looked at, and alias b.
func ParseState(b []byte, n int) (*State, error) {
	r := wire.NewReader(b)
	version := r.U8()
	r.Check(version >= stateVersion && version <= sinceVersion, "version of the state")
	s := &State{Ordinal: r.U64(), Time: int64(r.U64())}
	r.Check(s.Ordinal >= 1, "ordinal 0")
	count := int(r.U8())
	// Who is still in the epoch before may have another number of replicas.
	r.Check(n == 0 || count == n || version == firstVersion, "state has not one position per replica")
	if r.Err() != nil {
		return nil, r.Err()
	}
	s.Vector, s.Transfers = make(wire.Vector, count), make([]int64, count)
	for i := range s.Vector {
		p := wire.Position{Incarnation: r.U32(), Seq: r.U64()}
		// A Byzantine replica's summary can make number 0 of an incarnation eligible.
		r.Check(p.Seq == 0 || p.Incarnation != 0, "position")
		s.Vector[i], s.Transfers[i] = p, int64(r.U64())
	}
	if version == firstVersion {
		s.Begins, s.Change = r.U32(), r.Digest()
		r.Check(s.Begins > 1, "no epoch begins")
	}
	if version == sinceVersion {
		s.Since = Since{Ordinals: r.U64(), Bytes: r.U64(), Time: int64(r.U64())}
		r.Check(s.Since.Ordinals >= 1 && s.Since.Ordinals <= s.Ordinal && s.Since.Time <= s.Time, "checkpoint schedule")
	}
	s.Chain = r.Digest()
	s.Sessions = r.Bytes(r.Len())
	if err := r.Err(); err != nil {
		return nil, err
	}
	return s, nil
}

// Link extends the digest of what was executed by one ordinal: when it was ordered, what it made eligible, and the digests of the
// requests that it executed, in order. Equal links at one ordinal prove that the same was executed up to there.
func Link(chain wire.Digest, ordinal uint64, time int64, eligible wire.Vector, requests []wire.Digest) wire.Digest {
	b := make([]byte, 0, 64+12*len(eligible)+len(wire.Digest{})*(1+len(requests)))
	b = append(b, "prime-link-v1\x00"...)
	b = append(b, chain[:]...)
	b = binary.LittleEndian.AppendUint64(b, ordinal)
	b = binary.LittleEndian.AppendUint64(b, uint64(time))
	for _, p := range eligible {
		b = binary.LittleEndian.AppendUint32(b, p.Incarnation)
		b = binary.LittleEndian.AppendUint64(b, p.Seq)
	}
	for i := range requests {
		b = append(b, requests[i][:]...)
	}
	return sha256.Sum256(b)
}

// Stable is a checkpoint with what shows it to others. In Output.Stable Q replicas have it, f+1 correct ones among them, so its state
// can be had whatever others do, and what is before it can be forgotten. In Output.Lacks f+1 have it at least: a correct one vouches
// for it, which is enough to go on from (ADR 16).
type Stable struct {
	Ordinal uint64
	Digest  wire.Digest           // of the whole checkpoint: the core's part, the stream's, and the application's
	Proof   *wire.CheckpointProof // shows it to anybody
}

// Divergence is a checkpoint of this replica's own that f+1 others contradict: one of those is correct.
type Divergence struct {
	Ordinal     uint64
	Own, Others wire.Digest
}
