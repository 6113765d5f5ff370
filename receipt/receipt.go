// Package receipt stores the replicas' signatures on the result of an update, and verifies them offline. A receipt
// verifies while f+1 of its keys are current. [Query] proves a fact in the state again, with new keys.
//
// A receipt proves that the update with a given client and sequence number was executed at a position in the order,
// with a given result. [Receipt.CheckPayload] adds the payload. A receipt does not prove the time, or that the update
// is still in effect. It is trustworthy only while the signing keys stay secret. See docs/develop/receipts.md.
//
// To create a receipt, submit with client.Config.Receipts, pass the result to [Get], and store [Receipt.Encode]. To
// verify one, call [Read], and [Receipt.Verify] with a [Trust] from an independent source.
package receipt

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Receipt is a result with its signatures. Do not trust any field until Verify succeeds.
type Receipt struct {
	Cluster [32]byte // the cluster's id
	Epoch   uint32   // epoch in which the update was ordered
	Ordinal uint64   // position in the total order
	Index   uint32   // position within the ordinal, from 1
	Client  [32]byte // the client's public key
	Seq     uint64   // the client's sequence number
	Result  []byte   // the application's result

	Signatures []client.Signature

	// Configuration and Changes link the verifier's Trust to the signing keys. The signatures do not cover them: they
	// may be omitted, and changes may be added in any order.
	Configuration *config.Cluster // contains the signing keys; may be nil
	Changes       []Change

	// Update is the SHA-256 of the update's payload. It is zero in a file of version 1, and if a signer's release is
	// older than 1.6.0.
	Update [32]byte
	// Payload is the update's payload, or nil if the receipt does not carry it. See Attach.
	Payload []byte

	compact bool
}

// New returns the receipt for a result, with f+1 signatures and without Changes. It fails unless the client had
// Config.Receipts set. Most programs should call [Get].
func New(r client.Result) (*Receipt, error) {
	s := r.Signed
	if s == nil {
		return nil, errors.New("receipt: the result has no signatures: set Receipts in the client's Config")
	}
	return &Receipt{Cluster: s.Cluster, Epoch: r.Epoch, Ordinal: r.Ordinal, Index: r.Index, Client: s.Client, Seq: r.Seq,
		Result: slices.Clone(r.Value), Signatures: slices.Clone(s.Signatures), Configuration: s.Configuration}, nil
}

// Attach makes the receipt carry its payload, so that a verifier needs only the file. The error is that of
// [Receipt.CheckPayload]. Releases up to 1.9.0 cannot read such a receipt.
func (r *Receipt) Attach(payload []byte) error {
	if err := r.CheckPayload(payload); err != nil {
		return err
	}
	r.Payload, r.Update = append([]byte{}, payload...), sha256.Sum256(payload)
	return nil
}

// Change is the signed reconfiguration document that started an epoch. Its JSON form is that of the files in a
// replica's epochs directory. The zero Change is ignored.
//
// The changes from this package's functions also refer to the signatures that prove that their epochs began. The JSON
// form includes those if verifiers need them. A Change that has such proof and no document has the epoch 0.
type Change struct {
	d       *reconfig.Document
	rosters *rosters   // shared by all changes from one source; may be nil
	share   epochRange // the rosters that the JSON form includes; zero if that is only the document
	// before is the preceding configuration, if the source has it outside any document. The JSON form omits it.
	before *config.Cluster
}

// rosters are the signed rosters from one source.
type rosters struct {
	chain  succession.Chain // normalized
	stored succession.Chain // those from a replica's ledger, which can be part of a Trust
}

// Epoch returns the epoch that the change starts.
func (c Change) Epoch() uint32 {
	if c.d == nil {
		return 0
	}
	return c.d.Change.Epoch
}

// ReadChanges reads the changes in the epochs directory below dir, oldest first. dir is a replica's data directory or a
// copy. The result may be empty.
//
// The copy may be untrusted. ReadChanges refuses special files, more than 65,536 files, and more than 512 MiB.
func ReadChanges(dir string) ([]Change, error) {
	if err := checkArchive(dir); err != nil {
		return nil, fmt.Errorf("cannot read the reconfigurations: %w; use another replica's copy", err)
	}
	return readChanges(dir, nil)
}

// readChanges takes the cluster's ID, which it needs to read rosters, from known or else from the directory.
func readChanges(dir string, known *config.Cluster) ([]Change, error) {
	chain, err := reconfig.OpenChain(dir)
	if err != nil {
		return nil, err
	}
	documents := chain.After(0)
	switch {
	case known != nil:
	case len(documents) > 0:
		known = &documents[0].Change.Next
	default: // a replica that has joined has only rosters
		if has, err := vfs.Exists(filepath.Join(dir, succession.File)); !has {
			return nil, err
		}
		c, err := config.LoadCluster(filepath.Join(dir, config.ClusterFile))
		if err != nil {
			return nil, err
		}
		known = &c
	}
	store, err := succession.OpenStore(dir, known.ID)
	if err != nil {
		return nil, err
	}
	var all succession.Evidence
	for _, d := range documents {
		annotations, err := chain.Annotations(d)
		if err == nil {
			err = addChange(&all, d, annotations)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: cannot read the change to epoch %d: %w", dir, d.Change.Epoch, err)
		}
	}
	own := store.Range(1, math.MaxUint32)
	all.Rosters = append(all.Rosters, own...)
	listRollbacks(&all, math.MaxUint32)
	changes := changesOf(all, own)
	// A compact receipt of epoch 1 needs this file, because no document has that configuration. Others verify without.
	former, err := config.LoadCluster(reconfig.Former(dir))
	if err == nil && len(documents) > 0 && former.Digest() == documents[0].Change.Before {
		changes[0].before = &former
	}
	return changes, nil
}

// changesOf returns the public form of evidence.
func changesOf(e succession.Evidence, stored succession.Chain) (all []Change) {
	var shared *rosters
	e.Rosters = normalized(e.Rosters)
	if slices.ContainsFunc(e.Rosters, func(s succession.Signed) bool { return s.Kind != succession.Unknown }) {
		shared = &rosters{e.Rosters, stored}
	}
	for _, d := range e.Changes {
		all = append(all, Change{d: d, rosters: shared})
	}
	if all == nil && shared != nil {
		return []Change{{rosters: shared, share: allEpochs}}
	}
	assignShares(all)
	return all
}

// evidenceOf is the inverse of changesOf. For a Trust, it omits rosters that came with a receipt: a caller that has
// inspected the receipt's documents has not seen them.
func evidenceOf(changes []Change, trusted bool) (e succession.Evidence) {
	seen := map[*rosters]bool{nil: true}
	for _, c := range changes {
		if c.d != nil {
			e.Changes = append(e.Changes, c.d)
		}
		switch {
		case seen[c.rosters]:
		case trusted:
			e.Rosters = append(e.Rosters, c.rosters.stored...)
		default:
			e.Rosters = append(e.Rosters, c.rosters.chain...)
		}
		seen[c.rosters] = true
	}
	return e
}

// normalized returns the chain in ascending order, without duplicates.
func normalized(chain succession.Chain) (kept succession.Chain) {
	seen := map[string]bool{}
	for i, s := range chain {
		if text := string(chain[i : i+1].Encode()); !seen[text] {
			seen[text], kept = true, append(kept, s)
		}
	}
	slices.SortStableFunc(kept, func(a, b succession.Signed) int { return cmp.Compare(a.Epoch, b.Epoch) })
	return kept
}
