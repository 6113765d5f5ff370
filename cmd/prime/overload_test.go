package main

import (
	"strings"
	"testing"
)

func TestOverloadMakesItsOwnLoad(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--rate=5", "--dir=x"} {
		if r := command("bench", "--overload", flag); r.code != exitUsage || !strings.Contains(r.err, "--overload: ") {
			t.Errorf("%s: exit %d, %s", flag, r.code, r.err)
		}
	}
}
