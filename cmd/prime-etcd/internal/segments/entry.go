// Package segments is the backend of etcd's store in Prime: revisions in segments that never change, so that equal
// histories give equal snapshots, and a checkpoint or a start costs what has changed (docs/adr/0052-etcd.md).
package segments

import (
	"cmp"
	"encoding/binary"

	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/primebft/prime/cmd/prime-etcd/internal/codec"
)

// Entry is one change of one key.
type Entry struct {
	mvcc.Revision
	Tombstone              bool // it deletes the key, and has none of the fields after Key
	Key, Value             []byte
	Create, Version, Lease int64
}

// Size is what the entry takes in a segment, and of the quota.
func (e *Entry) Size() int { return rowBytes + len(e.Key) + len(e.Value) }

func compare(a, b mvcc.Revision) int {
	return cmp.Or(cmp.Compare(a.Main, b.Main), cmp.Compare(a.Sub, b.Sub))
}

// The fields of etcd's mvccpb.KeyValue.
const (
	keyField protowire.Number = iota + 1
	createField
	modField
	versionField
	valueField
	leaseField
)

// ParseEntry reads a key and a value of etcd's bucket of revisions. The entry points into value.
func ParseEntry(key, value []byte) (e Entry, err error) {
	const revisionBytes = 17
	if len(key) < revisionBytes || len(key) > revisionBytes+1 || key[8] != '_' || key[0] > 127 || key[9] > 127 {
		return e, codec.ErrMalformed
	}
	e.Revision, e.Tombstone = mvcc.BytesToRev(key), mvcc.IsTombstone(key)
	for len(value) > 0 {
		field, kind, size := protowire.ConsumeField(value)
		if size < 0 {
			return e, codec.ErrMalformed
		}
		content := value[protowire.SizeTag(field):size]
		value = value[size:]
		var number uint64
		if kind == protowire.BytesType {
			content, _ = protowire.ConsumeBytes(content)
		} else {
			number, _ = protowire.ConsumeVarint(content)
		}
		switch field {
		case keyField:
			e.Key = content
		case valueField:
			e.Value = content
		case createField:
			e.Create = int64(number)
		case versionField:
			e.Version = int64(number)
		case leaseField:
			e.Lease = int64(number)
		}
	}
	return e, nil
}

// bucketKey is the entry's key in etcd's bucket of revisions.
func (e *Entry) bucketKey() []byte { return e.appendBucketKey(mvcc.NewRevBytes()[:0]) }

func (e *Entry) appendBucketKey(b []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(b, uint64(e.Main)), '_'), uint64(e.Sub))
	if e.Tombstone {
		b = append(b, 't')
	}
	return b
}

// bucketValue is the entry's value there, byte for byte as etcd writes it, so that hashes are etcd's, too.
func (e *Entry) bucketValue() []byte { return e.appendBucketValue(make([]byte, 0, e.Size()+8)) }

func (e *Entry) appendBucketValue(b []byte) []byte {
	text := func(field protowire.Number, v []byte) {
		if len(v) > 0 {
			b = protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), v)
		}
	}
	number := func(field protowire.Number, v int64) {
		if v != 0 && !e.Tombstone {
			b = protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), uint64(v))
		}
	}
	text(keyField, e.Key)
	number(createField, e.Create)
	number(modField, e.Main)
	number(versionField, e.Version)
	text(valueField, e.Value)
	number(leaseField, e.Lease)
	return b
}

// Encode appends the entry.
func (e *Entry) Encode(w *codec.Writer) {
	w.Int(e.Main)
	w.Int(e.Sub)
	w.Bool(e.Tombstone)
	w.Bytes(e.Key)
	if !e.Tombstone {
		w.Bytes(e.Value)
		w.Int(e.Create)
		w.Int(e.Version)
		w.Int(e.Lease)
	}
}

// DecodeEntry reads what Encode wrote.
func DecodeEntry(r *codec.Reader) (e Entry) {
	e.Main, e.Sub, e.Tombstone, e.Key = r.Int(), r.Int(), r.Bool(), r.Bytes()
	if !e.Tombstone {
		e.Value, e.Create, e.Version, e.Lease = r.Bytes(), r.Int(), r.Int(), r.Int()
	}
	return e
}
