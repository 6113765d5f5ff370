package reconfig_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

func TestExportMarkSurvivesOtherEncodings(t *testing.T) {
	c := inEpoch(t, 1)
	c.Rules = 7
	export, wide := reconfig.Export(c, 7), []byte{0xff, 0xfe}
	for _, r := range string(export) {
		wide = append(wide, byte(r), byte(r>>8))
	}
	c.Epoch, c.Rules = 2, 8
	for name, text := range map[string][]byte{"UTF-16": wide, "CR": bytes.ReplaceAll(export, []byte("\n"), []byte("\r"))} {
		file := clusterFile(t, text)
		next, err := reconfig.ParseTolerant(file, c.Encode())
		if err != nil {
			t.Fatal(err)
		}
		next.KeepCurrent(file, nil, slog.Default())
		if saved, err := config.LoadCluster(file); err != nil || saved.Epoch != 2 || saved.Rules != 7 {
			t.Errorf("%s: saved epoch %d with rules %d: %v", name, saved.Epoch, saved.Rules, err)
		}
	}
}
