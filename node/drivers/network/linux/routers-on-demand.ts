/**
 * Implements the `Routers` interface (router.ts) lazily. It loads the Linux code only once there is a plan, or a router
 * of an earlier process.
 */
import { createHmac, createPrivateKey, createPublicKey } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { failureOf } from '../../../../protocols/errors.ts'
import type { PeerId } from '../../../../protocols/ids.ts'
import { type Done, failed, ok } from '../../../../protocols/outcome.ts'
import { writeWhole } from '../../../../storage/files/system/durable.ts'
import type { Routers } from '../router.ts'
import type { Taps } from '../taps.ts'
import type { LinuxRouters } from './routers.ts'
import type { Underlay } from './underlay.ts'

/**
 * How long and how often a starting guest polls for its NIC, because the start may come before the router's
 * configuration has the NIC.
 */
const PLAN = { withinMs: 10_000, lookMs: 50 }
/** The PKCS #8 prefix before the 32 bytes of an X25519 private key. */
const PKCS8 = Buffer.from('302e020100300506032b656e04220420', 'hex')

type RouterOptions = {
  readonly peer: PeerId
  /** The peer's secret seed, from which the WireGuard keys for laptop access are derived. */
  readonly seed: Uint8Array
  /** The folder of the keys that replace derived ones. Each file has the id of its network as its name. */
  readonly keysFolder: string
  readonly underlay: Underlay
}

export function routersOnDemand({
  keysFolder,
  peer,
  seed,
  underlay,
}: RouterOptions): Routers & Taps & { close(): Promise<void> } {
  // The routers' files are in /run, because dnsmasq may not enter the data folder. Like the routers, they are gone
  // after a reboot.
  const folder = `/run/godwit-routers-${peer}`
  const keyFile = (network: string): string => join(keysFolder, network)
  const secretOf = (network: string): Buffer =>
    existsSync(keyFile(network))
      ? readFileSync(keyFile(network))
      : createHmac('sha256', seed).update(`laptops ${network}`).digest()
  const laptopSecret = (network: string): string => secretOf(network).toString('base64')
  async function setLaptopSecret(network: string, secret: string): Promise<void> {
    await mkdir(dirname(keyFile(network)), { recursive: true, mode: 0o700 })
    await writeWhole(keyFile(network), (file) => file.writeFile(Buffer.from(secret, 'base64')), 0o600)
  }
  let linux: LinuxRouters | undefined
  let loading: Promise<LinuxRouters> | undefined
  const load = async (): Promise<LinuxRouters> => {
    const adapter = await import('./routers.ts')
    return (linux = new adapter.LinuxRouters({ peer, folder, laptopSecret, underlay }))
  }
  const pathsTo: Taps['pathsTo'] = (vm) => linux?.pathsTo(vm) ?? []
  return {
    apply(plans, done) {
      if (plans.length > 0 || existsSync(folder)) loading ??= load()
      answer(linux?.apply(plans) ?? loading?.then((loaded) => loaded.apply(plans)) ?? Promise.resolve(), done)
    },
    steer(network, address, to) {
      const steer = ({ routers }: LinuxRouters): void => routers.get(network)?.steer(address, to)
      if (linux === undefined) loading?.then(steer, () => {})
      else steer(linux)
    },
    probe: (network, probe, done) =>
      answer(
        import('./probe.ts').then(({ probeFrom }) =>
          probeFrom(linux?.routers.get(network)?.namespace, probe),
        ),
        done,
      ),
    removeAll: (done) => answer(loading?.then((loaded) => loaded.removeAll()) ?? Promise.resolve(), done),
    laptopKey(network) {
      const key = createPrivateKey({
        key: Buffer.concat([PKCS8, secretOf(network)]),
        format: 'der',
        type: 'pkcs8',
      })
      return createPublicKey(key).export({ format: 'der', type: 'spki' }).subarray(-32).toString('base64')
    },
    laptopSecret,
    setLaptopSecret: (network, secret, done) => answer(setLaptopSecret(network, secret), done),
    faults: () => linux?.faults() ?? [],
    close: async () => (await loading?.catch(() => undefined))?.close(),
    tapOf: (vm, network) => planned(async () => (await linux?.serving(vm, network, false))?.tapOf(vm)),
    vethOf: (vm, network) => planned(async () => (await linux?.serving(vm, network, true))?.vethOf(vm)),
    pathsTo,
    counters: () => [...(linux?.routers.values() ?? [])].map((router) => router.counters()).join(''),
  }
}

async function planned<T>(look: () => Promise<T | undefined>): Promise<T> {
  const deadline = performance.now() + PLAN.withinMs
  while (performance.now() < deadline) {
    const tap = await look()
    if (tap !== undefined) return tap
    await sleep(PLAN.lookMs)
  }
  throw new Error(
    'this host knows no such network, or the VM has no address in it: see `godwit network list`',
  )
}

const answer = <T>(work: Promise<T>, done: Done<T>): void =>
  void work.then(
    (value) => done(ok(value)),
    (error: unknown) => done(failed(failureOf(error))),
  )
