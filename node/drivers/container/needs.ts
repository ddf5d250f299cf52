/** What a host needs to run containers on its own kernel. */
import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { release } from 'node:os'
import { join } from 'node:path'
import { closingOthers } from '../../../protocols/descriptors.ts'
import { textOf } from '../../base/files.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { identityOf } from '../common/tools.ts'
import { isOnLink } from '../../vm/nic-rules.ts'

/** Each program with its Debian package. */
const PROGRAMS = {
  runc: 'runc',
  'qemu-storage-daemon': 'qemu-system-common',
  mke2fs: 'e2fsprogs',
  perl: 'perl-base',
  ip: 'iproute2',
  nsenter: 'util-linux',
  slirp4netns: 'slirp4netns',
}

/** The init for `container.init`. It is linked statically, so it runs in any image. */
export const TINI = '/usr/bin/tini-static'

export const searchPath = (): string => `${process.env['PATH']}:/usr/sbin:/sbin`

/**
 * Returns why this host cannot run a container with these NICs, and how to fix that. Returns undefined if nothing is
 * missing.
 */
export function whyNoContainers(nics: VmSpec['nics'] = []): string | undefined {
  if (process.getuid?.() !== 0) return 'containers need a peer that runs as root, or `isolation: vm`'
  // Linux 5.19 is the first version whose overlayfs accepts idmapped layers.
  const [major = 0, minor = 0] = release()
    .split('.')
    .map((part) => Number.parseInt(part))
  if (major * 1_000 + minor < 5_019) return 'containers need Linux 5.19 or later, or `isolation: vm`'
  const usesDhcp = nics.some((nic) => isOnLink(nic) && (nic.address ?? nic.address6) === undefined)
  const folders = searchPath().split(':')
  const missing = Object.entries({ ...PROGRAMS, ...(usesDhcp && { busybox: 'busybox' }) }).filter(
    ([program]) => !folders.some((folder) => existsSync(join(folder, program))),
  )
  if (missing.length > 0)
    return `containers need more programs: apt-get install ${missing.map(([, from]) => from).join(' ')}`
  if (!hasFuseExport())
    return 'containers need a QEMU with FUSE, which Proxmox has from pve-qemu-kvm 10.1.2-2 on; or `isolation: vm`'
  if (!existsSync('/dev/fuse') || !existsSync('/dev/loop-control'))
    return 'containers need FUSE and loop devices: modprobe -a fuse loop'
  const unified = textOf('/sys/fs/cgroup/cgroup.controllers', 'utf8').split(/\s/)
  const lacking = ['cpu', 'memory', 'pids'].find(
    (name) => !unified.includes(name) && !existsSync(`/sys/fs/cgroup/${name}/tasks`),
  )
  return (
    lacking &&
    `containers need the controller ${lacking} in /sys/fs/cgroup: mount it, or boot with cgroup_enable=${lacking}`
  )
}

let fuse: { readonly of: string | undefined; readonly has: boolean } | undefined

/**
 * Returns whether qemu-storage-daemon supports FUSE, and caches that for each version of the program. A program that
 * does not answer passes, so that the start fails with the real reason.
 */
function hasFuseExport(): boolean {
  const of = identityOf('qemu-storage-daemon')
  if (fuse === undefined || fuse.of !== of) {
    const { status, stdout } = spawnSync(
      ...closingOthers('qemu-storage-daemon', ['--help'], { timeout: 2_000 }),
    )
    fuse = { of, has: status !== 0 || stdout.includes('fuse') }
  }
  return fuse.has
}
