#!/bin/sh
set -e
[ ! -d /run/systemd/system ] || systemctl daemon-reload
case $1 in
remove | 0) echo "Replicas' folders stay in /var/lib/prime, and so does the user prime, who owns them." ;;
purge) rm -f /etc/systemd/system/multi-user.target.wants/prime@*.service ;;
esac
