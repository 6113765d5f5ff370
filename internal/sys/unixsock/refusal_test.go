package unixsock

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLinksInUseAreKept(t *testing.T) {
	dir := t.TempDir()
	listen(t, dir)
	file, link := filepath.Join(dir, "file"), filepath.Join(dir, "link")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	const noSocket = "which is not a socket"
	for target, want := range map[string]string{file: noSocket, "file": noSocket, dir: noSocket,
		name: "another process serves"} {
		if err := os.Symlink(target, link); err != nil {
			t.Fatal(err)
		}
		if err := Check(dir, "link"); (err != nil) != (want == noSocket) {
			t.Errorf("checking a link to %s: %v", target, err)
		}
		_, err := Listen(dir, "link")
		if now, _ := os.Readlink(link); now != target || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the link to %s now leads to %q: %v, want %q", target, now, err, want)
		}
		if err := os.Remove(link); err != nil {
			t.Fatal(err)
		}
	}
}

func TestRefusalsCannotFillLog(t *testing.T) {
	var log bytes.Buffer
	l := Listener{Log: slog.New(slog.NewTextHandler(&log, nil))}
	for range 1000 {
		l.noteRefusal(7, nil)
	}
	if strings.Count(log.String(), " uid=7 ") != 10 {
		t.Errorf("want 10 warnings, got\n%s", &log)
	}
}

func TestSharedDirectoryIsRefused(t *testing.T) {
	for mode, refused := range map[os.FileMode]bool{0o755: false, 0o770: false, 0o703: true, os.ModeSticky | 0o777: true} {
		dir := t.TempDir()
		if err := os.Chmod(dir, mode); err != nil {
			t.Fatal(err)
		}
		err := CheckDirectory(dir, "")
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "chmod o-w") {
			t.Errorf("mode %v: %v", mode, err)
		}
	}
}
