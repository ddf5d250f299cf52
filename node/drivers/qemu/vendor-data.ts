/** Builds the vendor data in a guest's cloud-init seed, which user data can override. Pure. */
import { shellLine } from '../../../protocols/wording/shell-quoting.ts'
import { hash } from 'node:crypto'
import type { VmSpec } from '../../vm/spec/spec.ts'

/**
 * Makes cloud-init set up the network at every boot. By default it does so only at the first boot, and a NIC that
 * `vm set` adds stays down. Guests of layout 1 or 2 do not get it, because their operators were told to change
 * addresses inside the guest.
 */
const NETWORK_AT_EACH_BOOT = 'updates: { network: { when: [boot-new-instance, boot] } }\n'
/** Keeps the host keys of SSH when cloud-init runs again on a machine that it has set up. */
const KEEP_HOST_KEYS = 'ssh_deletekeys: false\n'

/** Returns the vendor data, or undefined if the guest needs none. */
export function vendorDataOf(spec: VmSpec): string | undefined {
  const { cloudInit, machine = 1, os } = spec
  const isChanged = (cloudInit?.run ?? cloudInit?.revokedKeys) !== undefined
  const settings = (machine >= 3 ? NETWORK_AT_EACH_BOOT : '') + (isChanged ? KEEP_HOST_KEYS : '')
  const lines = os === 'windows' ? [] : bootLines(spec)
  if (lines.length === 0) return settings === '' ? undefined : `#cloud-config\n${settings}`
  const parts = [
    { type: 'text/cloud-config', content: `#cloud-config\n${settings || '{}\n'}` },
    { type: 'text/cloud-boothook', content: ['#!/bin/sh', ...lines, ''].join('\n') },
  ]
  return `#cloud-config-archive\n${JSON.stringify(parts, undefined, 2)}\n`
}

/** Returns the shell commands that run early in each boot. */
function bootLines({ cloudInit, mounts = [] }: VmSpec): string[] {
  const { isClone, revokedKeys, userData = '' } = cloudInit ?? {}
  return [
    ...(isClone ? NEW_MACHINE : []),
    ...(revokedKeys ? keyLines(revokedKeys, hash('sha256', userData).slice(0, 16)) : []),
    ...mounts.flatMap(({ folder, path }) => {
      if (path === undefined) return []
      const at = shellLine(path)
      return `mkdir -p ${at} && { mountpoint -q ${at} || mount -t virtiofs ${folder} ${at}; }`
    }),
  ]
}

/**
 * Gives a clone a machine id and host keys of its own, once. The instance id is that of the clone's VM, followed by
 * the number of a later run.
 */
const NEW_MACHINE = [
  'own=/var/lib/cloud/data/godwit-machine',
  'if [ "$(cat $own 2>/dev/null)" != "${INSTANCE_ID%.*}" ]; then',
  '  umount /etc/machine-id 2>/dev/null; tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id',
  '  [ -L /var/lib/dbus/machine-id ] || [ ! -e /var/lib/dbus/machine-id ] || cp /etc/machine-id /var/lib/dbus/machine-id',
  '  rm -f /etc/ssh/ssh_host_*key*; systemctl --no-block try-restart systemd-journald',
  '  echo "${INSTANCE_ID%.*}" >$own',
  'fi',
]

/** Removes the revoked keys, and has cloud-init add the present ones, once for each text of the user data. */
const keyLines = (revoked: readonly string[], stamp: string): string[] => [
  `if [ "$(cat /var/lib/cloud/data/godwit-keys 2>/dev/null)" != ${stamp} ]; then`,
  ...revoked.map(
    (part) => `  sed -i '\\|${part}|d' /root/.ssh/authorized_keys /home/*/.ssh/authorized_keys 2>/dev/null`,
  ),
  `  rm -f /var/lib/cloud/instance/sem/config_ssh; echo ${stamp} >/var/lib/cloud/data/godwit-keys`,
  'fi',
]
