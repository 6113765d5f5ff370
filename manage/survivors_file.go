package manage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/primebft/prime/internal/conf/reconfig"
	"github.com/primebft/prime/internal/ops/clusterdir"
	"github.com/primebft/prime/internal/sys/errkind"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// The files that contain the submission key of a forced reconfiguration, and the copy that does not.

const keyFileMode = 0o600 | vfs.KeepOwner

const missingKeyRemedy = "submit the file that --out named, or use the --dir of the interrupted command; if the " +
	"key is lost, update cluster.toml to the survivors' highest epoch " + reconfig.SeeTrustedFiles +
	", and force another change, or make an ordinary one if that epoch has a quorum"

// publicCopy returns the name of the copy of a change file that lacks the submission key.
func publicCopy(file string) string { return strings.TrimSuffix(file, ".json") + ".public.json" }

// privateFile returns the probable name of the change file of a public copy, or a placeholder.
func privateFile(public string) string {
	name, ok := strings.CutSuffix(public, ".public.json")
	if !ok {
		return "NAME.json"
	}
	if info, err := vfs.Stat(name); err == nil && !info.IsDir() { // --out had no extension
		return name
	}
	return name + ".json"
}

// writeForced writes a forced reconfiguration to a new file, and its public copy beside it.
func (p *plan) writeForced(file string) error {
	err := writeNew(file, p.document.EncodeWithKey(p.key), keyFileMode)
	if err != nil {
		return err
	}
	public := publicCopy(file)
	// The copy of an abandoned change is replaced, because the operator had to destroy only the file with the key.
	if old, key, unread := clusterdir.ReadChangeWithKey(public); unread == nil && old.NeedsKey() && key == nil {
		err = fsutil.Replace(public, p.document.Encode())
	} else {
		err = writeNew(public, p.document.Encode(), 0o644)
	}
	if err != nil {
		return errors.Join(err, vfs.Remove(file))
	}
	p.say("%s contains the key that submits this change: give it only to operators, and destroy every copy after the "+
		"change, or to abandon it; %s lacks the key", file, public)
	return nil
}

// writeNew creates a file that Change.Out names.
func writeNew(file string, text []byte, mode fs.FileMode) error {
	err := fsutil.WriteNew(file, text, mode)
	if errors.Is(err, fs.ErrExist) {
		return errkind.Invalid(fmt.Errorf("--out: %s already exists and was not modified; choose another name", file), err)
	}
	return err
}

// mergePublicCopy adds the signatures in the public copy of a file to d. Older releases can sign only that copy.
func mergePublicCopy(file string, d *reconfig.Document) error {
	public, key, err := clusterdir.ReadChangeWithKey(publicCopy(file))
	if err == nil && (key != nil || !d.Merge(public)) {
		return errors.New("it is not the public copy of this change")
	}
	return err
}

// replaceChange rewrites a change file. key is the submission key that the file contains, or nil.
func replaceChange(file string, d *reconfig.Document, key *reconfig.SubmissionKey) error {
	if key == nil {
		return fsutil.Replace(file, d.Encode())
	}
	unmerged := mergePublicCopy(file, d) // open has reported it
	if unmerged == nil {
		if err := fsutil.Replace(publicCopy(file), d.Encode()); err != nil {
			return err
		}
	}
	next := file + ".new"
	_ = vfs.Remove(next) // a crash may have left it; otherwise WriteNew reports the error
	if err := fsutil.WriteNew(next, d.EncodeWithKey(key), keyFileMode); err != nil {
		return err
	}
	if err := vfs.Rename(next, file); err != nil {
		return errors.Join(err, vfs.Remove(next))
	}
	return fsutil.SyncFolder(filepath.Dir(file))
}

// pendingFile is where the operator's directory has the change and its key, from the first acceptance to completion.
func (p *plan) pendingFile() string {
	digest := p.document.Digest()
	return filepath.Join(filepath.Dir(p.file), fmt.Sprintf("forced-%d-%x.json", p.next.Epoch, digest[:8]))
}

// savePending writes pendingFile. A read-only directory must not prevent a recovery.
func (p *plan) savePending() {
	if p.key == nil {
		return
	}
	err := fsutil.WriteNew(p.pendingFile(), p.document.EncodeWithKey(p.key), keyFileMode)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		p.warn("cannot save the submission key: %v; after an interruption, only a file from --out can finish the change", err)
	}
}

// loadPending takes the key from pendingFile, and reports whether an earlier call has left that file.
func (p *plan) loadPending() (bool, error) {
	d, key, err := clusterdir.ReadChangeWithKey(p.pendingFile())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	case key == nil || d.Digest() != p.document.Digest():
		return false, errkind.Invalid(fmt.Errorf("%s lacks the key of this change; remove it", p.pendingFile()))
	}
	p.key = key
	return true, nil
}

func (p *plan) removePending() {
	if err := vfs.Remove(p.pendingFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		p.warn("cannot remove the submission key: %v; delete that file", err)
	}
}
