package image

import (
	"bytes"
	"testing"
)

type pacer struct{ next int64 }

type extendedPacer struct {
	pacer
	open int64
}

// sharedState stands for both stateOf1 and stateOf2.
type sharedState struct {
	small    uint8
	added    int64         `image:"added"`
	added1   int32         `image:"replaced"`
	derived  *int          `image:"added,-"`
	release1 bool          `image:"isRelease1"`
	pace     extendedPacer `image:"extended"`
	last     uint16
}

type stateOf1 struct {
	small uint8
	added int32
	pace  pacer
	last  uint16
}

type stateOf2 struct {
	small   uint8
	added   int64
	derived *int `image:"-"`
	pace    extendedPacer
	last    uint16
}

// TestSharedTypes: a tagged type has the fingerprint and the bytes of each type that it replaces, also inside another.
func TestSharedTypes(t *testing.T) {
	t.Parallel()
	first, err := OfRelease1[[2]sharedState](1, "sharedState", "stateOf1")
	if err != nil {
		t.Fatal(err)
	}
	checkShared(t, first, sharedState{1, 0, 6, nil, true, extendedPacer{pacer{3}, 0}, 5}, stateOf1{1, 6, pacer{3}, 5})
	later, err := Of[[2]sharedState](1, "sharedState", "stateOf2")
	if err != nil {
		t.Fatal(err)
	}
	pace := extendedPacer{pacer{3}, 4}
	checkShared(t, later, sharedState{1, 2, 0, nil, false, pace, 5}, stateOf2{1, 2, nil, pace, 5})
}

func checkShared[T any](t *testing.T, l *Layout[[2]sharedState], shared sharedState, released T) {
	t.Helper()
	original, err := Of[[2]T](1)
	if err != nil {
		t.Fatal(err)
	}
	want, err := original.Take(&[2]T{released, released})
	if err != nil {
		t.Fatal(err)
	}
	value := [2]sharedState{shared, shared}
	got, err := l.Take(&value)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got.Append(nil), want.Append(nil)) {
		t.Errorf("image as a %T is %x, want %x", released, got.Append(nil), want.Append(nil))
	}
	if read, err := l.Read(want.Append(nil), limits); err != nil || *read != value {
		t.Errorf("image of a %T is read as %+v, %v; want %+v", released, read, err, value)
	}
}
