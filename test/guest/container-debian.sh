#!/bin/sh
# Builds Debian for containers. As root on Debian; takes a minute or two.
#
#   container-debian.sh FOLDER FILE.tar database   an OCI archive with PostgreSQL, in the versions 1 and 2
#   container-debian.sh FOLDER FILE.tar web        the same with nginx, PHP and cron
#   container-debian.sh FOLDER FILE.tar system     a root file system with systemd
set -eu
file=$(realpath -m "$2") kind=$3
cd "$1"
# Another test may be building it.
exec 9>"$file.lock"
flock 9
[ ! -e "$file" ] || exit 0
command -v mmdebstrap >/dev/null || apt-get -qq install -y mmdebstrap >/dev/null
mirror=$(apt-get indextargets --format '$(REPO_URI)' | head -n 1)
debian() {
  unshare --mount --pid --fork mmdebstrap --quiet --mode=root --variant=essential --dpkgopt=force-unsafe-io \
    --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' "$@" bookworm root.tar "deb $mirror bookworm main"
}
# FURTHER_FILE FLAGS_OF_UMOCI...
versions() {
  further=$1 && shift
  umoci init --layout oci
  umoci new --image oci:base
  umoci raw add-layer --image oci:base root.tar
  umoci config --image oci:base "$@"
  for version in 1 2; do
    echo $version >version
    tar -cf layer.tar $further version
    umoci raw add-layer --image oci:base --tag $version layer.tar
  done
  umoci rm --image oci:base
  tar -C oci -cf "$file.$$" .
}

if [ "$kind" = system ]; then
  debian --include=systemd-sysv,iproute2,busybox --customize-hook='systemctl --root="$1" enable systemd-networkd' \
    --customize-hook='printf "[Match]\nName=eth0\n[Network]\nDHCP=true\n" >"$1/etc/systemd/network/eth0.network"'
  mv root.tar "$file.$$"
elif [ "$kind" = web ]; then
  debian --include=nginx-light,php-fpm,php-pgsql,cron,busybox --customize-hook='sed -i "s/^listen = .*/listen = 9000/" "$1"/etc/php/*/fpm/pool.d/www.conf' \
    --customize-hook='chroot "$1" install -d -o www-data -g www-data /var/www/html /run/php'
  versions '' --config.env PATH=/usr/sbin:/usr/bin:/sbin:/bin --config.cmd sh
else
  # PostgreSQL needs LLVM only to compile queries.
  debian --include=postgresql-15,busybox --dpkgopt='path-exclude=*libLLVM*' --dpkgopt='path-exclude=*libz3.*' \
    --dpkgopt='path-exclude=*/bitcode/*' --dpkgopt='path-exclude=/usr/share/i18n/*' \
    --essential-hook='mkdir "$1/etc/postgresql-common"; echo create_main_cluster = false >"$1/etc/postgresql-common/createcluster.conf"' \
    --customize-hook='chroot "$1" install -d -m 700 -o postgres -g postgres /var/lib/postgresql/data'
  install /dev/stdin entrypoint <<'SCRIPT'
#!/bin/sh -e
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  install -d -m 700 -o postgres -g postgres "$PGDATA" /run/postgresql
  exec setpriv --reuid postgres --regid postgres --init-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  initdb -A trust --no-sync --wal-segsize 1
  echo 'host all all all trust' >>"$PGDATA/pg_hba.conf"
  sync -f "$PGDATA"
fi
exec "$@" -c 'listen_addresses=*' -c jit=off -c shared_buffers=16MB
SCRIPT
  versions entrypoint --config.entrypoint /entrypoint --config.cmd postgres --config.stopsignal SIGINT \
    --config.env PATH=/usr/lib/postgresql/15/bin:/usr/sbin:/usr/bin:/sbin:/bin --config.env PGDATA=/var/lib/postgresql/data \
    --config.volume /var/lib/postgresql/data
fi
mv "$file.$$" "$file"
