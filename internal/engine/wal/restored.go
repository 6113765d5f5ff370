package wal

import (
	"github.com/primebft/prime/internal/proto/wire"
	"github.com/primebft/prime/storage"
)

// Restored returns the ordinals of the checkpoints that the core was given, from a record on. It decodes no messages.
func Restored(log storage.Log, from uint64, limits wire.Limits) (ordinals []uint64, err error) {
	each := func(e Entry) error {
		if e.Input.Restored != nil {
			ordinals = append(ordinals, e.Input.Restored.Ordinal)
		}
		return nil
	}
	steps := &Steps{limits: limits, skim: true}
	err = log.Read(from, func(_ uint64, r storage.Record) error {
		switch r.Kind {
		case kindInputs:
			return parseInputs(r.Data, func([]byte) (*wire.Envelope, error) { return nil, nil }, each)
		case kindSteps:
			return steps.Parse(r.Data, each)
		}
		return nil
	})
	return ordinals, err
}
