package reader

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/internal/apply/follower"
)

// A change of any byte, and another key, make a frame unreadable.
func TestSpoolFile(t *testing.T) {
	path, key, base := filepath.Join(t.TempDir(), SpoolName), [32]byte{1}, follower.Checkpoint{Ordinal: 7, Records: 1}
	f, err := createSpoolFile(path, key, base, 3)
	if err == nil {
		records := []app.Record{{Ordinal: 8, Index: 1, Total: 1, Payload: []byte("update")}}
		err = errors.Join(f.append([32]byte{9}, &follower.Answer{Topic: follower.Records, Records: records}), f.file.Close())
	}
	whole, unread := os.ReadFile(path)
	if err := errors.Join(err, unread); err != nil {
		t.Fatal(err)
	}
	read := func(content []byte, key [32]byte) error {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		f, head, err := openSpoolFile(path, key)
		if err != nil {
			return err
		}
		defer f.file.Close()
		sum, a, _, err := f.read(f.first)
		if err == nil && (head.Checkpoint != base || head.Number != 3 || sum[0] != 9 || lastOrdinal(a.Records) != 8) {
			t.Errorf("read %+v and %+v", head, a)
		}
		return err
	}
	if err := read(whole, key); err != nil {
		t.Fatal(err)
	}
	if read(whole, [32]byte{2}) == nil || read(whole[:len(whole)-1], key) == nil {
		t.Error("another key, or a truncated file, is accepted")
	}
	for i := range whole {
		if whole[i]++; read(whole, key) == nil {
			t.Errorf("a change of byte %d is accepted", i)
		}
		whole[i]--
	}
}
