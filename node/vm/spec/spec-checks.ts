/** Reads specs from operators: the keys of spec.ts, with the checks and defaults that involve more than one of them. */
import type { z } from 'zod'
import { CPU_LEVELS, LEVELS_SINCE_LAYOUT, needsLayout } from '../cpu-levels.ts'
import { hostPort } from '../forwards.ts'
import { checkDisk, checkNic } from './spec-devices.ts'
import { withSizeAlias } from './spec-size.ts'
import { whyUnreachable } from '../health.ts'
import { ownContradiction } from '../placement-rules.ts'
import { checkHardware, withImpliedFirmware } from '../hardware.ts'
import { checkRuntime, withChangesDisk } from '../containers/container-spec.ts'
import { checkProgram } from './program-spec.ts'
import { type NewSpec, storedSpec, unplaced } from './spec.ts'
import { QEMU, sharesKernel } from '../runtimes.ts'
import { withStoredLimits } from '../containers/container-limits.ts'
import { isMap } from '../../base/plain-data.ts'

/** Converts the short forms of a written spec to the keys that are stored. */
export function withStoredKeys(written: Readonly<Record<string, unknown>>): object {
  const { devices, ...rest } = written
  const { container = {} } = rest
  const isShared = sharesKernel(written) && Array.isArray(devices) && devices.length > 0 && isMap(container)
  return withImpliedFirmware(
    withStoredLimits(isShared ? { ...rest, container: { ...container, devices } } : written),
  )
}

const crossChecks = (spec: NewSpec, context: z.RefinementCtx): void =>
  crossCheck(spec, (path, message) => context.addIssue({ code: 'custom', path, message }))

/** The schema for the spec of an existing VM, as an operator writes it. */
export const vmSpec = withSizeAlias('memory', storedSpec.superRefine(crossChecks), withStoredKeys)

/** The schema for the spec of a new VM. */
export const newSpec = withSizeAlias(
  'memory',
  unplaced.overwrite(withChangesDisk).superRefine(crossChecks),
  withStoredKeys,
)

/** The most CD-ROM drives of a VM, which is the number of ports of q35's SATA controller. */
const DISCS_MAX = 6

type Refuse = (path: (string | number)[], message: string) => void

/** Runs the checks that involve more than one key. The operator sees the first refusal. */
function crossCheck(spec: NewSpec, refuse: Refuse): void {
  checkProgram(spec, refuse)
  checkRuntime(spec, refuse)
  for (const [index, each] of spec.disks.entries())
    checkDisk(each, (path, message) => refuse(['disks', index, ...path], message))
  for (const [index, { volume }] of spec.disks.entries())
    if (volume !== undefined && spec.disks.findIndex((each) => each.volume === volume) < index)
      refuse(['disks', index, 'volume'], `${volume} is listed twice`)
  const slots = spec.disks.map(({ slot }) => slot)
  const twice = slots.findIndex((slot, index) => slot !== undefined && slots.indexOf(slot) < index)
  if (twice >= 0) refuse(['disks', twice, 'slot'], 'another disk has this slot')
  if (spec.machine === 1 && slots.some((slot, index) => (slot ?? index) !== index))
    refuse(['machine'], 'a disk in another slot than its position needs machine layout 2')
  const discs = spec.disks.filter(({ media }) => media === 'cdrom')
  const needs = discs.length > 0 ? 'a cdrom' : spec.boot === undefined ? undefined : 'boot'
  if (spec.machine === 1 && needs !== undefined) refuse(['machine'], `${needs} needs machine layout 2`)
  if (CPU_LEVELS.has(spec.cpuModel ?? '') && (spec.machine ?? Infinity) < LEVELS_SINCE_LAYOUT)
    refuse(['cpuModel'], needsLayout(spec.cpuModel ?? ''))
  if (discs.length > DISCS_MAX) refuse(['disks'], `a VM has at most ${DISCS_MAX} of media cdrom`)
  for (const [index, { ejected, media }] of spec.disks.entries())
    if (ejected && (media !== 'cdrom' || (spec.runtime ?? QEMU) !== QEMU))
      refuse(['disks', index, 'ejected'], 'only the cdrom of a QEMU VM can be ejected')
  checkHardware(spec, refuse)
  const forwards = new Set<string>()
  for (const [index, each] of spec.nics.entries()) {
    for (const [place, text] of (each.forwards ?? []).entries()) {
      const port = hostPort(text)
      if (forwards.has(port)) refuse(['nics', index, 'forwards', place], `${port} is forwarded already`)
      forwards.add(port)
    }
    const at = ['nics', index]
    checkNic(each, (path, message) => refuse([...at, ...path], message))
    if (each.network !== undefined && spec.nics.findIndex(({ network }) => network === each.network) < index)
      refuse([...at, 'network'], `another NIC is on ${each.network} already`)
    const first = spec.nics.findIndex(({ mac }) => mac !== undefined && mac === each.mac)
    if (first >= 0 && first < index) refuse([...at, 'mac'], `nics[${first}] has this MAC address already`)
  }
  for (const [index, check] of (spec.health?.checks ?? []).entries()) {
    const why = whyUnreachable(check, spec.nics)
    if (why !== undefined) refuse(['health', 'checks', index], why)
  }
  for (const [index, other] of spec.dependsOn.entries()) {
    if (other === spec.name) refuse(['dependsOn', index], 'a VM cannot depend on itself')
    if (spec.dependsOn.indexOf(other) < index) refuse(['dependsOn', index], `${other} is listed twice`)
  }
  for (const key of ['userData', 'metaData', 'networkConfig'] as const) {
    // The NoCloud seed is UTF-8, which cannot encode half of a surrogate pair: the guest would read another character.
    if (spec.cloudInit?.[key]?.isWellFormed() === false)
      refuse(['cloudInit', key], 'holds half of a character: \\uD800 to \\uDFFF come in pairs')
  }
  const contradiction = ownContradiction(spec)
  if (contradiction !== undefined) refuse(['placement', contradiction.key], contradiction.why)
  if (spec.failover !== 'manual' && spec.policy === 'pinned') {
    refuse(['failover'], 'automatic failover would take the VM from its host, which policy pinned forbids')
  }
}
