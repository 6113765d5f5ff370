package feature_test

import (
	"testing"

	"github.com/primebft/prime/config"
	"github.com/primebft/prime/internal/proto/feature"
)

// TestVersions pins each feature to its version. Replicas of different releases run in one cluster, so a feature that
// moved to another version would make them disagree.
func TestVersions(t *testing.T) {
	t.Parallel()
	for since, features := range map[int][]feature.Feature{
		2: {feature.VersionSetting, feature.UnsignedMessages, feature.FlowControl, feature.OverdueLeaders,
			feature.StateLossCheck, feature.KeyRotation, feature.DeviceKeys, feature.Resets,
			feature.ImageReferences},
		3: {feature.SessionAging},
		4: {feature.Offers, feature.IdleReplicas, feature.Readers, feature.NoReplicaUpdates},
		5: {feature.EarlyVotes},
		6: {feature.CheckpointContent, feature.TransfersAtTimeZero, feature.SequencedReports, feature.OneExecutionRule,
			feature.RequestedCheckpoints, feature.LateVotes},
		7: {feature.Rates, feature.CheckpointSchedule, feature.PredecessorDigests,
			feature.Rejoining, feature.SignedBatches},
		8: {feature.RebasedChanges, feature.SharedKeys, feature.ProvenMembers, feature.ChargedWork},
		9: {feature.RaiseEpoch, feature.SQLGuarantees, feature.Views, feature.WideFastPath,
			feature.LongFastPath},
	} {
		for i, f := range features {
			if f.Since() != since || f.In(0) || f.In(since-1) || !f.In(since) || !f.In(feature.Newest) {
				t.Errorf("feature %d of version %d is active from version %d on", i+1, since, f.Since())
			}
		}
	}
}

// TestPublicConstant checks the one public constant that repeats a row of the table. It has to stay untyped.
func TestPublicConstant(t *testing.T) {
	t.Parallel()
	if config.ReaderRules != feature.Readers.Since() {
		t.Errorf("config.ReaderRules is %d, want %d", config.ReaderRules, feature.Readers.Since())
	}
}
