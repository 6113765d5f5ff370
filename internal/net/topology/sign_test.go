package topology

import (
	"crypto/ed25519"
	"reflect"
	"testing"
	"time"

	"github.com/primebft/prime/internal/conf/reconfig"
)

// small is a topology in which every field says something.
func small() *Topology {
	return &Topology{
		Name: "small", Network: [32]byte{7}, Serial: 3,
		Sites: []Site{{"a", []int{1, 3}}, {"b", []int{2}}},
		Nodes: []Node{
			{1, "a", []string{"10.0.0.1:8100"}, make(ed25519.PublicKey, 32)},
			{2, "b", []string{"10.0.0.2:8100"}, make(ed25519.PublicKey, 32)},
		},
		Links: []Link{{1, 2, 4 * time.Millisecond, 10e6}},
	}
}

// TestSignaturesCoverAll: nobody but the operators can change anything in a topology.
func TestSignaturesCoverAll(t *testing.T) {
	t.Parallel()
	_, key, _ := ed25519.GenerateKey(nil)
	_, stranger, _ := ed25519.GenerateKey(nil)
	operators := reconfig.Operators{Quorum: 1, Keys: []ed25519.PublicKey{key.Public().(ed25519.PublicKey)}}
	signed := small()
	if signed.CheckSignatures(operators) == nil {
		t.Error("a topology is accepted that nobody has signed")
	}
	signed.Sign(key)
	if err := signed.CheckSignatures(operators); err != nil {
		t.Error(err)
	}
	changes := 0
	each(reflect.ValueOf(signed).Elem(), func(v reflect.Value) {
		before := reflect.New(v.Type()).Elem()
		before.Set(v)
		switch v.Kind() {
		case reflect.String:
			v.SetString(v.String() + "x")
		case reflect.Uint8, reflect.Uint32:
			v.SetUint(v.Uint() + 1)
		case reflect.Int, reflect.Int64:
			v.SetInt(v.Int() + 1)
		default:
			t.Fatalf("a %s", v.Type())
		}
		if signed.CheckSignatures(operators) == nil {
			t.Errorf("%v has become %v, and the signature still fits", before, v)
		}
		changes++
		v.Set(before)
	})
	if changes < 100 {
		t.Errorf("only %d changes", changes)
	}
	forged := small()
	forged.Sign(stranger)
	if forged.CheckSignatures(operators) == nil {
		t.Error("a stranger can sign")
	}
}

// each calls do for every value in v but signatures.
func each(v reflect.Value, do func(reflect.Value)) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Signatures" {
				each(v.Field(i), do)
			}
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			each(v.Index(i), do)
		}
	default:
		do(v)
	}
}
