package replica

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/crypto/identity"
	"github.com/primebft/prime/internal/server/node"
	"github.com/primebft/prime/internal/sys/dirlock"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// RenewalFile is prime.RenewalFile.
const RenewalFile = "renewal.json"

// stateLoss is what RenewalFile says.
type stateLoss struct {
	Why     string    `json:"why"`
	Since   time.Time `json:"since"`
	Session string    `json:"session"` // public key, in hexadecimal digits
	// Log says that nothing is wrong but that the log was not there, or not whole. Its disk may come later: if it is
	// there at a start, whole, before the others have given the replica a new key, nothing was forgotten.
	Log bool `json:"log,omitempty"`
	// Epoch is the one of which the replica has forgotten something. In later ones it has signed nothing yet. 0: its
	// key may be known, or nobody knows.
	Epoch uint32 `json:"epoch,omitempty"`
}

// covers reports whether a replica that needs a new key for one reason need not note another one.
func (f *stateLoss) covers(other *stateLoss) bool {
	return (other.Log || !f.Log) && (f.Epoch == 0 || f.Epoch == other.Epoch)
}

// readStateLoss reads RenewalFile; nil if there is none.
func readStateLoss(dir string) (*stateLoss, error) {
	path := filepath.Join(dir, RenewalFile)
	text, err := vfs.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	f := &stateLoss{}
	if err == nil {
		err = json.Unmarshal(text, f)
	}
	if key, wrong := hex.DecodeString(f.Session); err == nil && (wrong != nil || len(key) != ed25519.PublicKeySize) {
		err = fmt.Errorf("session is %.80q, which is not a public key", f.Session)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read %s, which records that this replica needs a new key: %w; run prime recover",
			path, err)
	}
	return f, nil
}

// key is the private half of the session key that the replica gets, which is in its folder.
func (f *stateLoss) key(dir string) (ed25519.PrivateKey, error) {
	files, err := vfs.Match(dir, config.SessionKeys)
	for _, path := range files {
		key, wrong := config.ReadKey(path)
		if wrong == nil && hex.EncodeToString(key.Public().(ed25519.PublicKey)) == f.Session {
			return key, nil
		}
		err = errors.Join(err, wrong)
	}
	return nil, errors.Join(fmt.Errorf("no %s in the data directory matches the new key named in %s: stop the replica "+
		"and run prime recover", config.SessionKeys, RenewalFile), err)
}

// noteLossInDoubt notes that a replica has forgotten what it signed, which was in doubt in its epoch, if it has no key
// for the next one but its permanent one.
func (t *epochRuntime) noteLossInDoubt(d *reconfig.Document, write func(string, []byte) error) error {
	next := t.cfg
	next.Cluster = d.Change.Next
	if !t.node.Uncertain() || next.FindSelf() || !next.FindPermanent() {
		return nil
	}
	return noteLoss(t.cfg, write, stateLoss{Why: "it was renewed since its folder was copied"})
}

// pendingRekey is why a replica takes part in nothing until it is renewed; nil: nothing keeps it from that. Where
// the cluster has the new key already, the replica is renewed.
func pendingRekey(cfg config.Config) (*stateLoss, error) {
	f, err := readStateLoss(cfg.Dir)
	if f == nil || err != nil {
		return nil, err
	}
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	if hex.EncodeToString(self.PublicKey) != f.Session {
		return f, nil
	}
	return nil, nil
}

// Forget is prime.Forget.
func Forget(cfg config.Config, why string) error {
	if err := node.CheckBuild(cfg); err != nil {
		return err
	}
	folder, err := node.Lock(cfg)
	if err != nil {
		return err
	}
	return errors.Join(noteLoss(cfg, folder.Write, stateLoss{Why: why}), folder.Release())
}

// withdrawLoss takes back that a replica has forgotten what it signed: its log is there, or the epoch of the log is
// over. The key that the others may be certifying stays, in case they do.
func (o *opening) withdrawLoss(cfg config.Config, log bool) {
	if log {
		o.Log.Info("the write-ahead log is available again; this replica has lost no state")
	} else {
		o.Log.Info("this replica resumes because it no longer needs the missing write-ahead log", "epoch", cfg.Cluster.Epoch)
	}
	err := errors.Join(vfs.Remove(filepath.Join(cfg.Dir, RenewalFile)), fsutil.SyncFolder(cfg.Dir))
	if err != nil {
		o.Log.Warn("cannot remove the file that records that this replica needs a new key", "error", err)
	}
}

// noteLoss is Forget for a folder that is locked; write writes a file there, whole or not at all.
func noteLoss(cfg config.Config, write func(string, []byte) error, f stateLoss) error {
	// One that cannot be read is made anew, and so is one without its key.
	if was, _ := pendingRekey(cfg); was != nil && was.covers(&f) {
		if _, err := was.key(cfg.Dir); err == nil {
			return nil
		}
	}
	return promiseKey(cfg, write, f)
}

// rekeyAgain has a replica get another key than its folder says, which was copied: it may have got that one since, and
// signed with it. The folder stays a copy if the replica can go on in a later epoch without a new key: it may have
// signed something there, too, before the copy was put back. So it asks the others there whether its folder is older.
func rekeyAgain(cfg config.Config, folder *dirlock.Folder, f stateLoss) error {
	if err := promiseKey(cfg, folder.Write, f); err != nil || f.Log || f.Epoch != 0 {
		return err
	}
	return folder.Stay()
}

// promiseKey makes the key that a replica is to get, and the file that says so.
func promiseKey(cfg config.Config, write func(string, []byte) error, f stateLoss) error {
	name := config.SessionKeyFile(cfg.Cluster.Epoch + 1)
	path := filepath.Join(cfg.Dir, name)
	if err := vfs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // of a renewal that never came
		return err
	}
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return err
	}
	if err := config.WriteKey(path, key, fmt.Sprintf("replica r%d since its renewal", cfg.Node.ID)); err != nil {
		return err
	}
	f.Since, f.Session = time.Now().UTC(), hex.EncodeToString(public)
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return err
	}
	if err := write(RenewalFile, append(text, '\n')); err != nil {
		return err
	}
	// How the epoch ends is known by others, too, and better.
	if err := vfs.Remove(filepath.Join(cfg.Dir, node.EndingFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// removeRekeyFiles removes what was there only for a renewal, and the keys that the replica has no longer.
func removeRekeyFiles(cfg config.Config) error {
	files, err := vfs.ReadDir(cfg.Dir)
	self, _ := cfg.Cluster.Replica(cfg.Node.ID)
	errs := []error{err, identity.Settle(cfg.Dir, self), config.MarkNew(cfg.Dir)}
	for _, f := range files {
		path := filepath.Join(cfg.Dir, f.Name())
		if session, _ := filepath.Match(config.SessionKeys, f.Name()); !session {
			continue
		}
		if key, err := config.ReadKey(path); err == nil && !bytes.Equal(key, cfg.Key) {
			errs = append(errs, vfs.Remove(path))
		}
	}
	if err := vfs.Remove(filepath.Join(cfg.Dir, RenewalFile)); !errors.Is(err, fs.ErrNotExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
