package replica

import (
	"errors"
	"net"
	"slices"
	"sync"

	"github.com/primebft/prime/internal/engine/host"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/rpc/gateway"
	"github.com/primebft/prime/internal/rpc/operator"
)

// What a replica signs for backups (docs/adr/0051-backups.md).

// mostAttested is how many signatures for backups are remembered in an epoch: more than a store has checkpoints.
const mostAttested = 32

// attestations is what a replica has signed for backups in an epoch. Anybody may ask without end, so each checkpoint
// is signed once. The zero value is ready.
type attestations struct {
	mu     sync.Mutex
	signed []attestation // the oldest first
}

type attestation struct {
	ordinal uint64
	said    operator.Attested
}

// of is what was said of an ordinal, or what sign says now.
func (all *attestations) of(ordinal uint64, sign func() operator.Attested) operator.Attested {
	all.mu.Lock()
	defer all.mu.Unlock()
	if i := slices.IndexFunc(all.signed, func(a attestation) bool { return a.ordinal == ordinal }); i >= 0 {
		return all.signed[i].said
	}
	said := sign()
	if said.Signature == nil {
		return said
	}
	if len(all.signed) == mostAttested {
		all.signed = slices.Delete(all.signed, 0, 1)
	}
	all.signed = append(all.signed, attestation{ordinal, said})
	return said
}

// Attest implements operator.Attester.
func (m member) Attest(ordinal uint64) operator.Attested {
	return m.attested.of(ordinal, func() operator.Attested {
		said := operator.Attested{Snapshots: m.node.Snapshots()}
		if a, ok := m.node.Attestation(ordinal); ok && said.Snapshots {
			said.Form, said.Signature = a.Form, a.Sign(m.cfg.Key, m.cfg.Cluster)
		}
		return said
	})
}

// RequestCheckpoint implements operator.Checkpointer.
func (m member) RequestCheckpoint(conn net.Conn) error {
	request, ok := conn.(*gateway.RequestConn)
	if !ok {
		return errNotReader
	}
	if key, err := clientwire.PeerKey(request.ConnectionState()); err != nil || !m.cfg.Cluster.AdmitsReader(key) {
		return errNotReader
	}
	if m.node.MayRequestCheckpoint() {
		m.replica.own.Post(host.CheckpointRequest)
	}
	return nil
}

var errNotReader = errors.New(
	"only a reader may request a checkpoint; authorize the key with prime change --add-reader")
