package recovery

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"

	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/iolock"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Files in the data directory of a durable replica.
const (
	RecordFile = "contradicted"            // the durable part of Trust; absent if that is empty
	DownFile   = "application-differs.txt" // why the replica does not start; see Condemn
)

// RecordRemedy repairs a damaged RecordFile.
const RecordRemedy = "run `prime recover --application`, and the replica will install its peers' state"

// Procedure names the manual's procedure for states that differ.
const Procedure = "docs/operate/recover-cluster.md#when-application-states-differ"

// ErrDiffers says that the replica was overruled again after it had installed its peers' state.
var ErrDiffers = errors.New("the application's state diverges from that of the other replicas")

// record is the content of RecordFile. Releases before 1.8.0 know only the first five fields.
type record struct {
	Trust   string `json:"trust"`
	Wrong   uint64 `json:"wrong"`
	Ordinal uint64 `json:"ordinal"`
	Own     string `json:"own"`
	Others  string `json:"others"`

	Quorum          bool   `json:"quorum,omitempty"`
	Condemned       bool   `json:"condemned,omitempty"`
	Disputed        uint64 `json:"disputed,omitempty"`
	Outvoted        bool   `json:"outvoted,omitempty"`
	EvidenceOrdinal uint64 `json:"evidence_ordinal,omitempty"`
	EvidenceDigest  string `json:"evidence_digest,omitempty"`
	Branch          uint32 `json:"branch,omitempty"`
}

// The values of record.Trust.
const (
	sound        = "sound"
	contradicted = "contradicted" // Overruled or Faulty
	replaced     = "replaced"     // Trust.onTrial
)

func (t *Trust) record() record {
	r := record{Trust: sound, Wrong: t.wrong, Ordinal: t.ruling.ordinal, Own: encode(t.ruling.own),
		Others: encode(t.ruling.others), Condemned: t.verdict == Condemned,
		Disputed: t.dispute.ordinal, Outvoted: t.dispute.outvoted, EvidenceOrdinal: t.evidence.Ordinal,
		EvidenceDigest: encode(t.evidence.Digest), Quorum: t.ruling.quorum}
	if t.Stops() {
		r.Trust = contradicted
	} else if t.onTrial {
		r.Trust = replaced
	}
	if r.Disputed != 0 { // without a dispute, an unknown branch only costs a Restore that is due anyway
		r.Branch = t.branch
	}
	return r
}

// check refuses a record that no release has written, because a guess could discard a sound state.
func (r record) check() error {
	for _, text := range []string{r.Own, r.Others, r.EvidenceDigest} {
		if b, err := hex.DecodeString(text); err != nil || len(b) != 0 && len(b) != len(wire.Digest{}) {
			return errors.New("it has an invalid digest")
		}
	}
	if r.Trust == contradicted && r.Wrong != 0 || (r.Trust == sound || r.Trust == replaced) && r.Wrong != math.MaxUint64 {
		return nil
	}
	return errors.New(`its members "trust" and "wrong" are not a valid verdict`)
}

func (r record) trust() Trust {
	t := Trust{wrong: r.Wrong, onTrial: r.Trust == replaced, dispute: dispute{r.Disputed, r.Outvoted && r.Disputed != 0},
		evidence: transfer.Target{Ordinal: r.EvidenceOrdinal, Digest: decode(r.EvidenceDigest)}, branch: r.Branch}
	if others := decode(r.Others); others != (wire.Digest{}) {
		t.ruling = ruling{r.Ordinal, decode(r.Own), others, r.Quorum}
	}
	switch {
	case r.Trust == contradicted: // perhaps by an earlier release, which names no evidence
		t.verdict = Overruled
		t.keep(transfer.Target{Ordinal: t.ruling.ordinal, Digest: t.ruling.own})
	case r.Condemned:
		t.verdict = Condemned
	}
	return t
}

func encode(d wire.Digest) string {
	if d == (wire.Digest{}) {
		return ""
	}
	return hex.EncodeToString(d[:])
}

func decode(text string) (d wire.Digest) {
	b, _ := hex.DecodeString(text) // see check
	copy(d[:], b)
	return d
}

// Directory changes the files of a data directory, each atomically and durably.
type Directory interface {
	Write(name string, text []byte) error
	Remove(name string) error
}

// File stores a Trust. It is safe for concurrent use. A nil File, which an ephemeral replica has, stores nothing.
type File struct {
	path string
	dir  Directory

	mu    iolock.Mutex
	saved record
}

// Load reads the Trust in the data directory at path. It returns ErrDiffers if the replica must not start.
func Load(path string, dir Directory) (*File, Trust, error) {
	down := filepath.Join(path, DownFile)
	if text, err := vfs.ReadFile(down); err == nil {
		return nil, Trust{}, fmt.Errorf("%w: %s says: %s", ErrDiffers, down, text)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, Trust{}, err
	}
	f := &File{path: filepath.Join(path, RecordFile), dir: dir}
	text, err := vfs.ReadFile(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		f.saved.Trust, err = sound, nil
	} else if err == nil {
		err = json.Unmarshal(text, &f.saved)
	}
	if err := cmp.Or(err, f.saved.check()); err != nil {
		return nil, Trust{}, fmt.Errorf("cannot read %s, which records the application states that diverged: %w; %s",
			f.path, err, RecordRemedy)
	}
	return f, f.saved.trust(), nil
}

// Condemn makes a stopped replica replace its application's state at the next start, whatever the files have said.
func Condemn(dir Directory) error {
	text, _ := json.Marshal(record{Trust: contradicted, Wrong: math.MaxUint64}) // it cannot fail
	if err := dir.Write(RecordFile, text); err != nil {
		return err
	}
	return dir.Remove(DownFile)
}

// Save stores the Trust that current returns, unless its durable part is stored already. It calls current under a
// lock, so that an older one never overwrites a newer one.
func (f *File) Save(current func() Trust) error {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	t := current()
	r := t.record()
	if r == f.saved {
		return nil
	}
	text, err := json.MarshalIndent(r, "", "  ")
	if r == (record{Trust: sound}) {
		err = f.dir.Remove(RecordFile)
	} else if err == nil {
		err = f.dir.Write(RecordFile, append(text, '\n'))
	}
	if err == nil && t.verdict == Faulty {
		err = f.dir.Write(DownFile, fmt.Appendf(nil, "A quorum of replicas has another checkpoint of ordinal %d, although "+
			"this replica had installed their state before. So its application is faulty, and not its disk: it is another "+
			"application or version than theirs, has other settings, or is not deterministic. Correct it, and %s. "+
			"See %s.\n", t.ruling.ordinal, RecordRemedy, Procedure))
	}
	if err != nil {
		return fmt.Errorf("cannot update %s: %w", f.path, err)
	}
	f.saved = r
	return nil
}
