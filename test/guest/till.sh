#!/bin/sh
# Makes a release of a till from the small Linux with PostgreSQL (small-linux.sh). It keeps its database on the second disk.
# The database of a broken release works, but `selftest` fails. NEW_MIB of it are random.
#
#   till.sh SMALL.raw IMAGE.raw RELEASE good|broken NEW_MIB
set -eu
PATH=$PATH:/usr/sbin:/sbin
cp --sparse=always "$1" "$2"
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"
cat >open <<'SCRIPT'
#!/bin/sh
mount -t proc proc /proc
mount -t devtmpfs dev /dev
if cmp -s -n 4096 /dev/vdb /dev/zero; then
  mke2fs /dev/vdb >/dev/null && mount -t ext4 /dev/vdb /tmp && cp -a /data/* /tmp && chown 101 /tmp && chmod 700 /tmp && umount /tmp
fi
mount -t ext4 /dev/vdb /data && exec start
SCRIPT
cat >close <<'SCRIPT'
#!/bin/sh
kill -INT "$(head -1 /data/postmaster.pid)" && while [ -e /data/postmaster.pid ]; do sleep 0.1; done
umount -ar
SCRIPT
printf '#!/bin/sh\ngrep -q ready /data/postmaster.pid && [ %s = good ]\n' "$4" >selftest
printf '::sysinit:/bin/open\n::shutdown:/bin/close\n' >inittab
echo "$3" >release
head -c "$5M" /dev/urandom >payload
chmod +x open close selftest
debugfs -w -f - "$2?offset=$((25 * 1048576))" >/dev/null <<'COMMANDS'
cd /bin
write open open
write close close
write selftest selftest
cd /etc
rm inittab
write inittab inittab
write release release
write payload payload
COMMANDS
