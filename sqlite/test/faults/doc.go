// Package faults runs a service in SQL as real processes, under load, through the failures and procedures of the
// manual.
package faults
