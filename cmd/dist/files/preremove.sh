#!/bin/sh
set -e
# Debian says "remove", Red Hat 0. An upgrade stops nothing.
case $1 in
remove | 0)
	[ ! -d /run/systemd/system ] || systemctl stop 'prime@*.service' 'prime-etcd-*@*.service' 'prime-classic@*.service'
	;;
esac
