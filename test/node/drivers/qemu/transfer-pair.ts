/** Two hosts in one process, and a guest that counts on the first. Its disk is an overlay on the same image at both. */
import { execFileSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { openGuestTransfer } from '../../../../node/drivers/qemu/guest-transfer.ts'
import { openHypervisor, type QemuHypervisor } from '../../../../node/drivers/qemu/hypervisor.ts'
import type { DiskFile, QemuMachine } from '../../../../node/drivers/qemu/machine.ts'
import type { Machine } from '../../../../node/drivers/guests.ts'
import { answer } from '../../../../node/drivers/common/waits.ts'
import type { Outcome } from '../../../../protocols/outcome.ts'
import type { OpenedPair, TransferHost } from '../../../contracts/guest-transfer.ts'
import { outcomeOf, realUntil } from '../../../contracts/until.ts'
import { buildGuestImage } from '../../../guest/guest.ts'
import { folderOf } from '../../../storage/folder.ts'
import { serialLines } from './counted.ts'
import { type Addresses, fillMemory, overDirectLink } from './direct-link.ts'
import { DirectStreams } from './direct-streams.ts'
import { freshVms, machineConfig } from './machines.ts'
import { valueOf } from './outcome.ts'
import { separateHosts } from './separate-hosts.ts'

separateHosts()
const MIB = 1024 * 1024
const IMAGE = 'f'.repeat(64)
const newVm = freshVms()
let vms = 0

export type QemuHost = Omit<TransferHost, 'restart' | 'machine'> & {
  readonly machine: QemuMachine
  readonly hypervisor: QemuHypervisor
  restart(): Promise<QemuHost>
}
export type QemuPair = Omit<OpenedPair, 'source' | 'destination'> & {
  readonly migrationStreams: DirectStreams
  readonly source: QemuHost
  readonly destination: QemuHost
}

type Spec = { readonly disks?: readonly object[]; readonly [key: string]: unknown }

/** `isDirect`: in this process, memory crosses in QEMU's own stream. */
export const pairs = { isDirect: false }

export async function openPair(t: ExecutionContext, spec: Spec = {}): Promise<QemuPair> {
  const folder = await folderOf(t)
  await buildGuestImage(join(folder, 'base.raw'), { bytes: 32 * MIB, randomBytes: 0, seed: 1 })
  const migrationStreams = new DirectStreams()
  const vm = newVm(++vms)
  const addresses: Addresses | undefined = pairs.isDirect ? new Map() : undefined
  const [source, destination] = await Promise.all([
    openHost(t, { folder: join(folder, 'source'), vm, spec, migrationStreams, addresses }),
    openHost(t, { folder: join(folder, 'destination'), vm, spec, migrationStreams, addresses }),
  ])
  // The hypervisor limits how long this takes.
  const { pid } = valueOf(
    await new Promise<Outcome<Machine>>((done) => source.hypervisor.start(source.machine, done)),
  )
  if (pairs.isDirect && !('firmware' in spec)) fillMemory(pid!, source.machine.spec.memoryMiB)
  const cutLink = (): void => {
    let pieces = 0
    migrationStreams.before = (step) => {
      if (step !== 'memory' || ++pieces < 3) return
      migrationStreams.before = () => {}
      throw new Error('the link is cut')
    }
  }
  const cutLinkLate = (): void => {
    migrationStreams.before = (step) => {
      if (step !== 'finish') return
      migrationStreams.before = () => {}
      throw new Error('the link is cut')
    }
  }
  const meanwhile = (start: (done: () => void) => void): void => {
    const { before } = migrationStreams
    migrationStreams.before = (step) => {
      if (step !== 'memory') return before(step)
      migrationStreams.before = before
      return new Promise(start)
    }
  }
  const holdLastFrame = (): (() => void) => {
    const released = Promise.withResolvers<void>()
    migrationStreams.before = (step) => (step === 'finish' ? released.promise : undefined)
    return released.resolve
  }
  const images = source.machine.disks.map(() => IMAGE)
  return {
    until: realUntil,
    source,
    destination,
    images,
    cutLink,
    cutLinkLate,
    meanwhile,
    holdLastFrame,
    migrationStreams,
  }
}

type PairOptions = {
  readonly folder: string
  readonly vm: string
  readonly spec: Spec
  readonly addresses: Addresses | undefined
  readonly migrationStreams: DirectStreams
}

async function openHost(
  t: ExecutionContext,
  { folder, vm, spec, migrationStreams, addresses }: PairOptions,
): Promise<QemuHost> {
  mkdirSync(folder)
  const disks = (spec.disks ?? [{}]).map((_, index): DiskFile => {
    const path = join(folder, `disk${index}.qcow2`)
    execFileSync('qemu-img', ['create', '-q', '-f', 'qcow2', '-b', '../base.raw', '-F', 'raw', path])
    execFileSync('qemu-img', ['bitmap', '--add', path, `godwit-since-${IMAGE}`])
    return { path, format: 'qcow2' }
  })
  const machine = machineConfig({
    vm,
    disks,
    spec: { machine: 3, ...(addresses && { memoryMiB: 96 }), ...spec },
  })
  let living: QemuHypervisor | undefined
  t.teardown(async () => {
    await outcomeOf<void>(realUntil, (done) => living?.kill(vm, done))
    await living?.close()
  })
  const live = async (): Promise<QemuHost> => {
    const hypervisor = await openHypervisor({ folder: join(folder, 'machines'), accelerator: 'tcg' })
    living = hypervisor
    const listening = { host: '127.0.0.1', ports: '4800-4999' }
    const transfer = openGuestTransfer(hypervisor, migrationStreams, () => Promise.resolve(listening))
    return {
      id: folder,
      hypervisor,
      serialLog: (done) => answer(serialLines(hypervisor, machine.vm), done),
      transfer: addresses ? overDirectLink(t, transfer, migrationStreams, addresses) : transfer,
      machine,
      restart: async () => {
        await hypervisor.close()
        return live()
      },
    }
  }
  return live()
}
