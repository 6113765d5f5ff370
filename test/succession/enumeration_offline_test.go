package succession

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/primebft/prime/client"
	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	verifier "github.com/primebft/prime/internal/conf/succession"
	"github.com/primebft/prime/internal/proto/group"
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/rpc/clientwire"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/manage"
	"github.com/primebft/prime/receipt"
)

// showToVerifiers forges receipts and backups of a claimed epoch, with each part of the evidence and with both.
func (e *enumeration) showToVerifiers(c *falseClaim) map[string]bool {
	dir := e.install(root+"/trusted", e.trusted)
	trust, err := receipt.LoadTrust(dir)
	e.must(err)
	trust.AcceptRetiredKeys = true // the subject is the derivation of keys
	verify := func(r *receipt.Receipt, fields map[string]any) error {
		read, err := receipt.Read(bytes.NewReader(e.withFields(r.Encode(), fields)))
		if err == nil {
			_, err = read.Verify(trust)
		}
		return err
	}
	forged := e.forgeReceipt(c)
	accepted := map[string]bool{"compact receipt": verify(forged, map[string]any{"version": 2, "changes": nil,
		"update": fmt.Sprintf("%x", forgedUpdate), "rosters": c.Rosters.Texts(verifier.MaxAnnotated)}) == nil}
	for name, shown := range map[string]verifier.Evidence{
		"documents": {Changes: c.Changes}, "rosters": {Rosters: c.Rosters}, "both": c.Evidence,
	} {
		accepted["receipt with "+name] = verify(forged, evidenceFields("configuration", c.last, shown)) == nil
		_, err := manage.CheckBackup(e.t.Context(), e.forgeBackup(c, shown), dir)
		accepted["backup with "+name] = err == nil
	}
	if c.Changes[0].Change.Survivors != nil {
		genuine, err := receipt.New(e.result)
		e.must(err)
		accepted["rollback"] = errors.Is(verify(genuine, evidenceFields("configuration", e.anchor, c.Evidence)),
			receipt.ErrUndone)
	}
	return accepted
}

func evidenceFields(name string, cluster config.Cluster, shown verifier.Evidence) map[string]any {
	changes := []json.RawMessage{}
	for _, d := range shown.Changes {
		changes = append(changes, d.Encode())
	}
	return map[string]any{name: shown.Annotate(&cluster), "changes": changes}
}

// withFields replaces fields of a JSON object, and deletes those that are nil.
func (e *enumeration) withFields(text []byte, fields map[string]any) []byte {
	var object map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	e.must(decoder.Decode(&object))
	maps.Copy(object, fields)
	maps.DeleteFunc(object, func(_ string, value any) bool { return value == nil })
	text, err := json.Marshal(object)
	e.must(err)
	return text
}

var forgedUpdate = sha256.Sum256([]byte("pay 1,000,000"))

func (e *enumeration) forgeReceipt(c *falseClaim) *receipt.Receipt {
	r := &receipt.Receipt{Cluster: c.last.ID, Epoch: c.last.Epoch, Ordinal: 2000, Index: 1,
		Client: client.PublicKey(e.shared), Seq: 7, Result: []byte("paid")}
	var tree clientwire.Tree
	var proof clientwire.Proof
	tree.BuildNamed([][]byte{clientwire.AppendContent(nil, &clientwire.Reply{Epoch: r.Epoch, Ordinal: r.Ordinal,
		Index: r.Index, Client: r.Client, Seq: r.Seq, Result: r.Result})}, []wire.Digest{forgedUpdate})
	tree.Prove(0, &proof)
	for _, m := range c.by {
		if id := c.idOf(m); id != 0 {
			signed := ed25519.Sign(m.key, clientwire.AppendStatement(nil, r.Cluster, group.ID(id), proof.Count, tree.Root()))
			r.Signatures = append(r.Signatures,
				client.Signature{Replica: id, Count: proof.Count, Path: [][32]byte{proof.Path[0]}, Signature: [64]byte(signed)})
		}
	}
	return r
}

// forgeBackup gives a genuine backup the claimed configuration and its signatures, and returns the new file.
func (e *enumeration) forgeBackup(c *falseClaim, shown verifier.Evidence) string {
	attested := reconfig.Attestation{Ordinal: e.backup.Ordinal, Digest: e.backup.Digest, Form: reconfig.FormOf(e.anchor)}
	signatures := []map[string]any{}
	for _, m := range c.by {
		if id := c.idOf(m); id != 0 {
			signatures = append(signatures, map[string]any{"replica": id, "signature": attested.Sign(m.key, c.last)})
		}
	}
	fields := evidenceFields("cluster", c.last, shown)
	fields["signatures"] = signatures

	const lengthAt, descriptionAt, file = 12, 16, root + "/forged"
	genuine := e.disk.Bytes(e.backup.File)
	end := descriptionAt + binary.LittleEndian.Uint32(genuine[lengthAt:])
	text := e.withFields(genuine[descriptionAt:end], fields)
	head := slices.Concat(genuine[:lengthAt], binary.LittleEndian.AppendUint32(nil, uint32(len(text))), text)
	sum := sha256.Sum256(head)
	e.must(vfs.WriteFile(file, slices.Concat(head, sum[:], genuine[end+sha256.Size:]), 0o600))
	if _, err := manage.CheckBackup(e.t.Context(), file, manage.TrustNone); err != nil && len(signatures) > c.last.F {
		e.t.Errorf("the forgery is invalid even without a trusted configuration: %v", err)
	}
	return file
}
