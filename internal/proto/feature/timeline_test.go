package feature_test

import (
	"testing"

	"github.com/primebft/prime/internal/proto/feature"
)

func TestTimeline(t *testing.T) {
	t.Parallel()
	for timeline, want := range map[feature.Timeline][3]int{
		{}:                   {8, 8, 8},
		{Rules: 3}:           {8, 8, 8},
		{Rules: 8}:           {8, 8, 8},
		{Rules: 9}:           {9, 9, 9},
		{Rules: 9, Since: 2}: {8, 9, 9},
		{Rules: 9, Since: 3}: {8, 8, 9},
	} {
		if got := [3]int{timeline.At(1), timeline.At(2), timeline.At(3)}; got != want {
			t.Errorf("%+v: epochs 1 to 3 have the versions %v, want %v", timeline, got, want)
		}
	}
	if feature.Newest > feature.Unrecorded+1 {
		t.Error("a Timeline cannot tell version 9 from 8 after a later raise; store the first epoch of each version")
	}
}
