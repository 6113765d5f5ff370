package wire

import (
	"reflect"
	"testing"
)

// TestPrivateMessagesNeedNoProof: exactly those that nothing embeds can come without, and only where that is agreed on.
func TestPrivateMessagesNeedNoProof(t *testing.T) {
	t.Parallel()
	signed := limitsFor(4)
	plain := signed
	plain.Plain = true
	embedded, holders := kinds(0), kinds(0)
	for _, s := range samples(4, false) {
		walk(reflect.ValueOf(s.env.Msg), func(e *Envelope) {
			embedded |= kindSet(e.Kind)
			holders |= kindSet(s.env.Kind)
		})
		if Unsigned(s.env.Raw) {
			t.Errorf("%s has a proof, and is called unsigned", s.name)
		}
		if _, err := plain.Decode(s.env.Raw); err != nil {
			t.Errorf("%s is refused with a proof: %v", s.name, err)
		}
		bare := NewEnvelope(s.env.Header, s.env.Msg)
		bare.Finish(Proof{})
		if _, err := signed.Decode(bare.Raw); err == nil {
			t.Errorf("%s without a proof is accepted where all have one", s.name)
		}
		got, err := plain.Decode(bare.Raw)
		if (err == nil) != s.env.Kind.Private() {
			t.Errorf("%s without a proof: %v", s.name, err)
		}
		if Unsigned(bare.Raw) != simple.has(s.env.Kind) {
			t.Errorf("%s without a proof is called unsigned: %v", s.name, Unsigned(bare.Raw))
		}
		if err == nil && !reflect.DeepEqual(got, bare) {
			t.Errorf("%s: decoded\n%+v\nwant\n%+v", s.name, got, bare)
		}
	}
	if private := simple | wrapping; embedded == 0 || embedded&private != 0 || holders&private != wrapping {
		t.Errorf("the kinds %b are embedded and %b hold them; %b are called private, and %b of these wrapping", embedded,
			holders, private, wrapping)
	}
}

// walk calls f for every envelope inside a value.
func walk(v reflect.Value, f func(*Envelope)) {
	if e, ok := v.Interface().(*Envelope); ok {
		if e != nil {
			f(e)
			walk(reflect.ValueOf(e.Msg), f)
		}
		return
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if !v.IsNil() {
			walk(v.Elem(), f)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				walk(v.Field(i), f)
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			walk(v.Index(i), f)
		}
	}
}
