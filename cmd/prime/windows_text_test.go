package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"golang.org/x/text/encoding/unicode"
)

// windowsForms returns a text as Windows programs save it.
func windowsForms(text string) map[string]string {
	crlf := strings.ReplaceAll(text, "\n", "\r\n")
	little, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(crlf)
	big, _ := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(crlf)
	return map[string]string{"CRLF": crlf, "mark": "\ufeff" + text, "UTF-16LE": little, "UTF-16BE": big}
}

func updatesOf(text string) (payloads []string, err error) {
	readUpdates(iotest.OneByteReader(strings.NewReader(text)), 16, nil, func(s *submission) bool {
		payloads, err = append(payloads, string(s.payload)), s.err
		return err == nil
	})
	return payloads, err
}

func TestSubmittedLinesFromWindows(t *testing.T) {
	want := []string{"a", "", " größe 😀 ", "sixteen bytes ..", "last"}
	for name, text := range windowsForms(strings.Join(want, "\n")) {
		if got, err := updatesOf(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	binary := []string{"\xff\x00\xc3", "a\rb", "\ufeffc", "\xff\xfe"}
	if got, err := updatesOf(strings.Join(binary, "\n")); err != nil || !slices.Equal(got, binary) {
		t.Errorf("other bytes: %q, %v", got, err)
	}
	if _, err := updatesOf("a\rb\r"); !errors.Is(err, errCarriageReturns) {
		t.Errorf("lines that end with CR: %v", err)
	}
}

func TestSubmittedLinesAreStreamed(t *testing.T) {
	forms := windowsForms("a\n")
	forms["plain"] = "a\n"
	for name, text := range forms {
		synctest.Test(t, func(t *testing.T) {
			in, out := io.Pipe()
			defer out.Close()
			lines := make(chan *submission, 1)
			go readUpdates(in, 16, nil, func(s *submission) bool { return enqueue(lines, s, nil) })
			_, _ = io.WriteString(out, text)
			if synctest.Wait(); len(lines) != 1 || string((<-lines).payload) != "a" {
				t.Errorf("%s: the first line waits for more input", name)
			}
		})
	}
}

func TestJoinFileFromWindows(t *testing.T) {
	for name := range windowsForms("") {
		dir := t.TempDir()
		replica, file := filepath.Join(dir, "r1"), filepath.Join(dir, "c", joinFileName)
		must(t, "keygen", "--dir", replica, "--id", "1")
		mustWithoutTolerance(t, "init", "--dir", filepath.Dir(file), "--f", "0", filepath.Join(replica, "r1.public.toml"))
		text, err := os.ReadFile(file)
		if err = errors.Join(err, os.WriteFile(file, []byte(windowsForms(string(text))[name]), 0o644)); err != nil {
			t.Fatal(err)
		}
		if r := command("join", "--dir", replica, "--from", file); r.code != exitDone {
			t.Errorf("%s: %s", name, r.err)
		}
	}
}
