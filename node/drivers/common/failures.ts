/** The failures that many parts of the drivers report. `vm` is the name of the guest, where it is known. */
import { type Epoch, printEpoch } from '../../../protocols/epoch.ts'
import { GodwitError } from '../../../protocols/errors.ts'
import type { Cause } from '../../../protocols/causes.ts'
import { shortened } from '../../base/text.ts'

/** The maximum length of the reason in a failure. */
export const WHY_CHARS_MAX = 300

export const qemuFailure = (vm: string, why: string, cause?: Cause): GodwitError =>
  new GodwitError({ code: 'HYPERVISOR', vm, why: shortened(why, WHY_CHARS_MAX), ...(cause && { cause }) })

/** Returns an error's message behind the name of its guest. That of a `qemuFailure` has the name already. */
export function aboutGuest(vm: string, error: unknown): string {
  const { message } = error as Error
  return message.startsWith(`${vm}: `) ? message : `${vm}: ${message}`
}

export const wrongState = (vm: string, state: string, wanted: string): GodwitError =>
  new GodwitError({ code: 'ILLEGAL_STATE', vm, state, wanted })

export function staleEpoch(vm: string, newest: Epoch, found: Epoch): GodwitError {
  const what = `the epoch of ${vm}`
  return new GodwitError({ code: 'STALE', what, expected: printEpoch(newest), found: printEpoch(found) })
}
