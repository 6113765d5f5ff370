// Package leaks checks that resources level off. It measures the whole process, so it shares that with no other tests.
package leaks
