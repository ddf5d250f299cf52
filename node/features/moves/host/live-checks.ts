/**
 * Why a guest cannot move to a host while it runs. Its memory fits only a machine like the one that it comes from, and its programs
 * go on using every feature of the CPU that they have found.
 *
 * Earlier versions compare accelerator and version of QEMU alone. With one of them at either end, a guest runs during its move only if
 * its CPU is the same on every host.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Source } from '../../../../migration/move/source.ts'
import type { Engine, Platform } from '../../../../protocols/move/messages.ts'
import { BASE_MODEL, listFeatures } from '../../../vm/cpu-levels.ts'
import { firstDefined } from '../../../base/collections.ts'

/** `model`: the guest's CPU model, where it is known. */
type Check = (guest: Engine, host: Platform, model: string | undefined) => string | undefined

/** Before 9.0 QEMU's emulator misses writes of a guest that migrates; up to ten pages of a busy server arrive in an older version. */
const EMULATOR_SINCE = 9
/** That of all guests of the versions that do not name it. */
const EARLIER_MACHINE = 'pc-q35-7.2'
/** Follows the accelerator's name. An earlier version takes it for another accelerator, and so takes the guest only when it is off. */
const CHECKED = ' + CPU checks'
/** Every QEMU gives these to a guest with room for several cores, and only newer ones list them. */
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
  // Under KVM every model has the vendor of its host. The emulator gives a model the same one everywhere.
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
 * @param model As its spec names it. Counts only where the engine has no `cpu`.
 * @returns Empty when it can.
 */
export function whyCold(guest: Engine, host: Platform | undefined, model?: string): string {
  if (host === undefined) return 'this host cannot take a running guest'
  const plain = { ...guest, driver: guest.driver.replace(CHECKED, '') }
  return firstDefined(CHECKS, (check) => check(plain, host, model)) ?? ''
}

/** As `whyCold`, for the memory of a snapshot, which was saved while the guest was stopped. */
export function whyNotResumed(guest: Engine, host: Platform | undefined): string {
  if (host === undefined) return 'it cannot take a running guest'
  const checks = CHECKS.filter((check) => check !== losesWrites)
  return firstDefined(checks, (check) => check(guest, host, undefined)) ?? ''
}

/** Why a guest cannot move to a host of an earlier version while it runs; undefined when that host's own checks are enough. */
export const whyColdAtOlder = (guest: Engine): string | undefined =>
  needsChecks(guest)
    ? 'the destination does not compare CPUs: upgrade godwit there, which leaves its guests running'
    : undefined

/** The engine as a source sends it to a destination of any version. */
export const announced = (guest: Engine | undefined): Engine | undefined =>
  guest !== undefined && needsChecks(guest) ? { ...guest, driver: `${guest.driver}${CHECKED}` } : guest

const needsChecks = ({ cpu, driver }: Engine): boolean =>
  cpu !== undefined && dependsOnHost(driver, cpu.model)

/** Every version of the emulator has all of the base model. */
const dependsOnHost = (accelerator: string, model = BASE_MODEL): boolean =>
  accelerator === 'kvm' || (accelerator === 'tcg' && model !== BASE_MODEL)

/**
 * Tells a move what runs its guest now. A guest that has started again may have another CPU than the destination has agreed to, so
 * that answer is void until the next round brings a new one.
 */
export function followEngine(source: Pick<Source, 'answer' | 'engine'>, now: Engine | undefined): void {
  const before = source.engine?.cpu
  // A guest that is off for a moment mostly returns as it was.
  if (now !== undefined && now.cpu === undefined && before !== undefined) return
  source.engine = announced(now)
  if (source.answer?.answered === '' && now?.cpu !== undefined && !isDeepStrictEqual(now.cpu, before))
    source.answer = {
      ...source.answer,
      answered: 'it has started with another CPU since the hosts were compared',
      isOutdated: true,
    }
}

/** Earlier versions of QEMU may crash when an encrypted stream with several connections fails. */
const DIRECT_SINCE = 9
/** 150 Mbit/s. On a slower link the peers' codec keeps up, and sends about half as much. */
export const DIRECT_BYTES_PER_S_MIN = 18_750_000

export const hasDirectStream = (qemu: Engine | Platform | undefined): boolean =>
  Number.parseInt(qemu?.version ?? '', 10) >= DIRECT_SINCE
