package receipt

import (
	"context"
	"fmt"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/rpc/evidence"
)

// detail says which documents a history has, besides the rosters.
type detail int

const (
	onlyRosters    detail = iota
	bridgedRosters        // the documents up to the last gap in the rosters, if the replicas have them
	allDocuments
)

// maxBridge limits the bytes of the documents in bridgedRosters.
const maxBridge = 1 << 20

// Fetch asks the replicas of c for the reconfigurations that led to c, and returns those on which f+1 agree, oldest
// first. They are the same for all receipts of that epoch. For epoch 1, it returns nil without contacting a replica.
// The history of a restored cluster begins with the restore.
//
// It returns when it has all changes, when all replicas have responded or failed, about two seconds after a quorum has
// responded, or when ctx ends. Replicas drop their oldest changes, and lack those from before they joined. If early
// changes are missing, it returns the later ones, with an error unless signed rosters replace the missing ones.
func Fetch(ctx context.Context, c config.Cluster) ([]Change, error) {
	changes, _, err := fetch(ctx, &c, allDocuments)
	return changes, err
}

// fetch is Fetch with a choice of documents. current reports that the last epoch lacks nothing.
func fetch(ctx context.Context, c *config.Cluster, wanted detail) (changes []Change, current bool, err error) {
	if c.Epoch <= 1 {
		return nil, true, nil
	}
	g, err := c.Group()
	if err != nil {
		return nil, false, err
	}
	after, compact := uint32(1), wanted != allDocuments
	if compact {
		after = c.Epoch
	}
	e := evidence.Fetch(ctx, c, after, client.NewKey())
	if wanted == bridgedRosters && e.RostersFrom > 1 {
		e = bridge(ctx, c, e)
	}
	switch from := e.From(); {
	case from <= 1:
	case compact:
		err = fmt.Errorf("signed rosters are missing up to epoch %d: too few replicas have signed or report them", from)
	default:
		err = fmt.Errorf("the changes up to epoch %d are missing: fewer than %d replicas report them, or there are too many",
			e.ChangesFrom, g.OneCorrect())
	}
	listRollbacks(&e.Evidence, c.Epoch)
	return changesOf(e.Evidence, nil), e.RostersFrom < c.Epoch && (err == nil || compact || len(e.Changes) > 0), err
}

// bridge returns a history with documents if that begins earlier than the given one and is small enough, and otherwise
// the given one.
func bridge(ctx context.Context, c *config.Cluster, rosters evidence.Result) evidence.Result {
	if likely := uint64(rosters.RostersFrom-1) * uint64(len(c.Encode())); likely > maxBridge {
		return rosters // without downloading the documents
	}
	e := evidence.Fetch(ctx, c, 1, client.NewKey())
	e.Changes = slices.DeleteFunc(e.Changes, func(d *reconfig.Document) bool { return d.Change.Epoch > e.RostersFrom })
	size := 0
	for _, d := range e.Changes {
		size += len(d.Encode())
	}
	if e.From() >= rosters.From() || size > maxBridge {
		return rosters
	}
	return e
}
