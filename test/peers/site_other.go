//go:build !linux

package main

import "errors"

func (*site) create(int, string) error {
	return errors.New("this system has no network namespaces; use Linux")
}
