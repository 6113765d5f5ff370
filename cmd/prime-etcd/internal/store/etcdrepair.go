package store

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// etcd starts with databases that the store's import requests refuse. The importing command repairs those, so that the
// store serves the keys, values, users and permissions that etcd would.

// repairs counts repairs by their kind, and keeps the first example of each.
type repairs []repair

type repair struct {
	kind, example string
	count         int
}

func (r *repairs) add(kind, format string, example ...any) {
	if i := slices.IndexFunc(*r, func(r repair) bool { return r.kind == kind }); i >= 0 {
		(*r)[i].count++
		return
	}
	*r = append(*r, repair{kind, fmt.Sprintf(format, example...), 1})
}

// String returns a line for each kind.
func (r repairs) String() string {
	var lines strings.Builder
	for _, r := range r {
		fmt.Fprintf(&lines, "%s: %d (first: %s)\n", r.kind, r.count, r.example)
	}
	return lines.String()
}

// eachEntry visits the revisions of a bucket, which may be nil, with numbers that the store accepts.
func (r *repairs) eachEntry(revisions *bbolt.Bucket, visit func(segments.Entry) error) error {
	if revisions == nil {
		return nil
	}
	var last mvcc.Revision
	return revisions.ForEach(func(key, value []byte) error {
		e, err := segments.ParseEntry(key, value)
		if err != nil {
			return fmt.Errorf("the database is damaged: revision %x: %w; use that of another member", key, err)
		}
		if e.Main == 0 { // etcd does not read these
			return nil
		}
		stored := e.Standing()
		if e.Main = max(e.Main, 2); !e.GreaterThan(last) {
			e.Sub = last.Sub + 1
		}
		if last = e.Revision; e.Tombstone {
			e.Create, e.Version, e.Lease = 0, 0, 0
		} else if len(e.Key) > 0 {
			e.Create, e.Version = min(max(e.Create, 1), e.Main), min(max(e.Version, 1), e.Main)
			if e.Main != stored.Main || e.Create != stored.Create || e.Version != stored.Version {
				r.add("corrected impossible revisions or versions of keys", "%.100q", e.Key)
			}
		}
		return visit(e)
	})
}

// keyHistory is the part of a key's history that is imported.
type keyHistory struct {
	from mvcc.Revision
	last segments.Standing
}

// survey decides which entries are imported, and returns the last revision. It compacts the history up to the last
// entry that does not continue its key's history, because the store's index cannot represent that.
func (i *importer) survey(revisions *bbolt.Bucket, m *metadata) (last int64, err error) {
	compacted, keyed := m.compacted, int64(0)
	err = i.eachEntry(revisions, func(e segments.Entry) error {
		if next := max(last, compacted, 1) + 1; e.Main > next {
			i.add("accepted gaps in the history, where etcd may have lost writes; compare with another member",
				"revision %d", next)
		}
		if i.total, last = i.total+1, e.Main; len(e.Key) == 0 { // etcdutl has raised the revision by it
			return nil
		}
		h := i.keys[string(e.Key)]
		if e.Main <= compacted {
			h.from = e.Revision
		} else if !e.Follows(h.last) {
			h.from, m.compacted = e.Revision, e.Main
			i.add("compacted the history up to entries that contradict earlier ones", "%.100q at revision %d", e.Key, e.Main)
		}
		h.last, keyed = e.Standing(), e.Main
		i.keys[string(e.Key)] = h
		return nil
	})
	if last > keyed { // only a compaction can give the store a revision that no key has
		m.compacted = max(m.compacted, last)
	}
	return max(last, m.compacted, 1), err
}

// repairMetadata returns the IDs that a key's lease may have.
func (r *repairs) repairMetadata(m *metadata) (granted map[int64]bool) {
	granted = map[int64]bool{0: true}
	var leases []grant
	for _, g := range slices.Backward(m.leases) { // etcd uses the last record of an ID
		if granted[g.id] || g.ttl > lease.MaxLeaseTTL {
			r.add("corrected invalid or repeated leases", "%x", g.id)
		}
		if !granted[g.id] {
			granted[g.id], leases = true, append(leases, grant{id: g.id, ttl: min(g.ttl, lease.MaxLeaseTTL)})
		}
	}
	slices.Reverse(leases)
	m.leases = leases
	for _, alarm := range m.alarms {
		r.add("cleared alarms "+alarm.Alarm.String(), "member %x", alarm.MemberID)
	}
	roles := map[string]bool{"root": true}
	for _, role := range m.roles {
		if !utf8.Valid(role.Name) {
			role.Name = validName(role.Name)
			r.add("renamed roles whose names are not UTF-8", "%.100s", role.Name)
		}
		roles[string(role.Name)] = true
	}
	for _, user := range m.users {
		slices.Sort(user.Roles) // etcd searches them, and a role may have been renamed
		for _, role := range user.Roles {
			if !roles[role] {
				r.add("kept grants of missing roles, which permit nothing", "%.100q of user %.100q", role, user.Name)
			}
		}
	}
	return granted
}

// validName quotes a name that is not UTF-8. etcd up to 3.6 stores such roles, and later versions cannot decode them.
func validName(name []byte) []byte {
	if utf8.Valid(name) {
		return name
	}
	return strconv.AppendQuote(nil, string(name))
}

// withValidRoles applies validName to the roles of an encoded authpb.User.
func withValidRoles(user []byte) (valid []byte) {
	const rolesField = 3
	for len(user) > 0 {
		field, kind, size := protowire.ConsumeField(user)
		if size < 0 {
			break // its decoder reports that
		}
		if field == rolesField && kind == protowire.BytesType {
			role, _ := protowire.ConsumeBytes(user[protowire.SizeTag(field):])
			valid = protowire.AppendBytes(protowire.AppendTag(valid, field, kind), validName(role))
		} else {
			valid = append(valid, user[:size]...)
		}
		user = user[size:]
	}
	return append(valid, user...)
}
