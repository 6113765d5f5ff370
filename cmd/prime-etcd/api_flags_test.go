package main

import (
	"testing"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
)

func TestCompactionFlags(t *testing.T) {
	for flags, want := range map[[2]string]front.Compaction{
		{"periodic", "0"}: {}, {"revision", "0"}: {}, {"periodic", ""}: {},
		{"periodic", "8"}:    {Period: 8 * time.Hour},
		{"periodic", "5m"}:   {Period: 5 * time.Minute},
		{"revision", "1000"}: {Revisions: 1000},
	} {
		f := apiFlags{CompactionMode: flags[0], CompactionRetention: flags[1]}
		if got, err := f.compaction(); got != want || err != nil {
			t.Errorf("%q: %+v, %v", flags, got, err)
		}
	}
	for _, flags := range [][2]string{{"periodic", "-1"}, {"periodic", "-1h"}, {"periodic", "1d"},
		{"periodic", "9999999999"}, {"revision", "1h"}, {"revision", "-1"}} {
		f := apiFlags{CompactionMode: flags[0], CompactionRetention: flags[1]}
		if got, err := f.compaction(); err == nil {
			t.Errorf("%q: %+v", flags, got)
		}
	}
}
