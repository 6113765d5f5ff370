package store

import (
	"slices"

	etcderrors "go.etcd.io/etcd/server/v3/etcdserver/errors"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Limits of requests that come in parts.
const (
	// PartsAtOnce is how many of them one front may have under way. Its oldest gives way to one more: the front may
	// have started again.
	PartsAtOnce = 8

	wholeBytes = 8 << 20     // of one in version 0; only the end of an import has more than RequestBytes
	abandoned  = 60 * second // without a further part, or step of an import, what has come is dropped
)

// partial is the beginning of a request.
type partial struct {
	front      [32]byte
	id, length int64
	last       int64 // when a part came
	bytes      []byte
}

// part takes a part, and executes the request after its last.
func (s *Store) part(c call, r *codec.Reader) Outcome {
	id, length, offset, bytes := r.Int(), r.Int(), r.Int(), r.Bytes()
	if r.End() != nil || length > s.largestWhole() || len(bytes) == 0 || offset < 0 ||
		offset > length-int64(len(bytes)) || length < 0 {
		return Outcome{Err: errNoRequest}
	}
	i := slices.IndexFunc(s.parts, func(p *partial) bool { return p.front == c.front && p.id == id })
	if i < 0 && offset == 0 {
		s.makeRoomForPart(c.front)
		i, s.parts = len(s.parts), append(s.parts, &partial{front: c.front, id: id, length: length})
	}
	if i < 0 || s.parts[i].length != length || int64(len(s.parts[i].bytes)) != offset {
		return Outcome{Err: etcderrors.ErrTooManyRequests} // what came before was dropped
	}
	p := s.parts[i]
	if p.bytes, p.last = append(p.bytes, bytes...), s.now; int64(len(p.bytes)) < length {
		return Outcome{}
	}
	if s.parts = slices.Delete(s.parts, i, i+1); p.bytes[0] == partKind {
		return Outcome{Err: errNoRequest}
	}
	return s.execute(c, p.bytes)
}

// largestWhole is the size of the largest request that may come in parts.
func (s *Store) largestWhole() int64 {
	const overhead = 1 << 10 // of an import's entry
	if s.imported != nil && s.CurrentVersion() > 0 {
		return MaxRequestBytes + overhead
	}
	return int64(max(wholeBytes, s.limits.get().RequestBytes+overhead))
}

func (s *Store) makeRoomForPart(front [32]byte) {
	count := 0
	for i, p := range slices.Backward(s.parts) {
		if p.front == front {
			if count++; count == PartsAtOnce {
				s.parts = slices.Delete(s.parts, i, i+1)
				return
			}
		}
	}
}
