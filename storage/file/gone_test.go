package file_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/storage"
	"github.com/primebft/prime/storage/file"
)

// TestLogThatIsGone: no commit succeeds that the next Open would not find.
func TestLogThatIsGone(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(dir string) error{
		"deleted": os.RemoveAll,
		"emptied": func(dir string) error { return errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)) },
		"replaced by a copy": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
		},
	} {
		dir := filepath.Join(t.TempDir(), "log")
		l, err := file.Open(dir, file.Options{})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		records := []storage.Record{{Kind: 1, Data: []byte("x")}}
		if err := errors.Join(l.Commit(records), l.Check(), lose(dir)); err != nil {
			t.Fatal(err)
		}
		if check, commit := l.Check(), l.Commit(records); !errors.Is(check, file.ErrGone) ||
			!errors.Is(commit, file.ErrGone) {
			t.Errorf("%s: Check: %v; Commit: %v", name, check, commit)
		}
	}
}
