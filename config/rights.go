package config

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math/bits"
	"slices"
	"strings"

	"github.com/primebft/prime/internal/proto/feature"
)

// right is who may do something: any key, or those of a list.
type right struct {
	name   string // in cluster.toml
	may    string // what, for people
	anyKey *bool
	keys   *[][32]byte

	replicas bool // the replicas' own keys have it, too
}

func (c *Cluster) clients() right {
	return right{"clients", "submit", &c.AnyClient, &c.Clients, !c.NoReplicaUpdates}
}

func (c *Cluster) readers() right { return right{"readers", "read", &c.AnyReader, &c.Readers, true} }

// HasReaders reports whether anybody but the replicas may read.
func (c Cluster) HasReaders() bool { return c.AnyReader || len(c.Readers) > 0 }

// AdmitsReader reports whether a key may read: follow the stream, fetch checkpoints, take barriers and ask queries.
func (c Cluster) AdmitsReader(key [32]byte) bool {
	return c.AnyReader || slices.Contains(c.Readers, key) ||
		slices.ContainsFunc(c.Replicas, func(r Replica) bool { return bytes.Equal(r.PublicKey, key[:]) })
}

// checkReaders refuses readers that could wait for ever: for a proposal that nobody asks for, or for a state.
func (c Cluster) checkReaders() []*Problem {
	switch {
	case !c.HasReaders():
	case !feature.Readers.In(newRules(c)):
		return []*Problem{fault("readers", fmt.Sprintf("leave them out, or write rules = %d", NewestRules),
			"rules %d does not support readers", c.Rules)}
	case c.Limits.CheckpointOrdinals == 0:
		return []*Problem{fault("readers", "remove them, or set limits.checkpoint_ordinals above 0",
			"followers start from a checkpoint, but checkpoints are disabled")}
	}
	return c.readers().check()
}

// right reads who has one: "any", or a list of public keys.
func (d *document) right(r right) {
	const want = `write "any", or a list of public keys, each 64 hexadecimal digits`
	raw, present := d.tree[r.name]
	if !present {
		return
	}
	list, isList := raw.([]any)
	switch {
	case raw == "any":
		*r.anyKey = true
	case !isList:
		d.blame(fault("", want, "it is neither \"any\" nor a list"), r.name)
	}
	for i, item := range list {
		s, _ := item.(string)
		key, err := hex.DecodeString(s)
		if err != nil || len(key) != 32 {
			d.blame(fault("", want, "%q is not a public key", short(s)), element(r.name, i+1))
			continue
		}
		*r.keys = append(*r.keys, [32]byte(key))
	}
}

func (r right) write(b *bytes.Buffer) {
	fmt.Fprintf(b, "\n# Public keys of %s, or \"any\".", r.name)
	if r.replicas {
		fmt.Fprintf(b, " The replicas' own keys may always %s.", r.may)
	}
	b.WriteString("\n")
	switch {
	case *r.anyKey:
		fmt.Fprintf(b, "%s = \"any\"\n", r.name)
	case len(*r.keys) == 0:
		fmt.Fprintf(b, "%s = []\n", r.name)
	default:
		fmt.Fprintf(b, "%s = [\n", r.name)
		line := fmt.Appendf(nil, "  \"%x\",\n", [32]byte{})
		b.Grow(len(line) * len(*r.keys))
		for _, key := range *r.keys {
			hex.Encode(line[len(`  "`):], key[:])
			b.Write(line)
		}
		b.WriteString("]\n")
	}
}

// check finds contradictions and repetitions.
func (r right) check() (problems []*Problem) {
	if *r.anyKey && len(*r.keys) > 0 {
		problems = append(problems, fault(r.name, "choose one", "\"any\" and a list exclude each other"))
	}
	seen := make(map[[32]byte]int, len(*r.keys))
	for i, key := range *r.keys {
		if first, again := seen[key]; again {
			problems = append(problems, fault(element(r.name, i+1), "remove it", "it is the same key as %s",
				element(r.name, first)))
			continue
		}
		seen[key] = i + 1
	}
	return problems
}

// set gives the right to any key, or to none.
func (r right) set(written string) []*Problem {
	if written != "any" && written != "none" {
		return []*Problem{fault(r.name, "write any or none, and add and remove "+r.name+" by their keys",
			"%q is neither", short(written))}
	}
	*r.anyKey, *r.keys = written == "any", nil
	return nil
}

// editRights applies the edits of keys to c, which has the new settings already.
func (c *Cluster) editRights(before *Cluster, e Edits) []*Problem {
	clients, readers := c.clients(), c.readers()
	named := slices.Concat(e.RemoveClients, e.RemoveReaders)
	known := keySet(slices.Concat(before.Clients, before.Readers, e.AddClients, e.AddReaders))
	revoked := keySet(slices.Concat(named, clients.dropped(before.clients(), e.AddClients)))
	// A client can read by submitting a query, so it cannot stay unnoticed. To revoke it could stop the service.
	undecided := slices.DeleteFunc(readers.dropped(before.readers(), e.AddReaders),
		func(key [32]byte) bool { return revoked[key] })
	return slices.Concat(
		before.clients().checkKnown(e.RemoveClients, known), before.readers().checkKnown(e.RemoveReaders, known),
		clients.checkOpen(named, e.AddClients), readers.checkOpen(e.RemoveReaders, e.AddReaders),
		c.checkNoClient(undecided, e.AddClients),
		clients.edit(revoked, e.AddClients), readers.edit(revoked, e.AddReaders))
}

// checkKnown finds keys that have no right to lose, such as mistyped ones.
func (r right) checkKnown(removed [][32]byte, known map[[32]byte]bool) (problems []*Problem) {
	for _, key := range removed {
		if !*r.anyKey && !known[key] {
			problems = append(problems, fault(r.name, "prime config show lists the current keys", "%x is not listed", key))
		}
	}
	return problems
}

// checkNoClient refuses former readers that are listed clients, unless they are granted that right again.
func (c *Cluster) checkNoClient(former, granted [][32]byte) []*Problem {
	listed, again := keySet(c.Clients), keySet(granted)
	if i := slices.IndexFunc(former, func(key [32]byte) bool { return listed[key] && !again[key] }); i >= 0 {
		return []*Problem{fault("readers", "pass each such key to --remove-client to revoke it, or to --add-client to "+
			"keep it", "%x would remain a client, which can read the results of its updates", former[i])}
	}
	return nil
}

// dropped returns the listed keys from which the value "none" has taken the right, and that are not added again.
func (r right) dropped(before right, add [][32]byte) [][32]byte {
	if *r.anyKey || len(*r.keys) > 0 {
		return nil
	}
	again := keySet(add)
	return slices.DeleteFunc(slices.Clone(*before.keys), func(key [32]byte) bool { return again[key] })
}

// checkOpen refuses a revocation that has no effect because any key has the right, unless it is granted again.
func (r right) checkOpen(revoked, granted [][32]byte) []*Problem {
	again := keySet(granted)
	if i := slices.IndexFunc(revoked, func(key [32]byte) bool { return !again[key] }); *r.anyKey && i >= 0 {
		return []*Problem{fault(r.name, fmt.Sprintf("set %s=none as well, and add each permitted key; or pass this key "+
			"to --add-%s to let it %s", r.name, strings.TrimSuffix(r.name, "s"), r.may),
			"%x cannot be revoked while any key may %s", revoked[i], r.may)}
	}
	return nil
}

// edit takes the right from the revoked keys, and then gives it to others.
func (r right) edit(revoked map[[32]byte]bool, add [][32]byte) []*Problem {
	if *r.anyKey {
		if !slices.ContainsFunc(add, func(key [32]byte) bool { return !revoked[key] }) {
			return nil
		}
		return []*Problem{fault(r.name, "set "+r.name+"=none as well, and add each permitted key",
			"any client may %s, whether it is listed or not", r.may)}
	}
	granted := keySet(add) // such a key keeps its place, so that a repeated edit gives the same file
	*r.keys = slices.DeleteFunc(*r.keys, func(key [32]byte) bool { return revoked[key] && !granted[key] })
	listed := keySet(*r.keys)
	for _, key := range add {
		if !listed[key] {
			listed[key], *r.keys = true, append(*r.keys, key)
		}
	}
	return nil
}

// keySet returns the keys as a set. Searching a list for each of its keys would take seconds with 10,000.
func keySet(keys [][32]byte) map[[32]byte]bool {
	set := make(map[[32]byte]bool, len(keys))
	for _, key := range keys {
		set[key] = true
	}
	return set
}

func (r right) equal(other right) bool {
	return *r.anyKey == *other.anyKey && slices.Equal(*r.keys, *other.keys)
}

// differences is who loses the right, and who gets it.
func (r right) differences(next right) (found []Difference) {
	if *r.anyKey != *next.anyKey {
		found = append(found, Difference{r.name, r.whoMay(), next.whoMay()})
	}
	before, after := keySet(*r.keys), keySet(*next.keys)
	for _, key := range *r.keys {
		if !after[key] {
			found = append(found, Difference{Setting: r.name, From: hex.EncodeToString(key[:])})
		}
	}
	for _, key := range *next.keys {
		if !before[key] {
			found = append(found, Difference{Setting: r.name, To: hex.EncodeToString(key[:])})
		}
	}
	return found
}

// whoMay says whether there is a list.
func (r right) whoMay() string {
	if *r.anyKey {
		return "any"
	}
	return "those listed"
}

// appendTo appends what a configuration's digest has of the right. The order of keys makes no difference.
func (r right) appendTo(b []byte) []byte {
	if b = append(b, 0); *r.anyKey {
		b[len(b)-1] = 1
	}
	b = binary.LittleEndian.AppendUint64(slices.Grow(b, 8+32*len(*r.keys)), uint64(len(*r.keys)))
	for _, key := range sortedKeys(*r.keys) {
		b = append(b, key[:]...)
	}
	return b
}

// sortedKeys returns a sorted copy. Public keys are evenly distributed, so a counting sort by their first bits leaves
// about one key in each bucket, and the time is linear.
func sortedKeys(keys [][32]byte) [][32]byte {
	width := min(bits.Len(uint(len(keys))), 16)
	bucket := func(key *[32]byte) int { return int(binary.BigEndian.Uint16(key[:]) >> (16 - width)) }
	next := make([]int, 1<<width+1) // the position of each bucket's next key
	for i := range keys {
		next[bucket(&keys[i])+1]++
	}
	for i := 1; i < len(next); i++ {
		next[i] += next[i-1]
	}
	sorted := make([][32]byte, len(keys))
	for i := range keys {
		at := &next[bucket(&keys[i])]
		sorted[*at] = keys[i]
		*at++
	}
	start := 0
	for _, end := range next {
		if end-start > 1 {
			slices.SortFunc(sorted[start:end], func(x, y [32]byte) int { return bytes.Compare(x[:], y[:]) })
		}
		start = end
	}
	return sorted
}
