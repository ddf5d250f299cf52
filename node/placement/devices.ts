/**
 * Checks whether a host can give a VM its devices: the host has devices of these names, no other VM holds them, and
 * they are ready.
 */
import type { Words } from '../../protocols/wording/phrases.ts'
import type { Abilities } from '../../protocols/telemetry/messages.ts'
import { firstDefined } from '../base/collections.ts'
import { hasDevice, holds, whyHeld } from '../state/devices.ts'
import type { Host, PlaceRequest } from './request.ts'

export function whyNoDevice({ id, logs, published, vms }: Host, request: PlaceRequest): Words | undefined {
  const own = logs?.site.vms[request.id ?? '']
  return firstDefined(request.devices ?? [], (device): Words | undefined => {
    // A device that the VM already holds is not checked, so that a printer that is switched off does not block a change
    // of its VM.
    if (own?.host === id && holds(own, device)) return undefined
    if (logs === undefined || !hasDevice(logs.site, id, device)) return { say: 'no-device', device }
    return whyHeld(device, vms) ?? whyUnready([device], published?.abilities)
  })
}

export const faultAmong = (devices: readonly string[], has: Abilities | undefined) =>
  has?.deviceFaults?.find(({ device }) => devices.includes(device))

export function whyUnready(devices: readonly string[], has: Abilities | undefined): Words | undefined {
  const fault = faultAmong(devices, has)
  return fault && { say: 'device-fault', ...fault }
}
