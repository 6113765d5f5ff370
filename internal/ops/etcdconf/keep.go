package etcdconf

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/sys/fsutil"
	"github.com/primebft/prime/internal/sys/vfs"
)

// KeepFile, in a frontend's directory, names a restore whose revisions must not be raised: the restored cluster's ID
// and its first epoch.
const KeepFile = "keep-revisions"

// KeepRevisions writes KeepFile for the first configuration of a restored cluster, or removes it.
func KeepRevisions(dir string, restored config.Cluster, keep bool) error {
	file := filepath.Join(dir, KeepFile)
	if keep {
		return fsutil.Replace(file, fmt.Appendf(nil, "%x %d\n", restored.ID, restored.Epoch))
	}
	if err := vfs.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// KeptRestore returns the epoch in KeepFile. It is 0 if there is no such file, or if that is for another cluster.
func KeptRestore(dir string, cluster [32]byte) (epoch uint32, err error) {
	file := filepath.Join(dir, KeepFile)
	text, err := fsutil.ReadUpTo(file, vfs.MaxSecret)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	var id []byte
	if _, err := fmt.Sscanf(string(text), "%x %d\n", &id, &epoch); err != nil || len(id) != len(cluster) {
		return 0, &config.Problem{File: file, What: "it is damaged",
			Remedy: "remove it; to keep the restored revisions, then run prime-etcd bump-revision --skip"}
	}
	if !bytes.Equal(id, cluster[:]) {
		return 0, nil
	}
	return epoch, nil
}
