#!/bin/bash
# Runs a command as a container runtime would: as USER, without privileges, on the read-only root ROOT. Each MOUNT is
# rw:SOURCE:TARGET or ro:SOURCE:TARGET. As root, in a new mount namespace: container.sh ROOT USER MOUNT... -- COMMAND...
set -eu
root=$1 user=$2
shift 2
mount --bind "$root" "$root"
mkdir -p "$root/proc"
mount -t proc proc "$root/proc"
while [ "$1" != -- ]; do
	IFS=: read -r mode source target <<<"$1"
	shift
	mkdir -p "$(dirname "$root$target")"
	if [ -d "$source" ]; then mkdir -p "$root$target"; else touch "$root$target"; fi
	mount --bind -o "$mode" "$source" "$root$target"
done
shift
mount -o remount,bind,ro "$root"
exec setpriv --no-new-privs chroot --userspec="$user" --groups="${user#*:}" "$root" "$@"
