#!/bin/sh
# Makes a release of a till from the small Linux with PostgreSQL (small-linux.sh). It keeps its database on the second disk,
# whose file system has a journal, so that it survives a power cut.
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
  # The templates are two thirds of the files, and an emulated guest takes seconds to copy or sync them one by one.
  rm -rf /data/base/1 /data/base/4
  printf 'autovacuum = off\nrecovery_init_sync_method = syncfs\n' >>/data/postgresql.conf
  mkfs.ext4 -q -b 4096 -N 4096 -J size=4 /dev/vdb && mount -t ext4 /dev/vdb /tmp && cp -a /data/* /tmp && chown 101 /tmp && chmod 700 /tmp && umount /tmp
fi
mount -t ext4 /dev/vdb /data && exec start database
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
