/**
 * Gives the named devices of this host to guests:
 *
 *   free ──take──▶ claimed; PCI is bound to vfio-pci ──follow──▶ USB is plugged in whenever it is there ──release──▶ free
 *
 * A claim is a file in the VM's machine folder. It is written before a device is touched, so the peer can give the
 * device back even after a restart. When the configuration changes, a guest keeps the device addresses with which it
 * started.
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
import type { VmSpec } from '../../../vm/spec/spec.ts'
import { qemuFailure } from '../../common/failures.ts'
import { readJson } from '../../common/host-files.ts'
import { type MachineFolder, revokePermit } from '../../common/machine-folder.ts'
import type { QemuMachine } from '../machine.ts'
import { idle, turns } from '../../common/waits.ts'
import { returnPci, returnUsb, takePci, VFIO } from './binding.ts'
import {
  type Choice,
  choose,
  type Hardware,
  isPath,
  isPci,
  isUsb,
  namesOfUsb,
  type PciFunction,
} from './choice.ts'
import { pciSpaceOf } from './address-space.ts'
import { loadUsbModule, passedFor, pluggedAt, plugUsb, withDisks } from './guest-side.ts'
import { CLAIM_FILE, type DeviceOptions, type Passed, type Running } from './terms.ts'
import { attributesOf, driverOf, namesIn, readPci, readUsb, textOf, whyNeeded, whyNoPath } from './sysfs.ts'

/** The interval at which the host's devices are polled. A printer takes about as long to start. */
const LOOK_MS = 2_000
/** The time for which the list of PCI devices is cached. They seldom change, and a server has hundreds. */
const PCI_MS = 60_000
/**
 * The time to wait for the lock of a guest that has ended. The lock is held until the kernel has reset the guest's
 * devices and freed its memory.
 */
const END_SECONDS = 5

const pairs = z.array(z.tuple([z.string(), z.string()]))
/**
 * A guest's claim on devices. `devices` pairs each name with its address. `drivers` pairs each PCI function taken from
 * the host with its earlier driver.
 */
const claimSchema = z.object({ boot: z.string(), vm: z.string(), devices: pairs, drivers: pairs })
type Claim = z.infer<typeof claimSchema>

/**
 * A running guest with its claim, the record of the host devices that it has taken. `nodes` holds the device files of
 * its plugged USB devices, by position in the spec.
 */
type Followed = { readonly guest: Running; readonly claim: Claim; readonly nodes: (string | undefined)[] }

export class HostDevices {
  faults: { device: string; why: string }[] = []
  readonly #options: DeviceOptions
  /** The running guests that have claimed devices, by the path of their machine folder. */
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

  /**
   * Throws the errors that `take` would throw, without reserving a device for the guest. Other guests' reservations on
   * this host are ignored, because the site's log records which VM holds a device.
   */
  async check(spec: VmSpec): Promise<void> {
    await this.#find(spec, [])
  }

  /**
   * Claims the devices of a guest that is about to start. A missing USB device is tolerated, but a missing PCI device
   * is an error. Call `release` after a failure too.
   */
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
      const hasUsb = devices.some(([, address]) => isUsb(address))
      const disks = devices.filter(([, address]) => isPath(address))
      const passed = withDisks(passedFor(pci, hasUsb, spec.memoryMiB), disks)
      if (pci.length === 0) return passed
      const attributes = await Promise.all(pci.map((functions) => Promise.all(functions.map(attributesOf))))
      return { ...passed, pci: pciSpaceOf(attributes) }
    })
  }

  async #find(spec: VmSpec, others: readonly (Claim | undefined)[]) {
    const { named } = this.#options
    const devices: Claim['devices'] = []
    const pci: (readonly PciFunction[])[] = []
    for (const name of spec.devices ?? []) {
      const refuse = (why: string): GodwitError =>
        qemuFailure(spec.name, `it cannot have device ${name}: ${why}`, { code: 'no-device' })
      const address = Object.hasOwn(named, name) ? named[name] : undefined
      if (address === undefined) throw refuse('the configuration of its host has no such name')
      const holder = others.find((other) => other?.devices.some(([, held]) => overlap(held, address)))
      if (holder !== undefined) throw refuse(`the guest of ${holder.vm} has it`)
      devices.push([name, address])
      const fault = isPath(address) ? await whyNoPath(address, true) : undefined
      if (fault !== undefined) throw refuse(fault)
      if (!isPci(address)) continue
      const choice = this.#choose(address, { usb: [], pci: await this.#readPci(0) })
      const why = choice.why ?? (await whyNeeded(choice))
      if (why !== undefined) throw refuse(why)
      pci.push(choice.pci ?? [])
    }
    return { devices, pci }
  }

  /** Begins to hot-plug USB devices into a guest that has started or was found running. */
  async follow(guest: Running): Promise<void> {
    const claim = await readClaim(guest.folder.path)
    if (claim !== undefined) this.#followed.set(guest.folder.path, { guest, claim, nodes: [] })
    void this.look()
  }

  /**
   * Gives a guest's devices back to the host. Does nothing while the guest runs, because the kernel would pull the
   * devices out of the guest.
   */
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

  /** Updates the list of device faults, and plugs newly connected USB devices into their guests. Never rejects. */
  look(): Promise<void> {
    return this.#looking(async () => {
      const named = Object.entries(this.#options.named)
      const pci = named.some(([, address]) => isPci(address)) ? await this.#readPci(PCI_MS) : []
      const hardware = { usb: await readUsb(), pci }
      const faults = new Map<string, string | undefined>()
      for (const [name, address] of named) {
        const isHeld = this.#followed
          .values()
          .some(({ claim }) => claim.devices.some(([, held]) => held === address))
        faults.set(
          name,
          isPath(address) ? await whyNoPath(address, !isHeld) : this.#choose(address, hardware).why,
        )
      }
      for (const followed of this.#followed.values())
        for (const [position, [name, address]] of followed.claim.devices.entries())
          if (isUsb(address))
            faults.set(name, await this.#plug(followed, position, address, hardware).catch(reasonOf))
      this.faults = [...faults]
        .flatMap(([device, why]) => (why === undefined ? [] : { device, why: why.slice(0, DEVICE_TEXT_MAX) }))
        .slice(0, HOST_DEVICES_MAX)
    })
  }

  /**
   * Plugs a USB device into a guest, or returns why the guest lacks the device. The guest keeps its current device when
   * a second matching device appears.
   */
  async #plug(
    { guest, nodes }: Followed,
    position: number,
    address: string,
    hardware: Hardware,
  ): Promise<string | undefined> {
    const { qmp } = guest.process
    const { usb, why } = this.#choose(address, hardware)
    if (qmp === undefined) return why
    await loadUsbModule(qmp)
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

/** Reads a guest's claim on host devices from its machine folder. A claim from an earlier boot of the host is ignored. */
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
