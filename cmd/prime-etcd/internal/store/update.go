package store

import (
	"bytes"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// An update is a tag, the front's clock in milliseconds, and any number of items, each a random number and a request.
// The tag keeps it from looking like any of Prime's own updates.
const tag = "etcd\x01"

// UpdateOverhead and ItemOverhead are the most that an update and an item take besides requests.
const (
	UpdateOverhead = len(tag) + 10
	ItemOverhead   = 10 + 5
)

// Request is what a front asks of the state machine, encoded. Its first byte is its kind.
type Request []byte

const (
	etcdKind  = iota + 1 // a pb.InternalRaftRequest
	renewKind            // user, lease
	quotaKind            // user, bytes
	partKind             // number of the whole, its length, offset, bytes
	beginKind            // number of the import
	loadKind             // number of the import, entries
	endKind              // number of the import, metadata
)

// Item is a request with the number by which its front knows the outcome.
type Item struct {
	ID      uint64
	Request Request
}

// Outcome is what a request led to.
type Outcome struct {
	Response proto.Message
	Err      error
}

// EncodeUpdate makes the payload of an update.
func EncodeUpdate(clock time.Time, items []Item) []byte {
	size := UpdateOverhead
	for _, item := range items {
		size += ItemOverhead + len(item.Request)
	}
	w := append(make(codec.Writer, 0, size), tag...)
	w.Int(clock.UnixMilli())
	for _, item := range items {
		w.Int(int64(item.ID))
		w.Bytes(item.Request)
	}
	return w
}

// decodeUpdate reads any payload. The items point into it.
func decodeUpdate(payload []byte) (clock int64, items []Item, err error) {
	rest, ours := bytes.CutPrefix(payload, []byte(tag))
	if !ours {
		return 0, nil, codec.ErrMalformed
	}
	r := codec.NewReader(rest)
	for clock = r.Int(); r.More(); {
		items = append(items, Item{uint64(r.Int()), r.Bytes()})
	}
	return clock, items, r.End()
}

// Etcd is Limits.Etcd with the default limits.
func Etcd(r *pb.InternalRaftRequest) (Request, error) { return DefaultLimits().Etcd(r) }

// Etcd is the request for one of etcd's, whose Header names the user. It leaves out fields that the store does not
// know, which a newer client may have sent.
func (l Limits) Etcd(r *pb.InternalRaftRequest) (Request, error) {
	if err := l.Check(r); err != nil {
		return nil, err
	}
	request, err := proto.MarshalOptions{}.MarshalAppend([]byte{etcdKind}, r)
	if err != nil {
		return nil, err
	}
	s, ok := strip(request[1:])
	if !ok || !s.unknown {
		return request, nil
	}
	known := &pb.InternalRaftRequest{} // encoded again, because strip pads lengths
	if err := decoding.Unmarshal(s.encoded, known); err != nil {
		return nil, err
	}
	return proto.MarshalOptions{}.MarshalAppend(request[:1], known)
}

// Renew is the request that gives a lease its time again. Its response is a pb.LeaseKeepAliveResponse.
func Renew(user string, lease int64) Request { return userRequest(renewKind, user, lease) }

// SetQuota is the request that changes how many bytes the store may have.
func SetQuota(user string, bytes int64) Request { return userRequest(quotaKind, user, bytes) }

func userRequest(kind byte, user string, n int64) Request {
	w := codec.Writer{kind}
	w.Bytes([]byte(user))
	w.Int(n)
	return Request(w)
}

// partOverhead is the most that a part takes besides bytes of the whole.
const partOverhead = 1 + 10 + 3*5

// Parts cuts a request into requests of a size. Each has to be executed before the next is submitted; the outcome of
// the last is that of the whole.
func (r Request) Parts(id uint64, size int) (parts []Request, err error) {
	if size -= partOverhead; size <= 0 {
		return nil, errors.New("the cluster's limits.update_bytes is too small for any request: raise it")
	}
	for offset := 0; offset < len(r); offset += size {
		w := codec.Writer{partKind}
		w.Int(int64(id))
		w.Count(len(r))
		w.Count(offset)
		w.Bytes(r[offset:min(offset+size, len(r))])
		parts = append(parts, Request(w))
	}
	return parts, nil
}
