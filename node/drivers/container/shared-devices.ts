/**
 * Finds the render nodes, TUN and serial sticks that a container shares with others. The container gets a device file of
 * its own for each, so the host's file keeps its owner and mode.
 */
import { chmodSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isShared, type NamedDevices, parseDevice } from '../../base/config/device-address.ts'
import { sharedDevicesOf } from '../../vm/host-offers.ts'
import type { VmSpec } from '../../vm/spec/spec.ts'
import { qemuFailure } from '../common/failures.ts'
import { UNPLUGGED } from '../common/host-offers.ts'
import { unlessGone } from './groups.ts'

/** A device of the host. `number` is the `rdev` of its file. */
export type SharedDevice = { readonly name: string; readonly path: string; readonly number: number }

/** Returns the container's file for a device, relative to its supervisor's folder. */
export const fileOfDevice = (name: string): string => `nodes/${name}`

const numberAt = (path: string): number | undefined => {
  const found = unlessGone(() => statSync(path))
  return found?.isCharacterDevice() ? found.rdev : undefined
}

/** @throws GodwitError HYPERVISOR for a device that the host does not offer, or does not have at present. */
export const findDevices = (spec: VmSpec, named: NamedDevices): SharedDevice[] =>
  sharedDevicesOf(spec).map((name) => {
    const path = Object.hasOwn(named, name) ? (named[name] ?? '') : ''
    const isOffered = isShared(parseDevice(path)?.bus)
    const number = isOffered ? numberAt(path) : undefined
    if (number !== undefined) return { name, path, number }
    const why = isOffered ? UNPLUGGED : 'the configuration of its host has no such name for containers'
    throw qemuFailure(spec.name, `it cannot have device ${name}: ${why}`, { code: 'no-device' })
  })

/**
 * Closes a running container's file for a device that is unplugged, because Linux may give its number to another device.
 * @returns The devices that are absent, and those that are back under another number.
 */
export function followDevices(
  home: string,
  devices: readonly SharedDevice[],
): Record<'absent' | 'renumbered', string[]> {
  const found = { absent: [] as string[], renumbered: [] as string[] }
  for (const { name, number, path } of devices) {
    const present = numberAt(path)
    unlessGone(() => chmodSync(join(home, fileOfDevice(name)), present === number ? 0o666 : 0))
    if (present !== number) found[present === undefined ? 'absent' : 'renumbered'].push(name)
  }
  return found
}
