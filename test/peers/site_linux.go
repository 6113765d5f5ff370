package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

// siteScript is for ip -batch. The device's queue is long, so that only the router drops packets.
const siteScript = `link set lo up
link set wan mtu %d txqueuelen 20000 up
address add %s/32 dev wan
route add %s/24 dev wan congctl %s
`

// create moves the calling thread into a new namespace, and configures that.
func (s *site) create(id int, congestion string) error {
	err := unix.Unshare(unix.CLONE_NEWNET)
	if err != nil {
		return fmt.Errorf("creating a namespace: %w; run as root, or under `unshare --map-root-user`", err)
	}
	device, err := unix.NewIfreq("wan")
	if err != nil {
		return err
	}
	device.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	s.tun, err = unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.IoctlIfreq(s.tun, unix.TUNSETIFF, device)
	}
	if err != nil {
		return fmt.Errorf("/dev/net/tun: %w; load the kernel module tun, and give this user access", err)
	}
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(fmt.Sprintf(siteScript, mtu, siteAddress(id), siteAddress(0), congestion))
	out, err := ip.CombinedOutput()
	if err != nil {
		return fmt.Errorf("ip: %w %q; install iproute2, and load the kernel module tcp_%s",
			err, bytes.TrimSpace(out), congestion)
	}
	// Otherwise TCP would start slowly after each pause between batches. The setting applies only to the namespace.
	return os.WriteFile("/proc/sys/net/ipv4/tcp_slow_start_after_idle", []byte("0"), 0)
}
