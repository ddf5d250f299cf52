#!/bin/sh
# Builds a small container image with Debian's nginx and BusyBox, as an OCI folder. It has the paths of the image on Docker Hub.
# As root on Debian; takes seconds, and installs nothing.
#
#   container-nginx.sh FOLDER IMAGE
set -eu
image=$(realpath -m "$2")
cd "$1"
apt-get -qq -o APT::Sandbox::User=root download nginx nginx-common busybox-static
for package in ./*.deb; do dpkg -x "$package" all; done
mkdir -p root/bin root/etc/nginx root/run root/tmp root/usr/share/nginx root/var/lib/nginx root/var/log/nginx
cp all/usr/sbin/nginx "$(find all -type f -path '*bin/busybox')" root/bin
cp -r all/usr/share/nginx/html root/usr/share/nginx
ldd root/bin/nginx | grep -o '/[^ ]*' | xargs cp -L --parents -t root
chroot root /bin/busybox --install -s /bin
printf 'root:x:0:0::/:/bin/sh\nnginx:x:101:101::/:/bin/false\n' >root/etc/passwd
printf 'root:x:0:\nnginx:x:101:\n' >root/etc/group
cat >root/etc/nginx/nginx.conf <<'CONFIG'
daemon off;
user nginx;
error_log stderr notice;
events {}
http { server { listen 80; root /usr/share/nginx/html; } }
CONFIG
tar -C root -cf layer.tar .
umoci init --layout oci
umoci new --image oci:latest
umoci raw add-layer --image oci:latest layer.tar
umoci config --image oci:latest --config.cmd nginx --config.env PATH=/bin --config.exposedports 80/tcp --config.stopsignal SIGQUIT
mv -T oci "$image"
