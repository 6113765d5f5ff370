// Package overload_test overloads whole replicas with real clients, in virtual time. See docs/internals/overload.md.
package overload_test

import (
	"fmt"
	"time"

	"github.com/primebft/prime/config"
)

// bottleneck is the resource that limits a cluster.
type bottleneck string

const (
	linkBound        bottleneck = "link"
	cpuBound         bottleneck = "cpu"
	diskBound        bottleneck = "disk"
	applicationBound bottleneck = "application"
	votesBound       bottleneck = "votes" // not in the matrix; a slow replica has two thirds of its peers' CPU
)

// cell is one cluster of the matrix.
type cell struct {
	n          int
	preset     config.Preset
	auth       config.Auth
	bottleneck bottleneck
}

func matrix() (cells []cell) {
	for _, n := range []int{4, 7} {
		for _, preset := range []config.Preset{config.PresetLAN, config.PresetWAN} {
			for _, auth := range []config.Auth{config.AuthReplica, config.AuthClient} {
				for _, b := range []bottleneck{linkBound, cpuBound, diskBound, applicationBound} {
					cells = append(cells, cell{n, preset, auth, b})
				}
			}
		}
	}
	return cells
}

func (c cell) String() string {
	auth := "unsigned"
	if c.auth == config.AuthClient {
		auth = "signed"
	}
	return fmt.Sprintf("n%d-%s-%s-%s", c.n, c.preset, auth, c.bottleneck)
}

// resources describes a machine, and the updates that exhaust it. A resource that is zero is unlimited.
type resources struct {
	payloadBytes int
	uplinkBits   int64         // per second
	diskBytes    int           // per second
	cpuFactor    time.Duration // multiplies the costs of the CPU model
	compute      time.Duration // the application's CPU time for an update
	execute      time.Duration // the application's other time for an update
	state        *blockState   // the application's constant state; nil: one byte
}

// resources returns a machine of the cell, with a multiple of its speed. The capacities are little above 100 updates
// per second, because a run's real time grows with them. After a change here, run TestBaseline.
func (c cell) resources(speed int) resources {
	r, divisor := resources{payloadBytes: 100}, time.Duration(speed)
	switch c.bottleneck {
	case linkBound:
		r.payloadBytes, r.uplinkBits = 32<<10, 100e6*int64(speed)
		if c.preset == config.PresetWAN {
			r.payloadBytes, r.uplinkBits = 8<<10, 10e6*int64(speed)
		}
	case cpuBound:
		r.cpuFactor, r.compute = 10/divisor, 4*time.Millisecond/divisor
	case votesBound:
		r.payloadBytes, r.cpuFactor = 300, 48/(1+divisor)
	case diskBound:
		r.payloadBytes, r.diskBytes = 4<<10, 1.2e6*speed
	case applicationBound:
		r.execute = 9 * time.Millisecond / divisor
	}
	return r
}

// delay is the one-way delay between any two machines, including those of clients.
func (c cell) delay() time.Duration {
	if c.preset == config.PresetWAN {
		return 50 * time.Millisecond
	}
	return 200 * time.Microsecond
}

// lightLimit is the limit for the light client's median latency during an overload.
func (c cell) lightLimit() time.Duration {
	if c.preset == config.PresetWAN {
		return 3 * time.Second
	}
	return time.Second
}
