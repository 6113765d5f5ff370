package main

import (
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/primebft/prime/cmd/internal/commandline"
)

func TestKeygenAdvisesReadAccessForBackups(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	c := keygenCmd{Dir: filepath.Join(t.TempDir(), "backup")}
	err := c.Run(commandline.New(t.Context(), nil, &out, io.Discard))
	if err != nil || !strings.Contains(out.String(), "KEY --add-reader front.pub\n") {
		t.Errorf("%v\n%s", err, &out)
	}
}
