package watch

import (
	"context"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
)

// responseBytes is the largest message that gRPC libraries receive by default.
const responseBytes = 4 << 20

// library is the client library of a stream, if its behavior needs special handling.
type library int

const (
	otherLibrary library = iota
	// goLibrary is etcd's own client. It receives 2 GiB, and resumes after its last event. As from etcd, it gets the
	// first part of a watch's history undivided, and the store's revision in each header.
	goLibrary
	// nodeLibrary resumes after the revision of the last response, even of one that only confirms the creation of a
	// watch. It would skip the history of a watch that is held when the stream ends.
	nodeLibrary
	// pythonLibrary ignores the refusal or cancellation of a watch, except for a compaction. It reports only the
	// errors of the stream.
	pythonLibrary
)

func libraryOf(ctx context.Context) library {
	switch agent := strings.Join(metadata.ValueFromIncomingContext(ctx, "user-agent"), " "); {
	case strings.Contains(agent, "grpc-node"):
		return nodeLibrary
	case strings.Contains(agent, "grpc-python"):
		return pythonLibrary
	case len(metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataClientAPIVersionKey)) > 0:
		return goLibrary
	}
	return otherLibrary
}
