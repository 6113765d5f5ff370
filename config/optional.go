package config

import "math"

// optionalNumber is a non-negative integer that is written only if it is not zero.
type optionalNumber struct{ p *int }

func (v optionalNumber) number() integer { return integer{v.p, 0, math.MaxInt32} }

func (v optionalNumber) set(raw any) *Problem { return v.number().set(raw) }
func (v optionalNumber) check() *Problem      { return v.number().check() }
func (v optionalNumber) literal() string      { return v.number().literal() }

// implied reports that the setting has to be left out: earlier programs, which may take part, do not know it.
func (v optionalNumber) implied() bool { return *v.p == 0 }

// optionalRate is a rate that is not written while it is 0, because earlier releases reject its key.
type optionalRate struct{ rate }

func (v optionalRate) implied() bool { return *v.p == 0 }
