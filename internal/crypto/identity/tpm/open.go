package tpm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"
	"github.com/google/go-tpm/tpm2/transport/linuxtpm"

	"github.com/primebft/prime/internal/sys/unixsock"
	"github.com/primebft/prime/internal/sys/vfs"
	"github.com/primebft/prime/internal/sys/vnet"
)

// answerTime is how long a TPM at a socket has for each answer. Making a key takes a slow one some seconds.
const answerTime = 30 * time.Second

// with opens a TPM for as long as do takes, and says in words what is wrong with it.
func with(ctx context.Context, path string, do func(transport.TPM) error) error {
	info, err := vfs.Stat(path)
	if err != nil {
		return explain(path, err)
	}
	if info.Mode()&fs.ModeSocket != 0 {
		if err := unixsock.CheckAncestors(path); err != nil {
			return explain(path, err)
		}
		return explain(path, do(socket{ctx, path}))
	}
	device, err := linuxtpm.Open(path)
	if err != nil {
		return explain(path, err)
	}
	return explain(path, errors.Join(do(device), device.Close()))
}

// explain names the remedy for what users meet.
func explain(path string, err error) error {
	remedy := ""
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("TPM %s: there is no such device: check ls /dev/tpm*, and that the TPM is enabled in the firmware",
			path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("TPM %s: permission denied: add the user to the group of the device, on most systems tss", path)
	case errors.Is(err, linuxtpm.ErrFileIsNotDevice):
		return fmt.Errorf("TPM %s: it is neither a device nor a Unix socket: the device of most systems is "+
			"/dev/tpmrm0", path)
	case errors.Is(err, tpm2.TPMRCIntegrity):
		remedy = ": the key was created by another TPM, or this TPM has been cleared: replace the replica with prime " +
			"change --replace-replica"
	case errors.Is(err, tpm2.TPMRCInitialize):
		remedy = ": it was not started: a software TPM needs the flag startup-clear"
	}
	return fmt.Errorf("TPM %s: %w%s", path, err, remedy)
}

// socket is a TPM at a Unix socket, as emulators offer it: one connection for each command. A TPM that does not
// answer holds up nobody for long.
type socket struct {
	ctx  context.Context
	path string
}

// Send implements transport.TPM.
func (s socket) Send(command []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(s.ctx, answerTime)
	defer cancel()
	conn, err := vnet.Dial(ctx, nil, "unix", s.path)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	answer, err := exchange(conn, command)
	if err != nil && ctx.Err() != nil {
		return nil, fmt.Errorf("it does not answer: %w", ctx.Err())
	}
	return answer, err
}

// exchange sends a command and reads the answer, whose length is in its head.
func exchange(conn net.Conn, command []byte) ([]byte, error) {
	const most = 4096 // as for devices
	if _, err := conn.Write(command); err != nil {
		return nil, err
	}
	head := make([]byte, 10)
	if _, err := io.ReadFull(conn, head); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[2:])
	if size < 10 || size > most {
		return nil, fmt.Errorf("invalid response of %d bytes: the device is not a TPM", size)
	}
	answer := append(head, make([]byte, size-10)...)
	_, err := io.ReadFull(conn, answer[10:])
	return answer, err
}
