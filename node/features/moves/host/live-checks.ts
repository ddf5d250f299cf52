/**
 * Checks whether a guest can move to a host while it runs. Its memory fits only a machine like its present one, and its
 * programs keep using every CPU feature that they have detected.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Source } from '../../../../migration/move/source.ts'
import type { Engine, Platform } from '../../../../protocols/move/messages.ts'
import { BASE_MODEL, listFeatures } from '../../../vm/cpu-levels.ts'
import { firstDefined } from '../../../base/collections.ts'

/** Returns why the guest cannot move live to the host, or `undefined`. `model` is the guest's CPU model, if it is known. */
type Check = (guest: Engine, host: Platform, model: string | undefined) => string | undefined

/**
 * The first major version of QEMU that migrates emulated guests correctly. Before 9.0 the emulator misses writes during
 * a migration, so up to ten pages of a busy server arrive with stale content.
 */
const EMULATOR_SINCE = 9
/** The machine type that is assumed for a guest whose host has not named one. */
const EARLIER_MACHINE = 'pc-q35-7.2'
/** The suffix that a source of release 0.3.0 may append to the accelerator's name. */
const CHECKED = ' + CPU checks'
/**
 * The CPU features that every host is assumed to have. Every QEMU gives them to a guest that can have several cores,
 * but only newer versions list them.
 */
const OF_TOPOLOGY = ['cmp-legacy', 'ht']

const losesWrites: Check = ({ driver, version }) =>
  driver === 'tcg' && Number.parseInt(version, 10) < EMULATOR_SINCE
    ? `without KVM, QEMU ${version} loses memory of a running guest; ${EMULATOR_SINCE}.0 does not`
    : undefined

const CHECKS: readonly Check[] = [
  (guest, host) =>
    guest.driver === host.driver
      ? undefined
      : `its host runs guests with ${guest.driver}, this one with ${host.driver}`,
  losesWrites,
  ({ machine = EARLIER_MACHINE }, { machines, version }) =>
    machines.includes(machine)
      ? undefined
      : `QEMU ${version} of the destination does not have the machine type ${machine}`,
  ({ cpu, driver }, _, model) =>
    cpu === undefined && dependsOnHost(driver, model)
      ? 'its host has not said what CPU the guest has: upgrade godwit there, which leaves its guests running'
      : undefined,
  // The vendor matters only under KVM, where every CPU model has the vendor of its host. The emulator gives a model the
  // same vendor everywhere.
  ({ cpu, driver }, host) =>
    cpu === undefined || driver !== 'kvm' || cpu.vendor === host.cpu.vendor
      ? undefined
      : `its CPU is ${cpu.vendor}, that of the destination ${host.cpu.vendor}`,
  ({ cpu }, host) => {
    const has = new Set([...host.cpu.features, ...OF_TOPOLOGY])
    const missing = cpu?.features.filter((feature) => !has.has(feature)) ?? []
    return missing.length === 0 ? undefined : `the CPU of the destination lacks ${listFeatures(missing)}`
  },
  ({ cpu }, host) =>
    cpu === undefined || cpu.addressBits <= host.cpu.addressBits
      ? undefined
      : `its CPU has ${cpu.addressBits} address bits, that of the destination ${host.cpu.addressBits}`,
]

/**
 * Returns why a guest cannot move live to a host, or an empty string if it can.
 * @param model The CPU model in the guest's spec. It is used only if the engine has no `cpu`.
 */
export function whyCold(guest: Engine, host: Platform | undefined, model?: string): string {
  if (host === undefined) return 'this host cannot take a running guest'
  const plain = { ...guest, driver: guest.driver.replace(CHECKED, '') }
  return firstDefined(CHECKS, (check) => check(plain, host, model)) ?? ''
}

/**
 * Returns why a host cannot resume the memory of a snapshot. Unlike `whyCold` it ignores the emulator's lost writes,
 * because that memory was saved while the guest was stopped.
 */
export function whyNotResumed(guest: Engine, host: Platform | undefined): string {
  if (host === undefined) return 'it cannot take a running guest'
  const checks = CHECKS.filter((check) => check !== losesWrites)
  return firstDefined(checks, (check) => check(guest, host, undefined)) ?? ''
}

/**
 * Returns whether a guest's CPU can differ between hosts. The emulated base model cannot, because every version of the
 * emulator has all its features.
 */
const dependsOnHost = (accelerator: string, model = BASE_MODEL): boolean =>
  accelerator === 'kvm' || (accelerator === 'tcg' && model !== BASE_MODEL)

/**
 * Updates a move with the guest's current QEMU version, accelerator and CPU. A guest that has restarted may have a
 * different CPU from the one that the destination accepted. The destination's answer is then void until the next round
 * of copying the disks brings a new answer.
 */
export function followEngine(source: Pick<Source, 'answer' | 'engine'>, now: Engine | undefined): void {
  const before = source.engine?.cpu
  // The earlier description of the guest's QEMU and CPU is kept while the guest is briefly off, because the guest
  // usually returns with the same CPU.
  if (now !== undefined && now.cpu === undefined && before !== undefined) return
  source.engine = now
  if (source.answer?.answered === '' && now?.cpu !== undefined && !isDeepStrictEqual(now.cpu, before))
    source.answer = {
      ...source.answer,
      answered: 'it has started with another CPU since the hosts were compared',
      isOutdated: true,
    }
}

/**
 * The first major version of QEMU that may use its own migration stream. Earlier versions may crash when an encrypted
 * stream with several connections fails.
 */
const DIRECT_SINCE = 9
/**
 * The link speed from which QEMU's own stream is used: 150 Mbit/s. On a slower link the peers' codec keeps up, and
 * sends about half as much.
 */
export const DIRECT_BYTES_PER_S_MIN = 18_750_000

export const hasDirectStream = (qemu: Engine | Platform | undefined): boolean =>
  Number.parseInt(qemu?.version ?? '', 10) >= DIRECT_SINCE
