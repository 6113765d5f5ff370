package reconfig_test

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/conf/reconfig"
)

// TestOriginalReplacesSavedTranslation: the file keeps its past application versions, and never loses an epoch.
func TestOriginalReplacesSavedTranslation(t *testing.T) {
	t.Parallel()
	first, original := inEpoch(t, 1), inEpoch(t, 2)
	original.ApplicationVersion = 1
	translated := original
	translated.Name, translated.Rules = "translated-for-an-older-client", 7
	file := clusterFile(t, first.Encode())
	for i, step := range [][2]config.Cluster{
		{translated, translated}, {first, translated}, {original, original}, {translated, original},
	} {
		if err := reconfig.SaveCluster(file, step[0], time.Second); err != nil {
			t.Fatal(err)
		}
		if saved, err := config.LoadCluster(file); err != nil || saved.Digest() != step[1].Digest() {
			t.Errorf("step %d: the file has epoch %d of %s: %v", i, saved.Epoch, saved.Name, err)
		}
		past := reconfig.ReadPastVersions(file, first.ID)
		if version, known := past.At(1, &original); version != 0 || !known || len(past) != 1 {
			t.Errorf("step %d: past versions are %v", i, past)
		}
	}
}

// TestExportMarkIsIgnored: the mark of an exported file is no past version, and is dropped with the next epoch.
func TestExportMarkIsIgnored(t *testing.T) {
	t.Parallel()
	const mark = "# Kept for followers: epochs 0 to 0 ran application version -7.\n"
	first := inEpoch(t, 1)
	file := clusterFile(t, append(first.Encode(), mark...))
	if past := reconfig.ReadPastVersions(file, first.ID); past != nil {
		t.Errorf("the mark counts as past versions %v", past)
	}
	next := inEpoch(t, 2)
	if err := reconfig.SaveCluster(file, next, time.Second); err != nil {
		t.Fatal(err)
	}
	if text, err := os.ReadFile(file); err != nil || !bytes.Equal(text, next.Encode()) {
		t.Errorf("saved %s: %v", text, err)
	}
}
