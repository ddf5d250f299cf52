/**
 * The spec (spec.ts) of a workload that a driver program runs: its key `settings`, and the keys that it cannot have.
 * Pure.
 */
import { z } from 'zod'
import { BASE_MODEL } from '../cpu-levels.ts'
import { isOfProgram, type Run } from '../runtimes.ts'
import { word } from './spec-container.ts'

/** The most settings of one workload. The driver program gets the settings of all its workloads every few seconds. */
const SETTINGS_MAX = 32

export const settings = z
  .record(z.string().regex(/^[A-Za-z][\w.-]{0,62}$/, 'a letter, then letters, digits and _ . -'), word)
  .refine((all) => Object.keys(all).length <= SETTINGS_MAX, `at most ${SETTINGS_MAX} settings`)

/**
 * The keys that the driver program gets, or that Godwit handles without the program. Every other key would have no
 * effect.
 */
const ALLOWED: ReadonlySet<string> = new Set([
  'version',
  'name',
  'runtime',
  'settings',
  'cpus',
  'memoryMiB',
  'project',
  'autostart',
  'dependsOn',
  'labels',
  'placement',
  'policy',
  'applied',
])

const DEFAULTS: Readonly<Record<string, unknown>> = {
  cpuModel: BASE_MODEL,
  failover: 'manual',
  firmware: 'bios',
  machine: 1,
}

const isUnset = (key: string, value: unknown): boolean =>
  !value || value === DEFAULTS[key] || (typeof value === 'object' && Object.keys(value).length === 0)

export function checkProgram(
  spec: Run & { readonly disks: readonly object[]; readonly settings?: object | undefined },
  refuse: (path: string[], message: string) => void,
): void {
  if (isOfProgram(spec)) {
    const why = `runtime ${spec.runtime} is a driver program: Godwit has neither the disks nor the devices of its workloads`
    for (const [key, value] of Object.entries(spec))
      if (!ALLOWED.has(key) && !isUnset(key, value)) refuse([key], why)
  } else if (spec.settings !== undefined)
    refuse(['settings'], 'only a driver program reads them: add `runtime: NAME`')
  else if (spec.disks.length === 0) refuse(['disks'], 'a VM needs at least one disk')
}
