/**
 * Gives the named devices of this host to guests:
 *
 *   free ──take──▶ claimed; PCI is bound to vfio-pci ──follow──▶ USB is plugged in whenever it is there ──release──▶ free
 *
 * A claim is a file in the VM's machine folder. It is written before a device is touched, so the next process of this peer gives back
 * whatever this one has taken. A guest keeps the addresses of its start when the configuration changes.
 *
 * Invariant: no two claims overlap, whatever the site's log says, and a claim ends only after its guest.
 */
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { z } from 'zod'
import { GodwitError } from '../../../../protocols/errors.ts'
import { DEVICE_TEXT_MAX, HOST_DEVICES_MAX } from '../../../../protocols/limits.ts'
import { writeWhole } from '../../../../storage/files/system/durable.ts'
import { overlap } from '../../../base/config/device-address.ts'
import type { VmSpec } from '../../../vm/spec.ts'
import { qemuFailure } from '../../common/failures.ts'
import { readJson } from '../../common/host-files.ts'
import { type MachineFolder, revokePermit } from '../../common/machine-folder.ts'
import type { QemuMachine } from '../machine.ts'
import { idle, turns } from '../../common/waits.ts'
import { returnPci, returnUsb, takePci, VFIO } from './binding.ts'
import { type Choice, choose, type Hardware, isPci, namesOfUsb, type PciFunction } from './choice.ts'
import { passedFor, pluggedAt, plugUsb } from './guest-side.ts'
import { CLAIM_FILE, type DeviceOptions, type Passed, type Running } from './terms.ts'
import { driverOf, namesIn, readPci, readUsb, textOf, whyNeeded } from './sysfs.ts'

/** A printer takes about as long to start. */
const LOOK_MS = 2_000
/** PCI devices seldom come and go, and a server has hundreds. */
const PCI_MS = 60_000
/** A guest that has ended holds its lock until the kernel has reset its devices, and freed its memory. */
const END_SECONDS = 5

const pairs = z.array(z.tuple([z.string(), z.string()]))
/** `devices`: names with addresses. `drivers`: the PCI functions that are taken from the host, with the drivers that they had. */
const claimSchema = z.object({ boot: z.string(), vm: z.string(), devices: pairs, drivers: pairs })
type Claim = z.infer<typeof claimSchema>

/** `nodes`: of the USB devices that it has, by their position. */
type Followed = { readonly guest: Running; readonly claim: Claim; readonly nodes: (string | undefined)[] }

export class HostDevices {
  faults: { device: string; why: string }[] = []
  readonly #options: DeviceOptions
  /** By machine folder. */
  readonly #followed = new Map<string, Followed>()
  readonly #changing = turns()
  readonly #looking = turns()
  #pci = { atMs: -Infinity, all: [] as PciFunction[] }
  #isClosed = false

  constructor(options: DeviceOptions) {
    this.#options = options
    void this.#watch()
  }

  close(): void {
    this.#isClosed = true
  }

  /** Refuses as `take` would, and takes nothing. Other guests are left out: the site's log knows who holds a device. */
  async check(spec: VmSpec): Promise<void> {
    await this.#find(spec, [])
  }

  /** A guest starts without a USB device that is absent, but not without a PCI device. Call `release` after a failure too. */
  async take({ name: vm, spec }: QemuMachine, folder: MachineFolder): Promise<Passed> {
    await this.release(folder)
    return this.#changing(async () => {
      const { root } = this.#options
      const others = await Promise.all((await namesIn(root)).map((each) => readClaim(join(root, each))))
      const { devices, pci } = await this.#find({ ...spec, name: vm }, others)
      const claim: Claim = { boot: await bootId(), vm, devices, drivers: [] }
      for (const { address } of pci.flat()) {
        const driver = await driverOf(address)
        if (driver !== VFIO) claim.drivers.push([address, driver])
      }
      await writeWhole(folder.file(CLAIM_FILE), (file) => file.writeFile(JSON.stringify(claim)))
      for (const [address] of claim.drivers)
        await takePci(address).catch((error: unknown) => {
          throw qemuFailure(vm, `its host cannot hand over the PCI device ${address}: ${reasonOf(error)}`)
        })
      return passedFor(pci, pci.length < claim.devices.length, spec.memoryMiB)
    })
  }

  async #find(spec: VmSpec, others: readonly (Claim | undefined)[]) {
    const { named } = this.#options
    const devices: Claim['devices'] = []
    const pci: (readonly PciFunction[])[] = []
    for (const name of spec.devices ?? []) {
      const refuse = (why: string): GodwitError =>
        qemuFailure(spec.name, `it cannot have device ${name}: ${why}`)
      const address = Object.hasOwn(named, name) ? named[name] : undefined
      if (address === undefined) throw refuse('the configuration of its host has no such name')
      const holder = others.find((other) => other?.devices.some(([, held]) => overlap(held, address)))
      if (holder !== undefined) throw refuse(`the guest of ${holder.vm} has it`)
      devices.push([name, address])
      if (!isPci(address)) continue
      const choice = this.#choose(address, { usb: [], pci: await this.#readPci(0) })
      const why = choice.why ?? (await whyNeeded(choice))
      if (why !== undefined) throw refuse(why)
      pci.push(choice.pci ?? [])
    }
    return { devices, pci }
  }

  /** For a guest that has started, or was found running. */
  async follow(guest: Running): Promise<void> {
    const claim = await readClaim(guest.folder.path)
    if (claim !== undefined) this.#followed.set(guest.folder.path, { guest, claim, nodes: [] })
    void this.look()
  }

  /** Does nothing while a guest runs: the kernel would pull the device out of it. */
  async release(folder: MachineFolder): Promise<void> {
    const claim = await readClaim(folder.path)
    if (claim !== undefined && !(await revokePermit(folder, END_SECONDS))) return
    this.#followed.delete(folder.path)
    await this.#changing(async () => {
      if (claim !== undefined && isRoot()) await this.#giveBack(claim)
      await rm(folder.file(CLAIM_FILE), { force: true })
    })
  }

  async #giveBack({ devices, drivers, vm }: Claim): Promise<void> {
    const note = (error: unknown): void =>
      this.#options.note(`a device of ${vm} has not returned to its driver: ${reasonOf(error)}`)
    for (const [address, driver] of drivers) await returnPci(address, driver).catch(note)
    for (const device of await readUsb())
      if (namesOfUsb(device, Object.fromEntries(devices)).length > 0) await returnUsb(device.port).catch(note)
  }

  async #watch(): Promise<void> {
    for (await idle(LOOK_MS); !this.#isClosed; await idle(LOOK_MS)) await this.look()
  }

  /** Finds the faults, and plugs in what has come. Never rejects. */
  look(): Promise<void> {
    return this.#looking(async () => {
      const named = Object.entries(this.#options.named)
      const pci = named.some(([, address]) => isPci(address)) ? await this.#readPci(PCI_MS) : []
      const hardware = { usb: await readUsb(), pci }
      const faults = new Map(named.map(([name, address]) => [name, this.#choose(address, hardware).why]))
      for (const followed of this.#followed.values())
        for (const [position, [name, address]] of followed.claim.devices.entries())
          if (!isPci(address))
            faults.set(name, await this.#plug(followed, position, address, hardware).catch(reasonOf))
      this.faults = [...faults]
        .flatMap(([device, why]) => (why === undefined ? [] : { device, why: why.slice(0, DEVICE_TEXT_MAX) }))
        .slice(0, HOST_DEVICES_MAX)
    })
  }

  /** @returns Why the guest lacks the device. It keeps the one that it has when a second of that kind comes. */
  async #plug(
    { guest, nodes }: Followed,
    position: number,
    address: string,
    hardware: Hardware,
  ): Promise<string | undefined> {
    const { qmp } = guest.process
    const { usb, why } = this.#choose(address, hardware)
    if (qmp === undefined) return why
    nodes[position] = (await pluggedAt(qmp, position, hardware.usb))?.node
    if (nodes[position] !== undefined) return undefined
    if (usb === undefined) return why
    const holder = this.#followed.values().find((each) => each.nodes.includes(usb.node))
    const refused = holder ? `the guest of ${holder.claim.vm} has it` : await whyNeeded({ usb })
    if (refused !== undefined) return refused
    await plugUsb(qmp, position, usb, guest.record.confinement?.user)
    nodes[position] = usb.node
    return undefined
  }

  #choose(address: string, hardware: Hardware): Choice {
    return isPci(address) && !isRoot()
      ? { why: 'only a peer of root can hand over a PCI device' }
      : choose(address, this.#options.named, hardware)
  }

  async #readPci(ageMsMax: number): Promise<PciFunction[]> {
    if (performance.now() - this.#pci.atMs >= ageMsMax)
      this.#pci = { all: await readPci(), atMs: performance.now() }
    return this.#pci.all
  }
}

/** A boot ends every claim. */
async function readClaim(folder: string): Promise<Claim | undefined> {
  const claim = await readJson(join(folder, CLAIM_FILE), claimSchema)
  return claim && claim.boot === (await bootId()) ? claim : undefined
}

const bootId = (): Promise<string> => textOf('/proc/sys/kernel/random/boot_id')
const isRoot = (): boolean => process.getuid?.() === 0

const reasonOf = (error: unknown): string =>
  error instanceof GodwitError && error.failure.code === 'HYPERVISOR'
    ? error.failure.why
    : (error as Error).message
