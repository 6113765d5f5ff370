package store

import (
	"encoding/binary"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var errUnknownField = status.Error(codes.InvalidArgument, "prime-etcd: nothing was written: the ordered request has "+
	"a field that this store version does not know; run a frontend that matches the cluster's store version")

// knownFields lists, for each message in an ordered request, the field numbers of etcd 3.7. The store executes these
// and no others, even if a later release of etcd's packages defines more. A new field needs a new store version.
var knownFields = map[protoreflect.Name][]protowire.Number{
	"InternalRaftRequest": {1, 3, 4, 5, 6, 7, 8, 9, 10, 11, 100, 1000, 1011, 1012, 1013, 1100, 1101, 1102, 1103, 1104,
		1105, 1106, 1107, 1200, 1201, 1202, 1203, 1204, 1300, 1301, 1302, 9900},
	"RequestHeader": {1, 2, 3},

	"RangeRequest": {1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13}, "PutRequest": {1, 2, 3, 4, 5, 6},
	"DeleteRangeRequest": {1, 2, 3}, "TxnRequest": {1, 2, 3}, "Compare": {1, 2, 3, 4, 5, 6, 7, 8, 64},
	"RequestOp": {1, 2, 3, 4}, "CompactionRequest": {1, 2}, "LeaseGrantRequest": {1, 2}, "LeaseRevokeRequest": {1},
	"AlarmRequest": {1, 2, 3},

	"AuthUserAddRequest": {1, 2, 3, 4}, "UserAddOptions": {1}, "AuthUserDeleteRequest": {1}, "AuthUserGetRequest": {1},
	"AuthUserChangePasswordRequest": {1, 2, 3}, "AuthUserGrantRoleRequest": {1, 2}, "AuthUserRevokeRoleRequest": {1, 2},
	"AuthRoleAddRequest": {1}, "AuthRoleDeleteRequest": {1}, "AuthRoleGetRequest": {1},
	"AuthRoleGrantPermissionRequest": {1, 2}, "Permission": {1, 2, 3}, "AuthRoleRevokePermissionRequest": {1, 2, 3},
	// The other messages either have no fields, or are requests that check refuses whatever they contain.
}

// message is the known fields of a message type.
type message map[protowire.Number]field

type field struct {
	wire   protowire.Type
	nested message // nil unless the field is a message
}

var requestSchema = schemaOf((&pb.InternalRaftRequest{}).ProtoReflect().Descriptor(), map[protoreflect.Name]message{})

// schemaOf adds the types of etcd's descriptors to knownFields. Protobuf's compatibility rules keep them unchanged.
func schemaOf(d protoreflect.MessageDescriptor, done map[protoreflect.Name]message) message {
	if m := done[d.Name()]; m != nil {
		return m
	}
	m := message{}
	done[d.Name()] = m
	for _, number := range knownFields[d.Name()] {
		switch f := d.Fields().ByNumber(number); {
		case f == nil:
			panic(fmt.Sprintf("etcd's %s no longer has field %d, which the store executes", d.Name(), number))
		case f.Message() != nil:
			m[number] = field{protowire.BytesType, schemaOf(f.Message(), done)}
		case f.Kind() == protoreflect.BytesKind, f.Kind() == protoreflect.StringKind:
			m[number] = field{wire: protowire.BytesType}
		default:
			m[number] = field{wire: protowire.VarintType}
		}
	}
	return m
}

// decoding is deep enough for any transaction that Check passes.
var decoding = proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: 2*txnDepth + 8}

// stripped is an encoded request without its unknown fields.
type stripped struct {
	encoded []byte
	unknown bool // a field was removed
}

// strip removes the unknown fields of an encoded request, and reports whether it is well formed. It copies only
// a request that has such fields.
func strip(encoded []byte) (s stripped, ok bool) {
	if requestSchema.covers(encoded, decoding.RecursionLimit) {
		return stripped{encoded: encoded}, true
	}
	s.encoded = make([]byte, 0, len(encoded)+64)
	ok = s.add(requestSchema, encoded, decoding.RecursionLimit)
	return s, ok
}

// covers reports whether an encoded message is well formed and has only known fields.
func (m message) covers(in []byte, depth int) bool {
	for len(in) > 0 {
		number, wire, size := protowire.ConsumeField(in)
		f, known := m[number]
		if size < 0 || depth < 0 || !known || f.wire != wire {
			return false
		}
		if f.nested != nil {
			_, _, tag := protowire.ConsumeTag(in)
			if content, _ := protowire.ConsumeBytes(in[tag:]); !f.nested.covers(content, depth-1) {
				return false
			}
		}
		in = in[size:]
	}
	return true
}

func (s *stripped) add(m message, in []byte, depth int) bool {
	for len(in) > 0 {
		number, wire, size := protowire.ConsumeField(in)
		if size < 0 || number > protowire.MaxValidNumber || depth < 0 {
			return false
		}
		switch f, known := m[number]; {
		case !known || f.wire != wire:
			s.unknown = true
		case f.nested == nil:
			s.encoded = append(s.encoded, in[:size]...)
		default:
			_, _, tag := protowire.ConsumeTag(in)
			content, _ := protowire.ConsumeBytes(in[tag:])
			// The length is a padded varint, so that it can be filled in afterwards.
			s.encoded = append(append(s.encoded, in[:tag]...), 0, 0, 0, 0)
			start := len(s.encoded)
			if !s.add(f.nested, content, depth-1) {
				return false
			}
			n := uint32(len(s.encoded) - start)
			binary.LittleEndian.PutUint32(s.encoded[start-4:], 0x808080|n&0x7f|n>>7&0x7f<<8|n>>14&0x7f<<16|n>>21<<24)
		}
		in = in[size:]
	}
	return true
}

// operations counts the operations of a request. With several, etcd might execute another than was checked.
func (s stripped) operations() (n int) {
	const header = 100
	for in := s.encoded; len(in) > 0; {
		number, _, size := protowire.ConsumeField(in)
		if requestSchema[number].nested != nil && number != header {
			n++
		}
		in = in[size:]
	}
	return n
}

// decodeRequest decodes and checks an ordered request of etcd. Version 0 ignores unknown fields.
func decodeRequest(encoded []byte, version int, l Limits) (*pb.InternalRaftRequest, error) {
	if len(encoded) > l.RequestBytes {
		return nil, errNoRequest
	}
	r := &pb.InternalRaftRequest{}
	s, ok := strip(encoded)
	switch {
	case !ok || s.operations() != 1 || decoding.Unmarshal(s.encoded, r) != nil || r.Range != nil:
		return nil, errNoRequest
	case s.unknown && version > 0:
		return nil, errUnknownField
	}
	return r, l.check(r)
}
