// Package regions has two networks with unequal delays, like those between the regions of a cloud. The tests in virtual
// time and the comparison with other engines use the same ones.
package regions

import (
	"math"
	"time"
)

// The networks. Their first four sites have round trips of 10 to 36 ms, and of 24 to 154 ms.
const (
	Continent = "continent"
	World     = "world"
)

// places has seven sites of each network on a plane, whose unit is a millisecond of one-way delay.
var places = map[string][][2]float64{
	Continent: {{0, 0}, {-12, 2}, {-5, -1}, {4, 10}, {-7, 3}, {1, -5}, {-10, -10}},
	World:     {{0, 0}, {-32, 0}, {34, 5}, {45, 0}, {-6, 3}, {10, -56}, {46, 12}},
}

// Delay returns the one-way delay between two sites, numbered from 1 to 7. It panics for an unknown network.
func Delay(network string, from, to int) time.Duration {
	a, b := places[network][from-1], places[network][to-1]
	return time.Duration(float64(time.Millisecond) * math.Hypot(a[0]-b[0], a[1]-b[1]))
}
