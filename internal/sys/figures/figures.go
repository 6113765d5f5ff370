// Package figures formats numbers, times and names for people.
package figures

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Thousands is a whole number: 12,345.
func Thousands(x float64) string {
	digits := fmt.Sprintf("%.0f", x)
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// Bytes is a size: 1.5 MiB.
func Bytes(n int) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", float64(n)/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%d B", n)
}

// Milliseconds is a time, as a number of them.
func Milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }

// Replicas returns the names of replicas: r1, r3.
func Replicas(ids []int) []string {
	out := make([]string, len(ids))
	for i, id := range ids {
		out[i] = "r" + strconv.Itoa(id)
	}
	return out
}

// Moment is a time with its zone, for text that is read on another machine.
func Moment(t time.Time) string { return t.Local().Format(time.DateTime + " MST") }

// Printable replaces the characters of untrusted text that could control a terminal.
func Printable(text string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, text)
}
