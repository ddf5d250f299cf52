/** The operations on one host, beside `qemu-img`, `cp` and QEMU. Each plain tool syncs what it writes, as Godwit does. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Part, type Rig, secondsOf } from './rig.ts'

const MANY = 50

const convert = (from: string, to: string, format: string): string =>
  `qemu-img convert -O ${format} ${from} ${to}; sync ${to}`

/** Starts a guest on a new overlay. Its process id goes into a file, by which `end` finds it. */
const start = (rig: Rig, name: string): string =>
  `qemu-img create -qf qcow2 -b ${rig.source} -F raw ${name}.qcow2 && qemu-system-x86_64 -accel tcg -m ${rig.memoryMiB} -display none -nodefaults -drive file=${name}.qcow2,if=virtio -pidfile ${name}.pid -daemonize`

async function startPlain(rig: Rig, line: string): Promise<number> {
  try {
    return await rig.plain(line)
  } finally {
    await rig.plain('cat *.pid | xargs -r kill -9; rm -f *.pid')
  }
}

export const images: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'])
  const against = async (line: string, must: number, aim: number) => ({
    plain: await rig.plain(line),
    goals: { over_plain: { must, aim } },
  })
  await rig.timeLine('image import', quay, `image import disk ${rig.source} --format raw`, {
    plain: await rig.plain(convert(rig.source, 'x.qcow2', 'qcow2')),
  })
  const forImage = await against(convert('x.qcow2', 'y.raw', 'raw'), 2.5, 1)
  await rig.timeLine('image export', quay, 'image export disk @/z.raw', forImage)
  await rig.plain(`cmp ${rig.source} z.raw; rm y.raw z.raw`)
  const plain = await startPlain(rig, start(rig, 'top'))
  await rig.timeLine('vm create', quay, `vm create web --image disk --memory ${rig.memoryMiB}MiB`, { plain })
  await rig.rewrite(quay)
  await rig.timeLine('vm stop', quay, 'vm stop web')
  await rig.timeLine('vm start', quay, 'vm start web', { plain })
  await rig.booted(quay)
  const forExport = await against(convert('x.qcow2', 'y.qcow2', 'qcow2'), 2.2, 1)
  await rig.timeLine('vm export', quay, 'vm export web @/out', forExport)
  await rig.timeLine('vm delete', quay, 'vm delete web --yes')
  await rig.timeLine('vm undelete', quay, 'vm undelete web')
  await rig.timeLine('vm delete --purge', quay, 'vm delete web --purge --yes', {
    plain: await rig.plain('rm y.qcow2'),
  })
  await rig.mesh.end(quay, 'SIGTERM')
  const [solo] = await rig.form(['lone/solo'])
  const forImport = await against(convert('out/*.qcow2', 'y.raw', 'raw'), 3, 2)
  await rig.timeLine('vm import', solo, 'vm import @/out', forImport)
}

export const snapshots: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'])
  await rig.usedVm(quay)
  await rig.plain(convert(rig.source, 'x.qcow2', 'qcow2'))
  await rig.type(quay, 'vm snapshot create web a')
  await rig.rewrite(quay)
  await rig.timeLine('snapshot create', quay, 'vm snapshot create web b', {
    plain: await rig.plain('qemu-img snapshot -c a x.qcow2'),
  })
  await restoreAndClone(rig, {
    restore: await rig.plain('qemu-img snapshot -a a x.qcow2'),
    clone: await rig.plain('cp x.qcow2 y.qcow2; sync y.qcow2'),
  })
  await rig.timeLine('snapshot delete', quay, 'vm snapshot delete web b --yes', {
    plain: await rig.plain('qemu-img snapshot -d a x.qcow2'),
  })
}

/** Restores the snapshot `a` of `web`, and clones that VM. Both are timed with the guest off, so that no boot counts. */
export async function restoreAndClone(
  rig: Rig,
  plain: { restore?: number; clone?: number } = {},
): Promise<void> {
  const [quay] = rig.mesh.peers
  if (quay === undefined) throw new Error('the part has no peer')
  const goals = { cpu_s: { must: 10, aim: 2 } }
  await rig.type(quay, 'vm stop web')
  await rig.rest()
  await rig.timeLine('snapshot restore', quay, 'vm snapshot restore web a --yes', {
    plain: plain.restore,
    goals,
  })
  await rig.timeLine('vm copy', quay, 'vm copy web copy --no-start', { plain: plain.clone, goals })
}

export const many: Part = async (rig) => {
  const [quay] = await rig.form(['harbour/quay'])
  await rig.type(quay, `image import disk ${rig.source} --format raw`)
  const plain = await startPlain(rig, `seq ${MANY} | xargs -P 2 -I % sh -c '${start(rig, '%')}'`)
  const vms = Array.from(
    { length: MANY },
    (_, at) => `vm: vm${at}\nmemory: 32MiB\ndisks: [{ image: disk }]\n`,
  )
  writeFileSync(join(rig.mesh.folder, 'vms.yaml'), vms.join('---\n'))
  // A machine that emulates so many guests does not come to rest, so only the command is timed.
  const seconds = await secondsOf(() => rig.type(quay, 'apply -f @/vms.yaml'))
  const name = `apply of ${MANY} VMs`
  rig.add(name, 'over_plain', seconds / plain, { goals: { over_plain: { must: 2.5, aim: 1.5 } }, at: 'tiny' })
  rig.add(name, 'command_s', seconds)
}
