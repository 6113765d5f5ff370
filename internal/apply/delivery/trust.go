package delivery

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"path/filepath"
	"sync"

	"github.com/primebft/prime/internal/core/effect"
	"github.com/primebft/prime/internal/state/transfer"
	"github.com/primebft/prime/internal/sys/vfs"
)

// Files in a durable replica's folder, which are there only after f+1 others have contradicted a state of its
// application.
const (
	TrustFile = "contradicted"            // which states that the application made are wrong
	DownFile  = "application-differs.txt" // why the replica does not start, for people; they remove it
)

// TrustRemedy repairs a damaged TrustFile.
const TrustRemedy = `write {"trust": "contradicted", "wrong": 18446744073709551615} into it, and the replica will ` +
	"install its peers' state"

// ErrDiffers says that f+1 others contradicted the state of this replica's application, and did so again after it had
// taken over theirs: the application is wrong, and the replica does not start with it.
var ErrDiffers = errors.New("the application's state diverges from that of the other replicas")

// trust is what the others' votes say of the states that this replica's application makes.
type trust string

// The degrees of trust.
//
//	sound → contradicted: f+1 others have another state
//	contradicted → replaced: the replica starts again, and takes over theirs
//	replaced → sound: a quorum agrees with a state that was made since
//	replaced → contradicted: f+1 others do not, and the replica stays down
const (
	sound        trust = "sound"
	contradicted trust = "contradicted" // no state that was made here is restored
	replaced     trust = "replaced"     // those that were made since the start are, until they are contradicted
)

// Trust remembers it, durably before anything follows from it. It is safe for concurrent use. A nil Trust, of a
// replica that remembers nothing, trusts every state.
type Trust struct {
	dir   string
	write func(name string, text []byte) error // a file of the folder, durably and whole or not at all

	mu     sync.Mutex
	note   note
	made   []transfer.Target // since the start, beyond the stable one
	stable transfer.Target
}

// note is the content of TrustFile.
type note struct {
	Trust trust  `json:"trust"`
	Wrong uint64 `json:"wrong"` // states that were made here up to this ordinal are never restored
	// What was contradicted last, and what f+1 others had instead; digests in hex.
	Ordinal uint64 `json:"ordinal"`
	Own     string `json:"own"`
	Others  string `json:"others"`
}

// OpenTrust reads what is remembered in a replica's folder. ErrDiffers if the replica has to stay down.
func OpenTrust(dir string, write func(name string, text []byte) error) (*Trust, error) {
	down := filepath.Join(dir, DownFile)
	if text, err := vfs.ReadFile(down); err == nil {
		return nil, fmt.Errorf("%w: %s says: %s", ErrDiffers, down, text)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	t := &Trust{dir: dir, write: write, note: note{Trust: sound}}
	path := filepath.Join(dir, TrustFile)
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &t.note); err != nil {
		return nil, fmt.Errorf("cannot read %s, which records the application states that diverged: %w; %s", path, err,
			TrustRemedy)
	}
	return t, nil
}

// Begin says that the replica starts, and that the newest state which was made here before is as of an ordinal.
func (t *Trust) Begin(newest uint64) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.note.Trust != contradicted {
		return nil
	}
	next := t.note
	next.Trust, next.Wrong = replaced, newest
	return t.save(next)
}

// RollBack records that the replica has removed its checkpoints after an ordinal, and continues from an attested one of
// at least that ordinal. Later ordinals may be executed again with other updates, so no verdict applies to them.
func (t *Trust) RollBack(kept uint64) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	next := t.note
	if next.Trust != contradicted { // otherwise every state is wrong until Begin
		next.Wrong = min(next.Wrong, kept)
	}
	if next.Ordinal >= kept {
		next.Ordinal, next.Own, next.Others = 0, "", ""
	}
	if next == t.note {
		return nil
	}
	return t.save(next)
}

// Wrong reports whether the state that was made here after an ordinal is not to be restored, nor vouched for.
func (t *Trust) Wrong(ordinal uint64) bool {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.note.Wrong > 0 && ordinal <= t.note.Wrong
}

// Right is the checkpoint that f+1 others had where they contradicted this replica last; zero if they never did.
func (t *Trust) Right() (right transfer.Target) {
	if t == nil {
		return right
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	others, err := hex.DecodeString(t.note.Others)
	if err != nil || len(others) != len(right.Digest) {
		return right // nothing was contradicted, or somebody has changed the file: a newer one will come
	}
	return transfer.Target{Ordinal: t.note.Ordinal, Digest: [32]byte(others)}
}

// Contradicted notes that f+1 others have another state. news is false if that is known; again says that the replica
// stays down.
func (t *Trust) Contradicted(d *effect.Divergence, application string) (news, again bool, err error) {
	if t.Wrong(d.Ordinal) {
		return false, false, nil
	}
	if t == nil {
		return true, false, nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	again = t.note.Trust == replaced
	err = t.save(note{
		Trust: contradicted, Wrong: math.MaxUint64, Ordinal: d.Ordinal, Own: hex.EncodeToString(d.Own[:]),
		Others: hex.EncodeToString(d.Others[:]),
	})
	if err == nil && again {
		err = t.write(DownFile, fmt.Appendf(nil, "f+1 other replicas contradicted the state of this replica's application "+
			"(%s) after ordinal %d, although it had gone on from theirs. So the application is wrong, and not the disk: it is "+
			"another one or another version than theirs, has other settings, or is not deterministic. Mend it, remove this "+
			"file, and start the replica: it takes over the others' state.\n",
			application, d.Ordinal))
	}
	return true, again, err
}

// Made says that a checkpoint of the application's state has been made.
func (t *Trust) Made(c transfer.Target) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.made = append(t.made, c)
	return t.compare()
}

// Stable says which checkpoint a quorum of replicas has.
func (t *Trust) Stable(c transfer.Target) error {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stable = c
	return t.compare()
}

// compare finds out whether others agree with a state that was made since the start. The caller holds the lock.
func (t *Trust) compare() error {
	agrees, rest := false, t.made[:0]
	for _, m := range t.made {
		agrees = agrees || m == t.stable
		if m.Ordinal > t.stable.Ordinal {
			rest = append(rest, m)
		}
	}
	t.made = rest
	if !agrees || t.note.Trust != replaced {
		return nil
	}
	next := t.note
	next.Trust = sound
	return t.save(next)
}

// save remembers a note. The caller holds the lock.
func (t *Trust) save(next note) error {
	text, err := json.MarshalIndent(next, "", "  ")
	if err == nil {
		err = t.write(TrustFile, append(text, '\n'))
	}
	if err != nil {
		return fmt.Errorf("cannot write %s: %w", filepath.Join(t.dir, TrustFile), err)
	}
	t.note = next
	return nil
}
