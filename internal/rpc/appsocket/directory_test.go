package appsocket

import (
	"os"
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
