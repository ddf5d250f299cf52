/** Takes the settings out of a VM's spec, and puts them into another. Settings are the keys that are not hardware. */
import { SPEC_BYTES_MAX } from '../../protocols/limits.ts'
import { AT_ONCE, restoredSpec } from './spec/changed-spec.ts'
import type { VmSpec } from './spec/spec.ts'
import { specOf, unsupportedIn, writeSpec } from './spec/stored-spec.ts'
import { isMap } from '../base/plain-data.ts'

/** Returns the settings of a spec as JSON. */
export const settingsOf = (spec: VmSpec): string =>
  JSON.stringify(Object.fromEntries(Object.entries(spec).filter(([key]) => AT_ONCE.has(key))))

/**
 * Returns a stored spec with other settings, which may come from another site. Returns undefined if they are malformed,
 * or would keep this version from starting the VM.
 */
export function withSettings(stored: { readonly spec: string }, settings: string): string | undefined {
  const told = parseJson(settings)
  if (!isMap(told)) return undefined
  const own = specOf(stored)
  const present = { ...told, devices: own.devices, mounts: own.mounts } as VmSpec
  const merged = { spec: JSON.stringify(restoredSpec(present, own, false)) }
  if (unsupportedIn(merged).some((path) => !unsupportedIn(stored).includes(path))) return undefined
  const spec = writeSpec(specOf(merged))
  return Buffer.byteLength(spec) <= SPEC_BYTES_MAX ? spec : undefined
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
