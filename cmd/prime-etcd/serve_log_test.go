package main

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
)

func TestLogOutputs(t *testing.T) {
	file := filepath.Join(t.TempDir(), "log")
	for _, test := range []struct {
		outputs              []string
		stderr, stdout, kept int // lines
	}{{nil, 1, 0, 0}, {[]string{file}, 0, 0, 2}, {[]string{"stdout", file, "default", file}, 1, 2, 4}} {
		var stdout, stderr bytes.Buffer
		on := commandline.New(t.Context(), nil, &stdout, &stderr)
		err := logFlags{LogFormat: "json", LogOutputs: test.outputs}.withLog(on, func() error {
			on.Log.Debug("hidden")
			on.Log.Info("shown")
			return errors.New("failure")
		})
		kept, _ := os.ReadFile(file)
		lines := func(b []byte) int { return bytes.Count(b, []byte(`"msg":`)) }
		if err == nil || lines(stderr.Bytes()) != test.stderr || lines(stdout.Bytes()) != test.stdout ||
			lines(kept) != test.kept {
			t.Errorf("%v: %v\nstderr: %s\nstdout: %s\nfile: %s", test.outputs, err, &stderr, &stdout, kept)
		}
	}
}

func TestLogRotation(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "etcd.log")
	file, err := logFlags{LogOutputs: []string{path}, LogRotation: true, Rotation: `{"maxsize": 1}`}.openLogFile(path)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for range 2 {
		if _, err := file.Write(make([]byte, 600<<10)); err != nil {
			t.Fatal(err)
		}
	}
	if files, _ := os.ReadDir(dir); len(files) != 2 {
		t.Errorf("files after 1.2 MiB: %v", files)
	}
}

func TestInvalidLogSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	const (
		rotate = "--log-outputs log --enable-log-rotation --log-rotation-config-json "
		trace  = "--enable-distributed-tracing --distributed-tracing-"
	)
	for flags, words := range map[string]string{
		"--log-outputs missing/log":               "a file that this user can write",
		"--enable-log-rotation":                   "exactly one file",
		"--enable-log-rotation --log-outputs a,b": "exactly one file",
		rotate + `{"max_size":1}`:                 "unknown field",
		rotate + `{"maxage":-1}`:                  "negative",
		"--warning-apply-duration=-1s":            "negative",
		trace + "sampling-rate 1000001":           "from 0 to",
		trace + "address collector":               "HOST:PORT",
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields("serve --dir none "+flags), nil, &out, &out)
		if code != 2 || !strings.Contains(out.String(), words) {
			t.Errorf("%s: exit %d, %s; want %q", flags, code, &out, words)
		}
	}
}

func TestLogFileIsReopened(t *testing.T) {
	for _, rotation := range []bool{false, true} {
		path := filepath.Join(t.TempDir(), "log")
		file, err := logFlags{LogOutputs: []string{path}, LogRotation: rotation}.openLogFile(path)
		if err != nil {
			t.Fatal(err)
		}
		_, before := file.Write([]byte("old"))
		err = errors.Join(before, os.Rename(path, path+".1"), reopenLogFile(file, path))
		_, after := file.Write([]byte("new"))
		text, _ := os.ReadFile(path)
		if err := errors.Join(err, after, file.Close()); err != nil || string(text) != "new" {
			t.Errorf("rotation %v: the new file has %q: %v", rotation, text, err)
		}
	}
}
