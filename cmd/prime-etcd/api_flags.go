package main

import (
	"math"
	"strconv"
	"time"

	"github.com/primebft/prime/cmd/prime-etcd/internal/front"
)

// apiFlags are the flags of serve for automatic compaction and the member list.
type apiFlags struct {
	CompactionMode      string `name:"auto-compaction-mode" enum:"periodic,revision" default:"periodic" help:"How to interpret --auto-compaction-retention: periodic or revision."`
	CompactionRetention string `name:"auto-compaction-retention" default:"0" help:"History to keep: a duration such as 30m (hours without a unit), or in revision mode a number of revisions. 0 disables automatic compaction."`
	MemberList          string `enum:"all,self" default:"all" help:"Frontends to show in the member list: all, or only this one (self)."`
}

// compaction parses the two flags of automatic compaction.
func (f *apiFlags) compaction() (front.Compaction, error) {
	text := f.CompactionRetention
	if text == "" { // as in etcd
		return front.Compaction{}, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if f.CompactionMode == "revision" {
		if err != nil || n < 0 {
			return front.Compaction{}, usage("--auto-compaction-retention %q: in revision mode, specify a number of "+
				"revisions, such as 10000", text)
		}
		return front.Compaction{Revisions: n}, nil
	}
	if err == nil && n >= 0 && n <= math.MaxInt64/int64(time.Hour) {
		return front.Compaction{Period: time.Duration(n) * time.Hour}, nil
	}
	period, err := time.ParseDuration(text)
	if err != nil || period < 0 {
		return front.Compaction{}, usage("--auto-compaction-retention %q: specify a duration such as 30m, or a number "+
			"of hours", text)
	}
	return front.Compaction{Period: period}, nil
}
