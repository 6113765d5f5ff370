#!/bin/sh
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
wants=/etc/systemd/system/multi-user.target.wants
unit=/usr/lib/systemd/system/prime@.service
case $1 in
remove | 0) echo "The data in /var/lib/prime and /var/lib/prime-etcd is kept, as are the users that own it." ;;
# After a switch between prime and prime-minimal, the other package has the units.
purge)
	[ -e "$unit" ] || rm -f "$wants"/prime@*.service "$wants"/prime-etcd-*@*.service
	[ -e "${unit%/*}/prime-classic@.service" ] || rm -f "$wants"/prime-classic@*.service
	;;
esac
