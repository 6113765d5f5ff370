package proxy

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/primebft/prime/cmd/prime/internal/longpoll"
)

// parameters are the values of a request's query string.
type parameters struct {
	timeout     time.Duration
	after       *uint64 // the query waits for a later ordinal
	receipt     bool    // the caller wants a receipt instead of the bare result
	withPayload bool    // the receipt carries the payload
}

// wait returns the time for which the request may wait for an ordinal, however well the cluster works.
func (p parameters) wait() time.Duration {
	if p.after == nil {
		return 0
	}
	return longpoll.Wait(p.timeout)
}

// parseParameters reads the query string. It refuses unknown names, so that a misspelled one is not ignored.
func parseParameters(query string, op operation) (parameters, error) {
	p := parameters{timeout: defaultTimeout}
	values, err := url.ParseQuery(query)
	if err != nil {
		return p, fmt.Errorf("%w: %v", errBadRequest, err)
	}
	for name, list := range values {
		if len(list) > 1 {
			return p, fmt.Errorf("%w: specify the parameter %q once", errBadRequest, name)
		}
		err := p.set(op, name, list[0])
		if err != nil {
			return p, fmt.Errorf("%w: %v", errBadRequest, err)
		}
	}
	switch {
	case p.withPayload && !p.receipt:
		return p, fmt.Errorf("%w: with_payload applies to a receipt; add receipt=true", errBadRequest)
	case p.after != nil && p.receipt:
		return p, fmt.Errorf("%w: a receipt creates an ordinal, which would end the next wait; omit after or receipt",
			errBadRequest)
	}
	return p, nil
}

// set parses one parameter of an operation.
func (p *parameters) set(op operation, name, value string) (err error) {
	switch {
	case name == "timeout":
		seconds, err := strconv.ParseFloat(value, 64)
		if valid := err == nil && seconds > 0 && seconds <= maxTimeout.Seconds(); !valid {
			return fmt.Errorf("timeout must be a number of seconds, above 0 and at most %v", maxTimeout.Seconds())
		}
		p.timeout = time.Duration(seconds * float64(time.Second))
	case name == "after" && op == opQuery:
		ordinal, err := strconv.ParseUint(value, 10, 64)
		if err != nil {
			return errors.New("after must be an ordinal; send the header Prime-Ordinal of the previous response")
		}
		p.after = &ordinal
	case name == "receipt" && op != opTicket:
		p.receipt, err = strconv.ParseBool(value)
	case name == "with_payload" && op != opTicket:
		p.withPayload, err = strconv.ParseBool(value)
	default:
		return fmt.Errorf("this path has no parameter %q; omit it", name)
	}
	if err != nil {
		return fmt.Errorf("%s must be true or false", name)
	}
	return nil
}
