package appsocket

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestSocketInAnotherUsersDirectory(t *testing.T) {
	data, other := t.TempDir(), t.TempDir()
	if os.Geteuid() != 0 || os.Chown(other, 54321, -1) != nil {
		t.Skip("only root can change the owner of a directory")
	}
	if Check(data, other+"/s") == nil {
		t.Error("another user's directory is accepted")
	}
	if err := Check(other, "s"); err != nil {
		t.Errorf("root cannot check a user's data directory: %v", err)
	}
}

func TestSocketInASharedDirectory(t *testing.T) {
	data, other := t.TempDir(), t.TempDir()
	if err := errors.Join(os.Chmod(data, 0o777), os.Chmod(other, 0o777)); err != nil {
		t.Fatal(err)
	}
	for path, refused := range map[string]bool{"": false, "s": false, other + "/s": true} {
		s := New(Info{}, slog.New(slog.DiscardHandler))
		for _, err := range []error{Check(data, path), s.Listen(data, path)} {
			if (err != nil) != refused || refused && !strings.Contains(err.Error(), "chmod o-w") {
				t.Errorf("%q: %v", path, err)
			}
		}
		_ = s.Close()
	}
}
