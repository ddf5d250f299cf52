# Makes at the first boot what an image cannot contain. After a power cut or a failure, the next boot repeats all steps.
set -eu

# The peer takes the host name if its token has no name for it, and two peers of a site cannot share a name.
echo "box-$(cut -c 1-6 /etc/machine-id)" >/etc/hostname
hostname --file /etc/hostname
if [ -x /usr/sbin/sshd ]; then
  # A power cut may have left empty keys.
  rm -f /etc/ssh/ssh_host_*
  ssh-keygen -A
fi
# GRUB can write its full menu only on the running system. Updates of the operating system choose their kernel in that menu.
update-grub
sync
touch /var/lib/box-setup-done
sync
