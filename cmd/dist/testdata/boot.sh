#!/bin/bash
# Boots the system in the folder ROOT with its own systemd, in namespaces and a control group of its own. It sees
# nothing of this machine's network, processes and files. As root: boot.sh ROOT CGROUP
set -e
root=$1
echo $BASHPID > "$2/cgroup.procs"
export root
exec unshare --fork --pid --mount --uts --ipc --net --cgroup --propagation private --kill-child bash -ec '
mount --bind "$root" "$root"
cd "$root"
mount -t proc proc proc
mount --bind proc/sys proc/sys
mount -o remount,ro,bind proc/sys
mount -t sysfs -o ro sysfs sys
mount -t tmpfs tmpfs sys/fs/cgroup 2>/dev/null || true
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
mkdir dev/shm dev/pts
for n in null zero full random urandom tty; do touch dev/$n; mount --bind /dev/$n dev/$n; done
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
hostname machine
ip link set lo up
mkdir -p old
pivot_root . old
cd /
umount -l old
exec env -i container=other PATH=/usr/sbin:/usr/bin /usr/lib/systemd/systemd --log-target=journal --show-status=no
'
