package store

import (
	"errors"
	"fmt"
	"runtime/debug"

	"github.com/primebft/prime/cmd/prime-etcd/internal/segments"
)

// Guard calls a function that reads the store. A damaged or unreadable file ends that function with a panic, because
// etcd's interfaces have no error for it. Guard reports it to Options.Damaged, and returns it. Each goroutine that
// reads keys or values needs its own Guard.
func (s *Store) Guard(read func()) (damage error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if p == nil {
			return
		}
		if damage = s.machineFault(p); damage == nil {
			panic(p)
		}
		s.reportDamage(damage)
	}()
	read()
	return nil
}

// guardCall is Guard for a function that has an error of its own.
func (s *Store) guardCall(call func() error) (err error) {
	if damage := s.Guard(func() { err = call() }); damage != nil {
		return damage
	}
	if damage, is := errors.AsType[*segments.Damage](err); is {
		s.reportDamage(damage)
	}
	return err
}

func (s *Store) reportDamage(damage error) {
	if s.o.Damaged != nil {
		s.o.Damaged(damage)
	}
}

// machineFault returns the error of a panic that this machine's disk has caused, and nil for any other panic.
func (s *Store) machineFault(p any) error {
	if _, fault := p.(interface{ Addr() uintptr }); fault {
		return fmt.Errorf("cannot read a mapped file in %s: %v; check the disk, and restart", s.o.Dir, p)
	}
	err, _ := p.(error)
	if damage, is := errors.AsType[*segments.Damage](err); is {
		return damage
	}
	return nil
}
