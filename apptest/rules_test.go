package apptest_test

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"

	"github.com/primebft/prime/app"
	"github.com/primebft/prime/apptest"
	"github.com/primebft/prime/config"
)

// TestRaiseRules: only Options.RaiseRules finds a defect in the code for version 8.
func TestRaiseRules(t *testing.T) {
	for _, raise := range []bool{false, true} {
		var seen sync.Map
		report, err := apptest.Run(func(int, string) (app.Func, error) {
			return func(r app.Record) []byte {
				if seen.Store(r.Rules, true); r.Rules == config.NewestRules {
					return nil
				}
				if r.Rules != 8 || r.Epoch != 1 {
					t.Errorf("a record of epoch %d has rules %d", r.Epoch, r.Rules)
				}
				return strconv.AppendUint(nil, rand.Uint64(), 10)
			}, nil
		}, apptest.Options{Updates: []string{"a"}, Count: 20, RaiseRules: raise})
		_, newest := seen.Load(config.NewestRules)
		if err != nil || !newest || (report.Defect != nil) != raise {
			t.Errorf("RaiseRules %v: the newest version occurs: %v; error %v; report:\n%v", raise, newest, err, report)
		}
	}
}
