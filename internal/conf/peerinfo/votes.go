package peerinfo

import (
	"fmt"
	"strings"

	"github.com/primebft/prime/internal/sys/figures"
)

// CheckpointVotes says why checkpoints do not become stable, as one replica sees it.
type CheckpointVotes struct {
	Ordinal uint64  `json:"ordinal"` // of the checkpoint whose votes are listed
	Groups  [][]int `json:"groups"`  // the replicas of each group have equal checkpoints; the largest comes first
	Missing []int   `json:"missing"` // replicas whose vote is not known

	Differ   bool `json:"differ"`    // the replica has the health warning states-differ
	Overdue  bool `json:"overdue"`   // it has the health warning checkpoint-overdue
	NoQuorum bool `json:"no_quorum"` // no group can become a quorum, whatever the missing replicas vote for
	Stalled  bool `json:"stalled"`   // the checkpoint is the epoch's last, so nothing is executed
}

// GroupsText lists the groups, as in "r1 r2 | r3 r4".
func (v *CheckpointVotes) GroupsText() string {
	var groups []string
	for _, ids := range v.Groups {
		groups = append(groups, strings.Join(figures.Replicas(ids), " "))
	}
	return strings.Join(groups, " | ")
}

// String describes the votes for operators.
func (v *CheckpointVotes) String() string {
	if len(v.Groups) == 0 {
		return fmt.Sprintf("no vote is known for the checkpoint of ordinal %d", v.Ordinal)
	}
	text := fmt.Sprintf("at ordinal %d, the groups with equal checkpoints are [%s]", v.Ordinal, v.GroupsText())
	if len(v.Missing) > 0 {
		text += ", and no vote is known from " + strings.Join(figures.Replicas(v.Missing), " ")
	}
	return text
}
